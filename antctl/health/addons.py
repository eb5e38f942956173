"""Check the daemons that only some clusters have, for ``antctl status`` and the web UI's overview.

Each check returns None if the cluster does not have its daemon, and raises CommandError.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from antctl.api.lookup import in_lab
from antctl.errors import Forbidden, ServerFailure
from antctl.health.components import IN_LAB, Component, Problem, workload
from antctl.health.conditions import for_installation, of_lease, reported
from antctl.kube.client import AGGREGATOR, Kube
from apis.flow.query import GROUP, INFO_NAME, INFOS, VERSION
from apis.multicluster import names
from client.resources import CLUSTER_SETS, EXTERNAL_NODES, LEASES, Resource

Check = Callable[[Kube], Component | None]

_AGGREGATOR_INFOS = Resource(GROUP, VERSION, INFOS)
_AGGREGATOR_LOG = "kubectl -n flow-aggregator logs deployment/flow-aggregator"


def checks(installing: bool = False) -> dict[str, Check]:
    """Return the checks by their line in ``antctl status``. An installation waits only for the aggregator."""
    found = {"Flow aggregator": _if_allowed(_AGGREGATOR_INFOS, partial(aggregator, installing=installing))}
    if not installing:
        found["Multi-cluster"] = _if_allowed(CLUSTER_SETS, multicluster)
        found["External nodes"] = _if_allowed(EXTERNAL_NODES, external_nodes)
    return found


def _if_allowed(resource: Resource, check: Check) -> Check:
    """Report a forbidden check as incomplete, unless the cluster does not serve the daemon's API."""

    def run(kube: Kube) -> Component | None:
        try:
            return check(kube)
        except Forbidden as error:
            try:
                if not kube.get(f"/apis/{resource.api_version}"):  # all users may read the discovery
                    return None
            except (Forbidden, ServerFailure):
                pass
            return Component(f"not checked: {error}", [], complete=False)

    return run


def aggregator(kube: Kube, installing: bool = False) -> Component | None:
    component = workload(kube, AGGREGATOR)
    if component and component.problems:
        return component
    try:
        info = kube.get(_AGGREGATOR_INFOS.path(INFO_NAME))
    except ServerFailure:  # if it lasts, the line APIServices fails
        silent = Problem("flow-aggregator", "Its API does not respond.", _AGGREGATOR_LOG)
        return _unread(component or Component("installed", []), silent)
    if not info:  # an older release
        return component and _unread(component)
    component = component or Component("running", [])
    found = for_installation(reported(info)) if installing else reported(info)
    component.add("flow-aggregator", found, _AGGREGATOR_LOG)
    return component


def _unread(component: Component, *warnings: Problem) -> Component:
    summary = f"{component.summary}; findings not read"
    return replace(component, summary=summary, complete=False, warnings=[*component.warnings, *warnings])


def multicluster(kube: Kube) -> Component | None:
    """Check each antrea-mc-controller and the findings on its Lease.

    A team can create a Lease of any name, so only kube-system and the Namespaces of ClusterSets count.
    """
    namespaces = {each["metadata"]["namespace"] for each in kube.items(CLUSTER_SETS.path())}
    if not namespaces:
        return None
    found = {
        namespace: component
        for namespace in sorted({*namespaces, names.MEMBER_NAMESPACE})
        if (component := _multicluster_controller(kube, namespace))
    }
    return Component(
        "; ".join(f"{namespace}: {each.summary}" for namespace, each in found.items())
        or f"not checked: no {names.CONTROLLER} was found for the ClusterSet",
        [problem for each in found.values() for problem in each.problems],
        bool(found) and all(each.complete for each in found.values()),
        [warning for each in found.values() for warning in each.warnings],
    )


def _multicluster_controller(kube: Kube, namespace: str) -> Component | None:
    """A controller with both roles runs only in the member's Namespace. A Lease outlives its Deployment."""
    component = workload(kube, f"/apis/apps/v1/namespaces/{namespace}/deployments/{names.CONTROLLER}")
    if component and component.problems:
        return component
    lease = kube.get(LEASES.path(names.CONTROLLER, namespace))
    if not component and not (lease and in_lab(kube.session)):
        return None
    component = component or Component(IN_LAB, [])
    if (found := of_lease(lease)) is None:
        return _unread(component)
    log = f"kubectl -n {namespace} logs deployment/{names.CONTROLLER}"
    component.add(f"{names.CONTROLLER} in {namespace}", found, log)
    return component


def external_nodes(kube: Kube) -> Component | None:
    """Their agents publish neither findings nor a heartbeat."""
    if not kube.items(EXTERNAL_NODES.path(), limit="1"):
        return None
    return Component("not checked: their agents publish no findings", [], complete=False)
