"""The fields of a Node that agents read, from kube-apiserver or from the controller's summaries.

An older controller does not send a field that is added here, so also raise ``FORMAT`` in
`apis.controlplane.nodes`.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

ANNOTATION_PREFIX = "node.antrea.io/"


class Address(Struct):
    type: str = ""
    address: str = ""


class Condition(Struct):
    type: str = ""
    status: str = ""


class Status(Struct, omit_defaults=True):
    conditions: list[Condition] | None = None
    addresses: list[Address] | None = None


class Taint(Struct, frozen=True):
    key: str = ""
    value: str = ""
    effect: str = ""


class Spec(Struct, omit_defaults=True):
    pod_cidr: str | None = field(name="podCIDR", default=None)
    pod_cidrs: list[str] | None = field(name="podCIDRs", default=None)
    taints: list[Taint] | None = None
    unschedulable: bool | None = None


class Metadata(Struct, omit_defaults=True):
    name: str = ""
    uid: str = ""
    created: str | None = field(name="creationTimestamp", default=None)
    deleted: str | None = field(name="deletionTimestamp", default=None)
    labels: msgspec.Raw = msgspec.Raw()
    annotations: dict[str, str] | None = None


class Node(Struct):
    metadata: Metadata = field(default_factory=Metadata)
    spec: Spec = field(default_factory=Spec)
    status: Status = field(default_factory=Status)

    def summary(self) -> bytes:
        """Return the Node as JSON, without anything that a kubelet's periodic status update changes."""
        annotations = (self.metadata.annotations or {}).items()
        kept = {key: value for key, value in annotations if key.startswith(ANNOTATION_PREFIX)}
        status = Status(
            [each for each in self.status.conditions or () if each.type == "Ready"],
            [each for each in self.status.addresses or () if each.type in ("InternalIP", "ExternalIP")],
        )
        return msgspec.json.encode(Node(replace(self.metadata, annotations=kept or None), self.spec, status))


decode = msgspec.json.Decoder(Node).decode
