"""Track the NodePorts and external IPs that the host must redirect.

They are reference-counted, because Service ports may share one. They are stored as the strings that nft and
routes use, which makes large sets fast to compare.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Set
from ipaddress import ip_network

from agent.features.proxy.model import BalancedPort, FrontendType, PortKey
from agent.net.model import IPAddress, IPNetwork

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
        self.external_ports: dict[int, Counter[str]] = {version: Counter() for version in VERSIONS}
        self._exclusive: Counter[str] = Counter()  # external IPs that need a route even on the local network
        self._subnets: Set[IPNetwork] = frozenset()
        self._parsed: dict[str, IPAddress] = {}  # each external IP, by its text
        self._on_link: set[str] = set()  # the external IPs in those subnets
        self._of: dict[PortKey, list[tuple[Counter[str], str]]] = {}

    def put(self, key: PortKey, port: BalancedPort | None) -> None:
        """Replace a Service port's NodePort and external IPs. None deletes them."""
        before = self._of.pop(key, [])
        if port is not None and (needed := list(self._needed(key, port))):
            self._of[key] = needed
            for counter, text in needed:
                counter[text] += 1
            for frontend in port.frontends:
                if frontend.ip is not None and (text := str(frontend.ip)) in self.external_ips[key.version]:
                    self._classify(text, frontend.ip)
        for counter, text in before:
            counter[text] -= 1
            if not counter[text]:
                del counter[text]
                if counter is self.external_ips[key.version]:
                    del self._parsed[text]
                    self._on_link.discard(text)

    def set_subnets(self, subnets: Set[IPNetwork]) -> None:
        """Set the networks that the host's interfaces are in."""
        if subnets != self._subnets:
            self._subnets, self._on_link = subnets, set()
            for text, ip in self._parsed.items():
                self._classify(text, ip)

    def routed_ips(self, version: int) -> set[str]:
        """Return the external IPs that are routed into the bridge with all their ports.

        An IP in one of the host's subnets is not: a neighbor may have it, and serve other ports there.
        """
        return self.external_ips[version].keys() - self._on_link.difference(self._exclusive)

    def ports_without(self, version: int, ips: Set[str]) -> Set[str]:
        """Return the external ports, except those of these IPs."""
        ports = self.external_ports[version].keys()
        if self.external_ips[version].keys().isdisjoint(ips):
            return ports
        return {each for each in ports if each.partition(" ")[0] not in ips}

    def _classify(self, text: str, ip: IPAddress) -> None:
        self._parsed[text] = ip
        if any(ip in subnet for subnet in self._subnets):
            self._on_link.add(text)

    def _needed(self, key: PortKey, port: BalancedPort) -> Iterator[tuple[Counter[str], str]]:
        if port.protocol == "SCTP" and not self._sctp:
            return
        for frontend in port.frontends:
            if frontend.entrance is FrontendType.NODE_PORT:
                yield self.node_ports[key.version], f"{port.protocol.lower()} . {frontend.port}"
            elif frontend.ip is None or frontend.entrance is FrontendType.CLUSTER_IP:
                continue
            elif _can_be_routed(frontend.ip):
                text = str(frontend.ip)
                yield self.external_ips[frontend.ip.version], text
                yield (
                    self.external_ports[frontend.ip.version],
                    port_element(text, port.protocol, frontend.port),
                )
                if frontend.direct_return or frontend.announced:
                    yield self._exclusive, text


def port_element(ip: str, protocol: str, port: int) -> str:
    """Return an external port as an element of an nftables set."""
    return f"{ip} . {protocol.lower()} . {port}"


def _can_be_routed(ip: IPAddress) -> bool:
    """Return whether the IP may be routed into the bridge. Kubernetes accepts any load balancer IP."""
    if ip.is_link_local:
        return ip.version == 4 and not any(ip in network for network in _RESERVED)
    return not (ip.is_loopback or ip.is_multicast or ip.is_unspecified)
