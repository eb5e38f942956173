"""Find the policies that apply to a Pod, and the rules that have it as a peer.

A query first reads the graph between two flushes, which is quick and yields immutable encoded policies. It
then decodes those, while the graph may change. Both parts yield periodically (see computation.steps).

No policy applies to a Pod that uses the host's network, has terminated or has no IP.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from typing import Final, NamedTuple

from apis.addresses import is_ipv4
from apis.controlplane.v1beta2_pb2 import AddressGroup as AddressGroupMessage
from apis.controlplane.v1beta2_pb2 import (
    GroupMember,
    IPBlock,
    IPNet,
    NetworkPolicy,
    NetworkPolicyPeer,
    NetworkPolicyRule,
)
from computation.groups import AddressGroup, PolicySpan
from computation.pods import Endpoint
from computation.scopes import Selection
from computation.steps import Work

DECODING: Final = 8  # units of work to decode one policy

Policies = dict[bytes, None]  # an ordered set of encoded policies, without their metadata


class Membership(NamedTuple):
    """A Pod's applied policies, applied-to group names, address group names and first IP (16 bytes; None if
    the Pod is not eligible for groups).
    """

    applied: Policies
    targets: set[str]
    groups: set[str]
    address: bytes | None


class Source(NamedTuple):
    """A reference to the API object from which a policy was computed."""

    type: str
    namespace: str
    name: str
    uid: str


class RuleReference(NamedTuple):
    """A rule: its policy and its position among the policy's rules of the same direction (In, Out)."""

    policy: Source
    direction: str
    position: int


# --- in the graph ---


def membership_of(endpoint: Endpoint) -> Generator[None, None, Membership]:
    found = Membership({}, set(), set(), _address(endpoint))
    work = Work()
    for selection in _selections(endpoint):
        if selection.addresses is not None:
            found.groups.add(selection.name)
        if selection.applied_to is not None and selection.applied_to.policies:
            found.targets.add(selection.name)
            for policy in selection.applied_to.policies:
                if not policy.barred_by:  # a barred policy is not enforced on any node
                    found.applied[policy.body] = None
                if work.done():
                    yield
        if work.done():
            yield
    return found


def referring(endpoint: Endpoint) -> Generator[None, None, Policies]:
    """Return the policies that have the Pod as a peer through an address group, yielding periodically."""
    groups: set[AddressGroup] = set()
    targets: dict[PolicySpan, int] = {}
    work = Work()
    for selection in _selections(endpoint):
        if selection.addresses is not None:
            groups.add(selection.addresses)
            targets.update(selection.addresses.targets)
            if work.done(1 + len(selection.addresses.targets) // 16):
                yield
    found: Policies = {}
    for target in targets:
        for policy in target.policies:
            if not groups.isdisjoint(policy.addresses):
                found[policy.body] = None
            if work.done():
                yield
    return found


def _address(endpoint: Endpoint) -> bytes | None:
    if endpoint.address is None:
        return None
    member: GroupMember = AddressGroupMessage.FromString(endpoint.address).groupMembers[0]
    return member.ips[0] if member.ips else None


def _selections(endpoint: Endpoint) -> Iterable[Selection]:
    return endpoint.label_set.selections if endpoint.address is not None else ()


# --- in encoded policies ---


def source_of(policy: NetworkPolicy) -> Source:
    source = policy.sourceRef
    return Source(source.type, source.namespace, source.name, source.uid)


def numbered(policy: NetworkPolicy, direction: str) -> Iterator[tuple[int, NetworkPolicyRule]]:
    """The rules of one direction with their positions, except those for traffic from other clusters."""
    return enumerate([rule for rule in policy.rules if rule.direction == direction and not is_remote(rule)])


def is_remote(rule: NetworkPolicyRule) -> bool:
    """Return whether the rule matches only traffic from other clusters."""
    peer = peer_of(rule)
    return bool(peer.unknownLabelIdentities or (peer.labelIdentities and not peer.addressGroups))


def peer_of(rule: NetworkPolicyRule) -> NetworkPolicyPeer:
    """Return the rule's ``from`` or ``to``, according to its direction."""
    peer: NetworkPolicyPeer = rule.to if rule.direction == "Out" else getattr(rule, "from")
    return peer


def in_block(block: IPBlock, address: bytes) -> bool:
    """Return whether an IP block contains the address (16 bytes)."""
    return _contains(block.cidr, address) and not any(
        _contains(each, address) for each in getattr(block, "except")
    )


def _contains(net: IPNet, address: bytes) -> bool:
    if is_ipv4(net.ip) != is_ipv4(address):
        return False
    behind = (32 if is_ipv4(address) else 128) - net.prefixLength
    return int.from_bytes(net.ip) >> behind == int.from_bytes(address) >> behind


def sources(policies: Policies) -> Iterator[Source | None]:
    """Yield a reference to each policy's API object, in no order, and None where the caller may pause."""
    work = Work()
    for body in policies:
        yield source_of(NetworkPolicy.FromString(body))
        if work.done(DECODING):
            yield None


def references(policies: Policies, direction: str, groups: set[str]) -> Iterator[RuleReference | None]:
    """Yield the rules of a direction that use any of the address groups, and None where the caller
    may pause.
    """
    work = Work()
    for body in policies:
        policy = NetworkPolicy.FromString(body)
        for position, rule in numbered(policy, direction):
            if not groups.isdisjoint(peer_of(rule).addressGroups):
                yield RuleReference(source_of(policy), direction, position)
        if work.done(DECODING):
            yield None
