"""What policy rules mean, worked out packet by packet from their definition: nothing of the pipeline
here."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from agent.net.model import Action, Address, Direction, OFPort, PolicyRule, ServicePort

IP = ipaddress.IPv4Address | ipaddress.IPv6Address


def passes(
    rules: Iterable[PolicyRule], source: IP, target: IP, target_port: int | None, protocol: str, port: int
) -> bool:
    """Whether policy lets a connection begin. ``target_port``: the target's port of the bridge, if it is a
    pod."""
    rules = list(rules)

    def holds(rule: PolicyRule) -> bool:
        return (
            rule.action is not None
            and _has(rule.sources, source, None)
            and _has(rule.destinations, target, target_port)
            and (not rule.services or any(_serves(service, protocol, port) for service in rule.services))
        )

    def passes_in(direction: Direction) -> bool:
        mine = [rule for rule in rules if rule.direction is direction]
        ingress = direction is Direction.INGRESS
        first = _first(rule for rule in mine if _tier(rule) < 253 and holds(rule))
        if first not in (None, Action.PASS):
            return first is Action.ALLOW
        kubernetes = [rule for rule in mine if rule.precedence is None]
        if any(map(holds, kubernetes)):
            return True
        end, number = (target, target_port) if ingress else (source, None)
        if any(_has(rule.isolated, end, number) for rule in kubernetes):
            return False
        last = _first(rule for rule in mine if _tier(rule) in (253, 254) and holds(rule))
        return last in (None, Action.ALLOW)

    return all(map(passes_in, Direction))


def _tier(rule: PolicyRule) -> int:
    """Rules of Kubernetes policies are in no tier."""
    return rule.precedence.tier if rule.precedence is not None else 1000


def _first(rules: Iterable[PolicyRule]) -> Action | None:
    """What the strongest of these rules does."""
    found = min(rules, key=lambda rule: rule.precedence or (), default=None)
    return found.action if found is not None else None


def _has(addresses: Iterable[Address], ip: IP, port: int | None) -> bool:
    for address in addresses:
        if isinstance(address, OFPort):
            if address.number == port:
                return True
        elif isinstance(address, ipaddress.IPv4Network | ipaddress.IPv6Network):
            if ip in address:
                return True
        elif address == ip:
            return True
    return False


def _serves(service: ServicePort, protocol: str, port: int) -> bool:
    if service.protocol is None:
        return True
    if service.protocol != protocol:
        return False
    last = service.end_port if service.end_port is not None else service.port
    return service.port is None or service.port <= port <= (last or 0)
