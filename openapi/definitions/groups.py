"""The CRDs of Tier, ClusterGroup and Group, which Antrea-native policies refer to."""

from __future__ import annotations

from apis.antrea.tiers import BUILT_IN
from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import Schema, integer, items, record, required, string, strings
from openapi.definitions.shapes import conditions, ip_block, namespaced_name, selector


def _tier() -> Schema:
    built_in = ", ".join(f"`{name}` ({priority})" for name, priority in BUILT_IN.items())
    spec = record(
        "The desired state.",
        {
            "priority": required(
                integer(
                    "Order among the Tiers: lower values are evaluated first. Must be unique, and cannot be "
                    "changed. 251, 252, 254 and 255 are reserved, as is 220 with the feature gate "
                    f"ClusterNetworkPolicy. The built-in Tiers are {built_in}.",
                    0,
                    255,
                )
            ),
            "description": string("Free text that describes the Tier's purpose."),
        },
    )
    return root(
        "A level of precedence for Antrea policies. All policies of one Tier are evaluated before those of "
        "the next. A cluster can have 20 Tiers, including the built-in ones. You cannot delete a built-in "
        "Tier, or one that a policy uses.",
        spec,
    )


def _group(*, cluster: bool) -> Schema:
    def pick(description: str) -> Schema:
        return selector(description, typed=cluster, checked_values=cluster)

    kind = "ClusterGroup" if cluster else "Group"
    where = (
        "all Namespaces" if cluster else "the Group's Namespace"
    ) + ", or in those of `namespaceSelector`"
    empty = "nothing" if cluster else "all Pods of the Namespace"
    users = "ClusterNetworkPolicies" if cluster else "the Antrea NetworkPolicies of its Namespace"
    fields = {
        "podSelector": pick(f"Selects Pods in {where}."),
        "namespaceSelector": pick(
            "Selects the Namespaces of the members. On its own, it selects all of their Pods."
        ),
        "externalEntitySelector": pick(f"Selects ExternalEntities in {where}."),
    }
    if cluster:
        fields["nodeSelector"] = pick("Selects Nodes.")
    fields |= {
        "ipBlocks": items(
            "IP ranges, either all unicast or all multicast. They have no effect in `appliedTo`.",
            ip_block("A range of addresses."),
        ),
        "serviceReference": namespaced_name(
            "Selects the Pods that match this Service's selector. A Service without a selector has no "
            "members. In a Group, the Namespace defaults to the Group's.",
            "Service",
            needed=False,
        ),
        "childGroups": strings(
            f"Names of {kind}s whose members to include. They cannot have `childGroups` themselves."
        ),
    }
    status = record("The observed state.", {"conditions": conditions("GroupMembersComputed")})
    text = (
        "The members. Set one field, or `namespaceSelector` with either `podSelector` or "
        f"`externalEntitySelector`. An empty spec selects {empty}."
    )
    title = f"A named set of workloads or IP ranges for {users}."
    return root(title, record(text, fields), status)


TIER = Definition(
    "Tier",
    "tiers",
    ["tr"],
    [Version("v1beta1", _tier(), [Column("Priority", ".spec.priority", "integer"), AGE])],
)

CLUSTER_GROUP = Definition(
    "ClusterGroup", "clustergroups", ["cg"], [Version("v1beta1", _group(cluster=True), status=True)]
)

GROUP = Definition(
    "Group",
    "groups",
    ["grp"],
    [Version("v1beta1", _group(cluster=False), status=True)],
    namespaced=True,
    labelled=False,
)
