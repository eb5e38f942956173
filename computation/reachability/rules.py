"""The rules that apply to an endpoint, in evaluation order (Antrea v2.7).

Each direction has three stages: Antrea-native policies by tier, priority and rule; Kubernetes policies, which
are unordered and additive; and the baseline tiers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from apis.addresses import is_ipv4
from apis.controlplane.v1beta2_pb2 import IPNet, L7Protocol, NetworkPolicy, NetworkPolicyRule, Service
from apis.multicluster.identities import UNKNOWN_ID
from computation.evaluation import BASELINE
from computation.querying import Source, is_remote, numbered, peer_of, source_of

INGRESS: Final = "In"
EGRESS: Final = "Out"


class Net(NamedTuple):
    """A range of addresses of one family, as numbers."""

    version: int
    first: int
    last: int

    @property
    def is_everything(self) -> bool:
        return self.first == 0 and self.last == (1 << (32 if self.version == 4 else 128)) - 1


class Block(NamedTuple):
    cidr: Net
    excepts: tuple[Net, ...]


class Port(NamedTuple):
    """One entry of a rule's ports and protocols. ``port`` is a number, a name, or None for any. Names may be
    of any protocol ("")."""

    protocol: str
    port: int | str | None = None
    end_port: int | None = None
    source_ports: tuple[int, int] | None = None
    narrowed: bool = False  # whether it matches only some ICMP or IGMP messages
    message: tuple[int | None, int | None, int | None] = (None, None, None)  # their type, code and group


class Rule(NamedTuple):
    """A decoded rule. ``position`` is its index in its direction, as written. ``action`` is None if the rule
    only isolates. ``tier`` is None for Kubernetes policies.
    """

    policy: Source
    direction: str
    position: int
    name: str
    action: str | None
    tier: int | None
    priority: float
    targets: frozenset[str]
    groups: tuple[str, ...] = ()
    blocks: tuple[Block, ...] = ()
    names: tuple[str, ...] = ()  # domain names, possibly with wildcards
    services: tuple[tuple[str, str], ...] = ()  # namespace, name
    ports: tuple[Port, ...] = ()  # empty: any traffic
    layer7: bool = False  # whether it also matches on HTTP or TLS
    staged: bool = False
    identities: frozenset[int] = frozenset()  # of sources in other clusters; UNKNOWN_ID for all unknown ones
    requests: tuple[str, ...] = ()  # its layer 7 conditions, as text

    @property
    def works_on_nodes(self) -> bool:
        """Whether the rule can apply to a Node. Keep this in step with agent.core.policies.capabilities."""
        unsupported_port = any(isinstance(each.port, str) or each.protocol == "IGMP" for each in self.ports)
        return not (self.action == "Pass" or self.names or self.services or self.layer7 or unsupported_port)

    @property
    def place(self) -> tuple[int, float, int, str]:
        """The sort key of a tiered rule. Lower keys come first, but the UID does not break a tie."""
        return self.tier or 0, self.priority, self.position, self.policy.uid


class Rules(NamedTuple):
    """An endpoint's rules for one direction. Kubernetes rules are sorted by policy name, for stable
    output.
    """

    first: tuple[Rule, ...]
    kubernetes: tuple[Rule, ...]
    baseline: tuple[Rule, ...]

    @classmethod
    def of(cls, rules: Iterable[Rule], direction: str, targets: frozenset[str]) -> Rules:
        """Select and sort the rules of a direction for an endpoint in the applied-to groups ``targets``."""
        stages: tuple[list[Rule], list[Rule], list[Rule]] = ([], [], [])
        for rule in rules:
            if rule.direction == direction and not targets.isdisjoint(rule.targets):
                stages[1 if rule.tier is None else 0 if rule.tier < BASELINE else 2].append(rule)
        return cls(
            tuple(sorted(stages[0], key=_place)),
            tuple(sorted(stages[1], key=lambda rule: (rule.policy, rule.position))),
            tuple(sorted(stages[2], key=_place)),
        )


def _place(rule: Rule) -> tuple[int, float, int, str]:
    return rule.place


def read(encoded: bytes, staged: bool = False, remote: bool = False) -> Iterator[Rule]:
    """Decode the rules of an encoded policy. A staged policy yields none unless ``staged`` is set.

    ``remote`` includes the rules for traffic from other clusters.
    """
    policy = NetworkPolicy.FromString(encoded)
    if staged:
        policy.rules.extend(policy.stagedRules)
    source = source_of(policy)
    for rule in filter(is_remote, policy.rules) if remote else ():
        identities = frozenset(peer_of(rule).labelIdentities or (UNKNOWN_ID,))
        yield _rule(policy, source, INGRESS, 0, rule)._replace(blocks=(), identities=identities)
    for direction in (INGRESS, EGRESS):
        for position, rule in numbered(policy, direction):
            yield _rule(policy, source, direction, position, rule)


def _rule(
    policy: NetworkPolicy, source: Source, direction: str, position: int, rule: NetworkPolicyRule
) -> Rule:
    native = policy.HasField("tierPriority")
    peer = peer_of(rule)
    return Rule(
        source,
        direction,
        rule.priority if native else position,
        rule.name,
        rule.action or None,
        policy.tierPriority if native else None,
        policy.priority if native else 0,
        frozenset(rule.appliedToGroups or policy.appliedToGroups),
        tuple(peer.addressGroups),
        tuple(Block(_net(block.cidr), tuple(map(_net, getattr(block, "except")))) for block in peer.ipBlocks),
        tuple(name.lower() for name in peer.fqdns),
        tuple((service.namespace, service.name) for service in peer.toServices),
        tuple(map(_port, rule.services)),
        bool(rule.l7Protocols),
        bool(policy.stagedRules),
        requests=tuple(map(_request, rule.l7Protocols)),
    )


def _request(protocol: L7Protocol) -> str:
    return " or ".join(
        " ".join(
            [kind.name.upper(), *(f"{field.name} {value!r}" for field, value in each.ListFields() if value)]
        )
        for kind, each in protocol.ListFields()
    )


def _net(net: IPNet) -> Net:
    version = 4 if is_ipv4(net.ip) else 6
    address = int.from_bytes(net.ip[-4:] if version == 4 else net.ip)
    behind = (32 if version == 4 else 128) - net.prefixLength
    first = address >> behind << behind
    return Net(version, first, first + (1 << behind) - 1)


def _port(service: Service) -> Port:
    port: int | str | None = None
    if service.HasField("port"):
        port = service.port.strVal if service.port.type else service.port.intVal
    sources = None
    if service.HasField("srcPort"):
        sources = (service.srcPort, service.srcEndPort or service.srcPort)
    message = (
        service.icmpType
        if service.HasField("icmpType")
        else service.igmpType
        if service.HasField("igmpType")
        else None,
        service.icmpCode if service.HasField("icmpCode") else None,
        _group(service.groupAddress) if service.groupAddress else None,
    )
    return Port(
        service.protocol or ("" if isinstance(port, str) else "TCP"),
        port,
        service.endPort or None,
        sources,
        any(each is not None for each in message),
        message,
    )


def _group(address: str) -> int:
    try:
        return int(IPv4Address(address))
    except ValueError:
        return 0  # no multicast group has this address
