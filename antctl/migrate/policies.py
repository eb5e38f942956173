"""What a migration means for the policies of a cluster that does not run Antrea."""

from __future__ import annotations

from antctl.errors import CommandError, ServerFailure
from antctl.health.policies import COMPUTED_POLICIES
from antctl.kube.client import Kube, Object, Progress, abbreviate, annotation, name_of
from antctl.migrate import objects
from antctl.migrate.plan import Plan
from antctl.repository import state
from antctl.repository.kinds import WORDS
from antctl.whatif import printing
from antctl.whatif.preview import compare
from apis import networkplugins
from apis.kubernetes.enforcement import ANNOTATION, AUDIT
from client.resources import CLUSTER_POLICIES, NETWORK_POLICIES, POLICIES, Resource

_STAGED_BY = "policy.antrea.io/staged-by"  # so that a rollback unstages only these


def describe_ignored(kube: Kube, plan: Plan) -> None:
    """Add the connections that NetworkPolicies will close, which the previous plugin has ignored."""
    if not _enforced(kube):
        return
    try:
        after = state.of_cluster(kube.session)
        before = after.copy()
        before.objects = {key: value for key, value in after.objects.items() if key[0] is not WORDS["netpol"]}
        found = compare(before, after)
        plan.closed_connections = printing.changes_table(found.changes, found.pods, hint=False)
    except CommandError as error:
        plan.closed_connections = f"Not known: {error}."


def stage(kube: Kube, progress: Progress) -> None:
    if enforced := _enforced(kube):
        progress(
            f"Staging {len(enforced)} NetworkPolicies; "
            "docs/tasks/staged-policies.md shows how to enforce them"
        )
    for policy in enforced:
        _annotate(kube, policy, {ANNOTATION: AUDIT, _STAGED_BY: "antctl-migrate"})


def reminder(kube: Kube) -> str:
    """Return a line about the policies that are still staged, or an empty string."""
    found = kube.items(NETWORK_POLICIES.path())
    if staged := [each for each in found if annotation(each, _STAGED_BY) and annotation(each, ANNOTATION)]:
        return (
            "These NetworkPolicies are staged, and close nothing until you enforce them "
            "(docs/get-started/migrate.md): "
            f"{abbreviate(list(map(objects.qualified, staged)))}.\n"
        )
    return ""


def unstage(kube: Kube) -> None:
    for policy in kube.items(NETWORK_POLICIES.path()):
        if annotation(policy, _STAGED_BY):
            _annotate(kube, policy, {ANNOTATION: None, _STAGED_BY: None})


def describe_abandoned(
    kube: Kube, plan: Plan, plugin: networkplugins.Plugin = networkplugins.FLANNEL
) -> None:
    """Add the policies that nothing enforces after a return to the plugin."""
    kinds = [*([] if plugin.enforces_network_policies else [NETWORK_POLICIES]), CLUSTER_POLICIES, POLICIES]
    if names := [objects.qualified(each) for kind in kinds for each in _enforced(kube, kind)]:
        plan.losses.append(
            f"Unless {plugin.name} enforces these policies, returned Nodes allow what they deny: "
            f"{abbreviate(names)}."
            if plugin.enforces_network_policies is None
            else f"{plugin.name} ignores some policies, so returned Nodes allow what these deny: "
            f"{abbreviate(names)}."
        )


def withdraw_reports(kube: Kube, node: str, progress: Progress) -> None:
    """Tell the controller that a Node enforces no policy. Otherwise it keeps the agent's reports."""
    try:
        for name in map(name_of, kube.items(COMPUTED_POLICIES, fieldSelector=f"nodeName={node}")):
            report = {"metadata": {"name": name}, "nodes": [{"nodeName": node, "generation": 0}]}
            kube.create(f"{COMPUTED_POLICIES}/{name}/status", report)
    except ServerFailure as error:  # a broken controller may be the reason for the rollback
        progress(f"Warning: the controller may still report policies as realized on {node}: {error}")


def describe_foreign(kube: Kube, plan: Plan, plugin: networkplugins.Plugin | None = None) -> None:
    """Add a plugin's own policies. If its kinds are not known, add those of all plugins."""
    plugins = [plugin] if plugin and plugin.policies is not None else networkplugins.KNOWN.values()
    crds = dict.fromkeys(name for each in plugins for name in each.policies or ())
    found = [f"{obj['kind']} {objects.qualified(obj)}" for name in crds for obj in objects.of_crd(kube, name)]
    if found:
        plan.losses.append(
            "The plugin's own policies are not converted, and will no longer be enforced: "
            f"{', '.join(found)}."
        )


def _enforced(kube: Kube, kind: Resource = NETWORK_POLICIES) -> list[Object]:
    return [each for each in kube.items(kind.path()) if annotation(each, ANNOTATION) != AUDIT]


def _annotate(kube: Kube, policy: Object, annotations: Object) -> None:
    path = NETWORK_POLICIES.path(name_of(policy), policy["metadata"]["namespace"])
    kube.patch(path, {"metadata": {"annotations": annotations}})
