"""The ports at which a Node may forward connections to its Pods: NodePorts and NodePortLocal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from apis.controlplane.holds import Claim, Ports
from apis.kubernetes.services import Service

_PROTOCOLS: Final = ("TCP", "UDP")
_NODE_PORTS: Final = (30000, 32767)
DEFAULT: Final = tuple(Ports(each, *ports) for each in _PROTOCOLS for ports in (_NODE_PORTS, (61000, 62000)))
_DEFAULT_COARSE: Final = tuple(  # each is a single port mask
    Ports(each, *ports) for each in _PROTOCOLS for ports in ((28672, 32767), (57344, 65535))
)


class ForwardedPorts:
    """The API does not publish the NodePort range, so the Services' ports stand in for a custom one."""

    def __init__(self) -> None:
        self._unusual = Counter[tuple[str, int]]()  # the NodePorts that DEFAULT lacks
        self._spans: tuple[Ports, ...] | None = ()  # of those; None after a change

    def service_changed(self, old: Service | None, new: Service | None) -> None:
        for step, service in ((-1, old), (1, new)):
            for port in _unusual_ports(service):
                self._unusual[port] += step
                if not self._unusual[port]:
                    del self._unusual[port]
                self._spans = None

    def ranges(self, claim: Claim, *, coarse: bool) -> frozenset[Ports]:
        """Return the ranges for a claim's holds. Coarse ones are wider, and need fewer flows."""
        if self._spans is None:
            self._spans = tuple(self._find_spans())
        custom = list(self._spans)
        if claim.node_port_local:
            custom += (Ports(protocol, *sorted(claim.node_port_local)) for protocol in _PROTOCOLS)
        return frozenset((*_DEFAULT_COARSE, *map(_widened, custom)) if coarse else (*DEFAULT, *custom))

    def _find_spans(self) -> Iterator[Ports]:
        by_protocol: dict[str, list[int]] = {}
        for protocol, port in self._unusual:
            by_protocol.setdefault(protocol, []).append(port)
        return (Ports(protocol, min(ports), max(ports)) for protocol, ports in by_protocol.items())


def _unusual_ports(service: Service | None) -> Iterator[tuple[str, int]]:
    first, last = _NODE_PORTS
    for port in (service.spec.ports or ()) if service else ():
        if port.node_port and not (port.protocol in _PROTOCOLS and first <= port.node_port <= last):
            yield port.protocol, port.node_port


def _widened(ports: Ports) -> Ports:
    """Return a range that contains this one, is less than twice as long, and needs at most two port masks."""
    if ports.first == ports.last:
        return ports
    shift = (ports.first ^ ports.last).bit_length() - 1
    middle = ports.last >> shift << shift
    below = 1 << (middle - 1 - ports.first).bit_length()
    above = 1 << (ports.last - middle).bit_length()
    return Ports(ports.protocol, middle - below, middle + above - 1)
