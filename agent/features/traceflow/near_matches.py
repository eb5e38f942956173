"""Explain a drop by Kubernetes NetworkPolicy isolation, by finding rules that almost allow the packet."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import IPv4Network, IPv6Network

import msgspec

from agent.net.model import Action, Address, Direction, IPAddress, PolicyRule, ServicePort
from agent.net.packet import NAMES, Packet, address

MOST = 3  # rules to report


class Refused(msgspec.Struct, frozen=True):
    """A packet dropped by isolation. ``pod`` is as in ``PolicyRule.isolated``; ``peer`` is the remote IP."""

    direction: Direction
    pod: Address
    peer: IPAddress
    protocol: str
    port: int  # 0: it has none

    @classmethod
    def of(cls, packet: Packet, direction: Direction, pod: Address) -> Refused:
        far = packet.source if direction is Direction.INGRESS else packet.destination
        protocol = NAMES.get(packet.protocol, str(packet.protocol))
        return cls(direction, pod, address(far)[0], protocol, packet.destination_port)

    def __str__(self) -> str:
        return f"{self.protocol} {self.port}" if self.port else self.protocol


def nearly(refused: Refused, rules: Iterable[PolicyRule]) -> list[tuple[PolicyRule, str]]:
    """Return the rules that match the packet's peer or, failing that, its port, each with a description of
    what it allows.
    """
    ports, peers = [], []
    for rule in rules:
        if rule.action is not Action.ALLOW or rule.precedence is not None:
            continue
        if rule.direction is not refused.direction or refused.pod not in rule.isolated:
            continue
        far = rule.sources if rule.direction is Direction.INGRESS else rule.destinations
        if _among(refused.peer, far):
            ports.append((rule, f"allows {refused.peer} only {', '.join(map(_text, rule.services))}"))
        elif not rule.services or any(_fits(service, refused) for service in rule.services):
            whom = "others" if far else "no current peer"
            peers.append((rule, f"allows {refused} for {whom}, not for {refused.peer}"))
    return (ports or peers)[:MOST]


def _among(ip: IPAddress, addresses: Collection[Address]) -> bool:
    return ip in addresses or any(
        ip.version == one.version and ip in one
        for one in addresses
        if isinstance(one, IPv4Network | IPv6Network)
    )


def _fits(service: ServicePort, refused: Refused) -> bool:
    if service.protocol not in (None, refused.protocol):
        return False
    return service.port is None or service.port <= refused.port <= (service.end_port or service.port)


def _text(service: ServicePort) -> str:
    ports = str(service.port or "") + (f"-{service.end_port}" if service.end_port else "")
    return " ".join(filter(None, (service.protocol or "any protocol", ports)))
