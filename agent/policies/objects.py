"""The control plane's objects as the agent keeps them: small, immutable, compared by value.

They hold what a node needs and nothing else. Names are those of controlplane.antrea.io/v1beta2.
"""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from agent.model import (
    THIS_MACHINE,
    Action,
    Direction,
    IPAddress,
    IPNetwork,
    L7Protocol,
    PolicyReference,
    Precedence,
    ServiceName,
)


class Kind(enum.Enum):
    """The resources that a node follows. The value is the plural name in the API."""

    ADDRESS_GROUP = "addressgroups"
    APPLIED_TO_GROUP = "appliedtogroups"
    NETWORK_POLICY = "networkpolicies"
    EGRESS_GROUP = "egressgroups"

    @property
    def singular(self) -> str:
        return _SINGULAR[self]


_SINGULAR = {
    Kind.ADDRESS_GROUP: "AddressGroup",
    Kind.APPLIED_TO_GROUP: "AppliedToGroup",
    Kind.NETWORK_POLICY: "NetworkPolicy",
    Kind.EGRESS_GROUP: "EgressGroup",
}

# In the order in which they are needed: groups before policies. Egresses concern no policy.
ORDER: Final = (Kind.ADDRESS_GROUP, Kind.APPLIED_TO_GROUP, Kind.NETWORK_POLICY, Kind.EGRESS_GROUP)
OF_POLICIES: Final = frozenset(ORDER[:3])


class NamedPort(msgspec.Struct, frozen=True, gc=False):
    """A container port that has a name, as a group member carries it."""

    name: str
    protocol: str
    port: int


class Member(msgspec.Struct, frozen=True):
    """A member of a group.

    ``type`` is Pod, ExternalEntity, Node or Service. Members of applied-to groups carry no addresses.
    """

    type: str
    namespace: str
    name: str
    ips: tuple[IPAddress, ...] = ()
    ports: tuple[NamedPort, ...] = ()

    @property
    def interface_key(self) -> tuple[str, str] | None:
        """By which its interfaces are found here; None for who has none in the bridge."""
        if self.type == "Pod":
            return self.namespace, self.name
        return THIS_MACHINE if self.type == "ExternalEntity" else None


class IPBlock(msgspec.Struct, frozen=True, gc=False):
    """A CIDR without some of its parts."""

    cidr: IPNetwork
    excepts: tuple[IPNetwork, ...] = ()


class Networks(msgspec.Struct, frozen=True, gc=False):
    """What remains of blocks without their exceptions."""

    ipv4: frozenset[IPNetwork]
    ipv6: frozenset[IPNetwork]


class Peer(msgspec.Struct, frozen=True):
    """The other side of a rule. Empty: no traffic matches."""

    address_groups: tuple[str, ...] = ()
    ip_blocks: tuple[IPBlock, ...] = ()
    fqdns: tuple[str, ...] = ()  # domain names, or wildcards for them
    services: tuple[ServiceName, ...] = ()  # of egress rules (toServices)

    @property
    def is_empty(self) -> bool:
        return not (self.address_groups or self.ip_blocks or self.fqdns or self.services)


class Service(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """One alternative of a rule's ports and protocols. ``port`` is a number, a name to be resolved per pod,
    or all; a name without ``protocol`` is that of any protocol."""

    protocol: str
    port: int | str | None = None
    end_port: int | None = None
    src_port: int | None = None
    src_end_port: int | None = None
    icmp_type: int | None = None
    icmp_code: int | None = None
    group: IPAddress | None = None  # where IGMP messages go

    @property
    def is_named(self) -> bool:
        return isinstance(self.port, str)


class Rule(msgspec.Struct, frozen=True):
    """One rule of a policy. ``id`` is made of the policy's uid and the rule's content (see wire.rule_id).

    ``precedence`` is its place among the rules of Antrea-native policies, None for Kubernetes policies.
    ``unsupported`` is empty, or a sentence that says why this node does not enforce the rule.
    """

    id: str
    policy_name: str
    policy: PolicyReference
    direction: Direction
    peer: Peer
    networks: Networks  # of the peer's blocks
    services: tuple[Service, ...]
    action: Action | None
    applied_to: tuple[str, ...]
    enable_logging: bool = False
    name: str = ""
    log_label: str = ""
    layer7: tuple[L7Protocol, ...] = ()
    precedence: Precedence | None = None
    unsupported: str = ""
    staged: bool = False
    place: str = ""  # in the spec: ingress[0]

    @property
    def has_named_ports(self) -> bool:
        return any(service.is_named for service in self.services)


class Policy(msgspec.Struct, frozen=True):
    """A policy with its rules.

    ``raw`` is the object as it came (a NetworkPolicy message without envelope): it goes to the disk and to
    the local API as it is. ``unsupported`` is empty, or a sentence that says why the policy is not enforced
    on this node; then it has no rules.
    """

    name: str
    uid: str
    generation: int
    reference: PolicyReference
    rules: tuple[Rule, ...]
    applied_to: frozenset[str]
    raw: bytes
    unsupported: str = ""
