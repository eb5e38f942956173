"""Validate ClusterGroups and Groups: one member selector, or child groups nested one level deep."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated, Final

from apis.gojson import Named
from apis.gojson.objects import IPBlock, LabelSelector, NamespacedName, V1Beta1, fields_set
from computation.admission.selectors import block_refusal, cidr, is_multicast, labels_refusal

Key = tuple[str, str]  # namespace, name
Children = Callable[[Key], Sequence[str]]
Parents = Callable[[Key], int]

CHOICES: Final = {
    "ClusterGroup": (
        "At most one of podSelector, nodeSelector, externalEntitySelector, serviceReference, ipBlock, "
        "ipBlocks or childGroups can be set for a ClusterGroup"
    ),
    "Group": (
        "At most one of podSelector, externalEntitySelector, serviceReference, ipBlocks or childGroups "
        "can be set for a Group"
    ),
}
# The only fields that may be combined.
_PAIRS: Final = (
    {"namespace_selector", "pod_selector"},
    {"namespace_selector", "external_entity_selector"},
)


class GroupSpec(V1Beta1):
    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    ip_blocks: list[IPBlock] | None = None
    service_reference: NamespacedName | None = None
    external_entity_selector: LabelSelector | None = None
    node_selector: LabelSelector | None = None
    child_groups: list[Annotated[str, Named("v1beta1.ClusterGroupReference")]] | None = None


def group_refusal(
    kind: str, key: Key, spec: GroupSpec, children_of: Children, count_parents: Parents
) -> str | None:
    """Return the first validation error of a Group or ClusterGroup."""
    chosen = set(fields_set(spec))
    if len(chosen) > 2 or (len(chosen) == 2 and chosen not in _PAIRS):
        return CHOICES[kind]
    return (
        labels_refusal((spec.pod_selector, spec.namespace_selector, spec.external_entity_selector))
        or _blocks_refusal(spec.ip_blocks or [])
        or _children_refusal(kind, key, spec.child_groups or [], children_of, count_parents)
    )


def _children_refusal(
    kind: str, key: Key, children: list[str], children_of: Children, count_parents: Parents
) -> str | None:
    if not children:
        return None
    shown = _shown(kind, key)
    if key[1] in children:
        return f"cannot set {shown} as its own childGroup"
    if parents := count_parents(key):
        return f"cannot set childGroups for {shown}, who has {parents} parents"
    for child in children:
        if grandchildren := len(children_of((key[0], child))):
            return (
                f"cannot set {_shown(kind, (key[0], child))} as childGroup, "
                f"who has {grandchildren} childGroups itself"
            )
    return None


def _shown(kind: str, key: Key) -> str:
    return f"{kind} {'/'.join(filter(None, key))}"


def _blocks_refusal(blocks: list[IPBlock]) -> str | None:
    multicast = unicast = False
    for block in blocks:
        if found := block_refusal(block):
            return found
        parsed = cidr(block.cidr or "")
        if parsed is not None and is_multicast(parsed):
            multicast = True
        else:
            unicast = True
    if multicast and unicast:
        return "can not set multicast groupAddress together with unicast ip address"
    return None
