"""Hide other Namespaces' Pods, labels, policies and DNS queries in the flows that a team reads.

The peer's Namespace and address, the Service, and the name of a cluster policy stay visible.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, TypeVar

from msgspec.structs import replace

from apis.flow.query import GROUP, HIDDEN, VERSION
from apis.flow.record import Flow
from apis.flow.words import decisions
from apiserver.auth import Authorizer, RequestInfo, User

AnyFlow = TypeVar("AnyFlow", bound=Flow)


def _pod_fields(end: str) -> dict[str, str]:
    cleared = ("pod_labels", "pod_uid", "node_name", "node_uid")
    return {f"{end}_pod_name": HIDDEN} | {f"{end}_{field}": "" for field in cleared}


def _policy_fields(side: str) -> dict[str, str]:
    return {f"{side}_network_policy_name": HIDDEN, f"{side}_network_policy_uid": ""}


_EGRESS_FIELDS: Final = ("egress_name", "egress_ip", "egress_uid", "egress_node_name", "egress_node_uid")
_CLIENT_FIELDS: Final = (*_EGRESS_FIELDS, "destination_domain_name")
# For each field that holds a Namespace: the fields that belong to that Namespace, with their replacements.
OWNED_FIELDS: Final = {
    "source_pod_namespace": _pod_fields("source") | dict.fromkeys(_CLIENT_FIELDS, ""),
    "destination_pod_namespace": _pod_fields("destination"),
    "egress_network_policy_namespace": _policy_fields("egress"),
    "ingress_network_policy_namespace": _policy_fields("ingress"),
}


def redact(flow: AnyFlow, namespaces: Collection[str]) -> AnyFlow:
    """Return the flow as a reader of ``namespaces`` may see it."""
    changes = {"original_exporter_ip": ""}
    for owner, fields in OWNED_FIELDS.items():
        if (namespace := getattr(flow, owner)) and namespace not in namespaces:
            changes |= fields
    for decision in decisions(flow):
        if decision.namespace not in namespaces and not decision.reason_without_policy:
            changes[f"{decision.direction}_network_policy_rule_name"] = ""
    return replace(flow, **changes)


async def may_see_peers(authorizer: Authorizer, user: User, namespace: str, verb: str = "list") -> bool:
    """Return whether the user may read ``flows/peers`` in the Namespace, or flows in all Namespaces."""
    for info in (
        RequestInfo("", verb, True, GROUP, VERSION, "flows", subresource="peers", namespace=namespace),
        RequestInfo("", verb, True, GROUP, VERSION, "flows"),
    ):
        if (await authorizer.authorize(user, info)).allowed:
            return True
    return False
