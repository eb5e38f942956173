"""What Services need of the host: their NodePorts and external addresses.

Several ports of Services may share an address, so each is counted. All are kept as the texts that nft and
routes have of them: sets of texts are compared in no time, so one change among thousands costs next to
nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from agent.model import IPAddress
from agent.proxy.model import BalancedPort, Entrance, PortKey

VERSIONS = (4, 6)


class Demand:
    """Every ``dict`` is by IP version."""

    def __init__(self, *, sctp: bool = True) -> None:
        """``sctp``: whether the bridge balances it. Else its ports need nothing, and are kube-proxy's."""
        self._sctp = sctp
        self.node_ports: dict[int, Counter[str]] = {version: Counter() for version in VERSIONS}
        self.external_ips: dict[int, Counter[str]] = {version: Counter() for version in VERSIONS}
        self._of: dict[PortKey, list[tuple[Counter[str], str]]] = {}

    def put(self, key: PortKey, port: BalancedPort | None) -> None:
        """From now on the port needs this, and nothing that it needed before."""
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
            if frontend.entrance is Entrance.NODE_PORT:
                yield self.node_ports[key.version], f"{port.protocol.lower()} . {frontend.port}"
            elif frontend.ip is None or frontend.entrance is Entrance.CLUSTER_IP:
                continue
            elif _can_be_routed(frontend.ip):
                yield self.external_ips[frontend.ip.version], str(frontend.ip)


def _can_be_routed(ip: IPAddress) -> bool:
    """Kubernetes lets a load balancer have any address whatever."""
    return not (ip.is_loopback or ip.is_link_local or ip.is_multicast or ip.is_unspecified)
