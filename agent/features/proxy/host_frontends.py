"""Track the NodePorts and external IPs that the host must redirect.

They are reference-counted, because Service ports may share one. They are stored as the strings that nft and
routes use, which makes large sets fast to compare.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from ipaddress import ip_network

from agent.features.proxy.model import BalancedPort, FrontendType, PortKey
from agent.net.model import IPAddress

VERSIONS = (4, 6)
# Link-local addresses that the node needs: the agent's own, and the metadata service of clouds.
_RESERVED = (ip_network("169.254.0.240/28"), ip_network("169.254.169.254/32"))


class HostFrontends:
    """Reference counts of NodePorts and external IPs, by IP version."""

    def __init__(self, *, sctp: bool = True) -> None:
        """Start with no frontends. If ``sctp`` is false, SCTP ports are left to kube-proxy instead of OVS."""
        self._sctp = sctp
        self.node_ports: dict[int, Counter[str]] = {version: Counter() for version in VERSIONS}
        self.external_ips: dict[int, Counter[str]] = {version: Counter() for version in VERSIONS}
        self._of: dict[PortKey, list[tuple[Counter[str], str]]] = {}

    def put(self, key: PortKey, port: BalancedPort | None) -> None:
        """Replace a Service port's NodePort and external IPs. None deletes them."""
        before = self._of.pop(key, [])
        if port is not None and (needed := list(self._needed(key, port))):
            self._of[key] = needed
            for counter, text in needed:
                counter[text] += 1
        for counter, text in before:
            counter[text] -= 1
            if not counter[text]:
                del counter[text]

    def _needed(self, key: PortKey, port: BalancedPort) -> Iterator[tuple[Counter[str], str]]:
        if port.protocol == "SCTP" and not self._sctp:
            return
        for frontend in port.frontends:
            if frontend.entrance is FrontendType.NODE_PORT:
                yield self.node_ports[key.version], f"{port.protocol.lower()} . {frontend.port}"
            elif frontend.ip is None or frontend.entrance is FrontendType.CLUSTER_IP:
                continue
            elif _can_be_routed(frontend.ip):
                yield self.external_ips[frontend.ip.version], str(frontend.ip)


def _can_be_routed(ip: IPAddress) -> bool:
    """Return whether the IP may be routed into the bridge. Kubernetes accepts any load balancer IP."""
    if ip.is_link_local:
        return ip.version == 4 and not any(ip in network for network in _RESERVED)
    return not (ip.is_loopback or ip.is_multicast or ip.is_unspecified)
