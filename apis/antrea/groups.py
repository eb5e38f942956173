"""Group and ClusterGroup of crd.antrea.io/v1beta1, which share one struct."""

from __future__ import annotations

import msgspec

from apis.antrea.policies import NamespacedName
from apis.kubernetes.meta import Condition, ObjectMeta
from apis.kubernetes.networking import IPBlock
from apis.labels import LabelSelector


class GroupSpec(msgspec.Struct, rename="camel", omit_defaults=True):
    """A group's members: child groups, IP blocks, a Service reference or selectors."""

    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    external_entity_selector: LabelSelector | None = None
    node_selector: LabelSelector | None = None
    ip_blocks: tuple[IPBlock, ...] | None = None
    service_reference: NamespacedName | None = None
    child_groups: tuple[str, ...] | None = None


class GroupStatus(msgspec.Struct):
    conditions: tuple[Condition, ...] | None = None


class Group(msgspec.Struct, omit_defaults=True):
    """A Group, or a ClusterGroup if it has no Namespace."""

    metadata: ObjectMeta = msgspec.field(default_factory=ObjectMeta)
    spec: GroupSpec = msgspec.field(default_factory=GroupSpec)
    status: GroupStatus | None = None
