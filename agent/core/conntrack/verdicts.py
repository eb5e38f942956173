"""Evaluate a Pod's installed policy rules for one open connection, as the flows would for a new one."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import cached_property
from ipaddress import IPv4Network, IPv6Network

import msgspec

from agent.net.model import (
    Action,
    Address,
    Direction,
    IdentityBlock,
    IPAddress,
    PolicyRule,
    ServiceName,
    ServicePort,
)
from agent.net.protocols import PROTO_ICMP, PROTO_ICMPV6, PROTO_SCTP, PROTO_TCP, PROTO_UDP

_ICMP = (PROTO_ICMP, PROTO_ICMPV6)
_PROTOCOLS = {"UDP": (PROTO_UDP,), "SCTP": (PROTO_SCTP,), "ICMP": _ICMP, "ICMPV6": _ICMP, "IGMP": ()}
_DENYING = (Action.DROP, Action.REJECT)


class Traffic(msgspec.Struct, frozen=True):
    """A connection after DNAT, seen from the Pod. For ICMP, ``port`` has the type and the code."""

    peer: IPAddress
    protocol: int
    source_port: int
    port: int
    service: ServiceName | None = None  # which the client has addressed, for egress rules
    allowed_by: int = 0  # the conjunction ID of the rule that allowed it


class InstalledRule:
    """A rule with its conjunction ID."""

    def __init__(self, rule: PolicyRule, number: int | None) -> None:
        self.rule = rule
        self.number = number
        ingress = rule.direction is Direction.INGRESS
        self.subjects = (rule.destinations if ingress else rule.sources) or rule.isolated
        self._peers = rule.sources if ingress else rule.destinations

    @property
    def can_deny(self) -> bool:
        return bool(self.rule.action in _DENYING or self.rule.isolated or self.rule.layer7)

    def matches(self, traffic: Traffic) -> bool:
        services = self.rule.services
        if self.rule.action is None or (services and not any(_fits(each, traffic) for each in services)):
            return False
        return (
            traffic.peer in self._peers
            or traffic.service in self._peers
            or any(traffic.peer in network for network in self._networks)
            or (traffic.allowed_by == self.number and self._has_transient_peers)
        )

    @cached_property
    def _networks(self) -> list[IPv4Network | IPv6Network]:
        return [each for each in self._peers if isinstance(each, IPv4Network | IPv6Network)]

    @cached_property
    def _has_transient_peers(self) -> bool:
        """Whether a peer can match only at first: DNS answers expire, Services are deleted, and conntrack
        has no label identities.
        """
        kinds = set(map(type, self._peers))
        return bool(self.rule.asking) or not kinds.isdisjoint((IdentityBlock, ServiceName))


class RuleChain:
    """The rules of one direction that apply to any of ``subjects``, in the order of evaluation."""

    def __init__(
        self, rules: Iterable[InstalledRule], direction: Direction, subjects: Collection[Address]
    ) -> None:
        own = [
            each
            for each in rules
            if each.rule.direction is direction and not each.subjects.isdisjoint(subjects)
        ]
        tiered = sorted(
            (each for each in own if each.rule.precedence is not None),
            key=lambda each: (each.rule.precedence, each.rule.action in _DENYING),
        )
        self._before = [
            each for each in tiered if each.rule.precedence and not each.rule.precedence.is_baseline
        ]
        self._baseline = tiered[len(self._before) :]
        self._kubernetes = sorted(
            (each for each in own if each.rule.precedence is None),
            key=lambda each: each.rule.action is Action.ALLOW,
        )
        self._isolating = [each.rule for each in own if not each.rule.isolated.isdisjoint(subjects)]
        self.has_source_ports = any(port.src_port is not None for each in own for port in each.rule.services)

    def denies(self, traffic: Traffic, *, any_policy: bool) -> bool:
        """Return whether the rules deny the traffic. Without ``any_policy``, a denial counts only if its
        policy ends connections, and evaluation continues after the others.
        """
        for rules in (self._before, self._kubernetes, self._baseline):
            if rules is self._baseline and any(
                any_policy or rule.ends_connections for rule in self._isolating
            ):
                return True
            for rule in (each.rule for each in rules if each.matches(traffic)):
                if rule.action in _DENYING or (rule.layer7 and traffic.protocol != PROTO_TCP):
                    if any_policy or rule.ends_connections:
                        return True
                elif rule.action is Action.PASS:
                    break
                else:
                    return False
        return False


def _fits(service: ServicePort, traffic: Traffic) -> bool:
    if service.protocol is None:
        return True
    if traffic.protocol not in _PROTOCOLS.get(service.protocol.upper(), (PROTO_TCP,)):
        return False
    if traffic.protocol in _ICMP:
        return service.icmp_type in (None, traffic.port >> 8) and service.icmp_code in (
            None,
            traffic.port & 0xFF,
        )
    return _within(traffic.port, service.port, service.end_port) and _within(
        traffic.source_port, service.src_port, service.src_end_port
    )


def _within(port: int, first: int | None, last: int | None) -> bool:
    return first is None or first <= port <= (first if last is None else last)
