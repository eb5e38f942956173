"""Read a Node's EC2 instance, its addresses and its Egress capacity."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from apis.kubernetes.core import NodeMeta
from controller.features.egress.aws.ec2 import Interface
from controller.features.egress.externalips.pool import parsed

MAX_EGRESS_IPS = "node.antrea.io/max-egress-ips"
# The value that the controller last wrote to MAX_EGRESS_IPS. Any other value there is an administrator's.
AWS_CAPACITY = "egress.antrea.io/aws-capacity"
_TRANSPORT_ADDRESSES = "node.antrea.io/transport-addresses"
_PROVIDER_ID = re.compile(r"aws://.*/(i-[0-9a-f]{1,32})")


class _Spec(msgspec.Struct):
    provider_id: str = msgspec.field(name="providerID", default="")


class _NodeObject(msgspec.Struct):
    metadata: NodeMeta
    spec: _Spec = msgspec.field(default_factory=_Spec)


class Node(NamedTuple):
    instance: str  # empty if the Node is not an EC2 instance
    labels: dict[str, str]
    transport_addresses: str
    capacity: str | None  # as annotated; None if an administrator set the limit

    def egress_interface(self, interfaces: Sequence[Interface]) -> Interface | None:
        """Return the agent's ``transportInterface``, or else the primary interface."""
        transport = set(map(parsed, self.transport_addresses.split(",", 2)))
        found = [each for each in interfaces if each.addresses & transport]
        found += [each for each in interfaces if each.is_primary]
        return found[0] if found else None


def read_node(raw: bytes | msgspec.Raw) -> Node:
    node = msgspec.json.decode(raw, type=_NodeObject)
    annotations = node.metadata.annotations or {}
    provider = _PROVIDER_ID.fullmatch(node.spec.provider_id)
    limit = annotations.get(MAX_EGRESS_IPS, "")
    return Node(
        provider[1] if provider else "",
        node.metadata.labels or {},
        annotations.get(_TRANSPORT_ADDRESSES, ""),
        limit if limit in ("", annotations.get(AWS_CAPACITY)) else None,
    )
