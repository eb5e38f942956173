"""The AntreaAgentInfo annotation that describes a node's source NAT for Pod traffic."""

from __future__ import annotations

from typing import Final

import msgspec

ANNOTATION: Final = "node.antrea.io/source-nat"


class SourceNAT(msgspec.Struct, frozen=True):
    masquerade: bool | None = None  # None: not known, or left to another CNI plugin
    egress: bool | None = None  # whether Pods can use Egress IPs
    except_cidrs: tuple[str, ...] = msgspec.field(name="exceptCIDRs", default=())
    strict_drops: bool = msgspec.field(name="strictDrops", default=False)  # they cannot, and strict ones drop
