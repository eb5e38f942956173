"""Find the address groups of a Pod, and what the rules that use them would do with its traffic."""

from __future__ import annotations

from collections.abc import Generator
from typing import NamedTuple

from apis.controlplane import v1beta2_pb2 as pb
from apis.controlplane.holds import Ports
from computation.native.policies import CombinedSpan
from computation.pods import Endpoint
from computation.querying import DECODING, peer_of
from computation.steps import Work

_MAX_DECODED = 2048
_decoded: dict[int, tuple[PeerRule, ...]] = {}  # by hash, so that large, deleted policies are freed


class PeerRule(NamedTuple):
    """An enforced rule that has address groups as peers. Without ``ports``, it may match any traffic."""

    groups: frozenset[str]
    applied_to: tuple[str, ...]
    ingress: bool
    ports: tuple[Ports, ...]
    may_deny: bool  # traffic can pass wrongly if an address is missing from the groups
    may_allow: bool  # traffic can pass wrongly if the groups have a stale address


def addresses_in(member: bytes) -> list[bytes]:
    """Return the addresses (16 bytes each) of an encoded member of an address group."""
    return pb.AddressGroup.FromString(member).groupMembers[0].ips[:]


def addresses_of(endpoint: Endpoint | None) -> list[bytes]:
    return addresses_in(endpoint.address) if endpoint is not None and endpoint.address else []


def peer_groups(endpoint: Endpoint) -> dict[str, frozenset[str]]:
    """Return the published address groups that select the endpoint's labels, each with its Nodes."""
    groups = (selection.addresses for selection in endpoint.label_set.selections)
    return {each.name: each.record.span for each in groups if each is not None and each.record is not None}


def denying_spans(endpoint: Endpoint) -> Generator[None, None, list[frozenset[str]]]:
    """Return the Nodes of each policy that may deny the endpoint as a peer. Yields periodically."""
    spans, work = [], Work()
    for selection in endpoint.label_set.selections:
        for target in selection.addresses.targets if selection.addresses is not None else ():
            if tiered := isinstance(target, CombinedSpan):  # Kubernetes NetworkPolicies only allow
                (policy,) = target.policies
                if any(rule.may_deny and selection.name in rule.groups for rule in peer_rules(policy.body)):
                    spans.append(target.span)
            if work.done(DECODING if tiered else 1):
                yield
    return spans


def peer_rules(body: bytes) -> tuple[PeerRule, ...]:
    """Return an encoded policy's enforced rules that use address groups."""
    if (rules := _decoded.get(hash(body))) is None:
        if len(_decoded) >= _MAX_DECODED:
            _decoded.clear()
        rules = _decoded[hash(body)] = _decode(body)
    return rules


def _decode(body: bytes) -> tuple[PeerRule, ...]:
    policy = pb.NetworkPolicy.FromString(body)
    return tuple(
        PeerRule(
            frozenset(peer_of(rule).addressGroups),
            tuple(rule.appliedToGroups or policy.appliedToGroups),
            rule.direction != "Out",
            _ports(rule),
            may_deny=rule.action not in ("", "Allow") or bool(rule.l7Protocols),
            may_allow=rule.action not in ("Drop", "Reject"),
        )
        for rule in policy.rules
        if peer_of(rule).addressGroups
    )


def _ports(rule: pb.NetworkPolicyRule) -> tuple[Ports, ...]:
    found = []
    for service in rule.services:
        protocol, port = service.protocol or "TCP", service.port.intVal
        if protocol not in ("TCP", "UDP", "SCTP"):
            return ()
        # A named port can be any number.
        found.append(Ports(protocol, port, max(port, service.endPort)) if port else Ports(protocol, 0, 65535))
    return tuple(found)
