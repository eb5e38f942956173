"""The control plane's objects as the agent keeps them: small, immutable, compared by value.

They hold what a node needs and nothing else. Names are those of controlplane.antrea.io/v1beta2.
"""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from agent.net.model import (
    THIS_MACHINE,
    Action,
    Direction,
    IdentityBlock,
    IPAddress,
    IPNetwork,
    L7Protocol,
    PolicyReference,
    Precedence,
    ServiceName,
)


class Kind(enum.Enum):
    """The resources that the agent watches. The value is the plural name in the API."""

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

# Dependency order: groups before policies. EgressGroups are independent.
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
        """The member's key in the interface store, or None if its type has no bridge port."""
        if self.type == "Pod":
            return self.namespace, self.name
        return THIS_MACHINE if self.type == "ExternalEntity" else None


class IPBlock(msgspec.Struct, frozen=True, gc=False):
    """A CIDR with excluded subnets."""

    cidr: IPNetwork
    excepts: tuple[IPNetwork, ...] = ()


class Networks(msgspec.Struct, frozen=True, gc=False):
    """The CIDRs that remain of ipBlocks after subtracting their exceptions."""

    ipv4: frozenset[IPNetwork]
    ipv6: frozenset[IPNetwork]


class Peer(msgspec.Struct, frozen=True):
    """The sources of an ingress rule, or the destinations of an egress rule. If empty, nothing matches."""

    address_groups: tuple[str, ...] = ()
    ip_blocks: tuple[IPBlock, ...] = ()
    fqdns: tuple[str, ...] = ()  # domain names, or wildcards for them
    services: tuple[ServiceName, ...] = ()  # of egress rules (toServices)

    @property
    def is_empty(self) -> bool:
        return not (self.address_groups or self.ip_blocks or self.fqdns or self.services)


class Service(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """One port or protocol entry of a rule. ``port`` is a number, a named port, or None for all ports. A
    named port without ``protocol`` matches any protocol.
    """

    protocol: str
    port: int | str | None = None
    end_port: int | None = None
    src_port: int | None = None
    src_end_port: int | None = None
    icmp_type: int | None = None
    icmp_code: int | None = None
    group: IPAddress | None = None  # where IGMP messages go
    igmp_type: int | None = None
    igmp_group: str = ""  # the rule's groupAddress

    @property
    def is_named(self) -> bool:
        return isinstance(self.port, str)


class Rule(msgspec.Struct, frozen=True):
    """One rule of a policy. ``id`` is derived from the policy's UID and the rule's content.

    ``precedence`` orders Antrea-native rules, and is None for Kubernetes policies. ``unsupported``, if set,
    explains why this Node does not enforce the rule.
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
    # Sources in other clusters. They are not part of ``peer``, so that ``id`` stays when they change.
    identities: frozenset[IdentityBlock] = frozenset()
    ends_connections: bool = False  # its policy also ends the open connections that it denies

    @property
    def has_named_ports(self) -> bool:
        return any(service.is_named for service in self.services)


class Policy(msgspec.Struct, frozen=True):
    """A policy with its rules.

    ``raw`` is the NetworkPolicy message without its envelope, for the disk and the local API.
    ``unsupported``, if set, explains why this Node does not enforce the policy, which then has no rules.
    """

    name: str
    uid: str
    generation: int
    reference: PolicyReference
    rules: tuple[Rule, ...]
    applied_to: frozenset[str]
    raw: bytes
    unsupported: str = ""
