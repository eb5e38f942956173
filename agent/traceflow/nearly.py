"""Why no rule of the Kubernetes policies that isolate a pod allows a packet: which rules nearly do."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import IPv4Network, IPv6Network

import msgspec

from agent.model import Action, Address, Direction, IPAddress, PolicyRule, ServicePort
from agent.packets.packet import NAMES, Packet, address

MOST = 3  # rules that are told of


class Refused(msgspec.Struct, frozen=True):
    """A packet that a pod may not get or send. ``pod`` as in ``PolicyRule.isolated``; ``peer`` is the address
    of the other end."""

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
    """The rules that come closest, each with what it allows instead: those for this peer, or else those for
    this port. Nothing where no rule is of either kind."""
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
            whom = "others" if far else "nobody at present"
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
