"""Statistics that upstream's API does not have: of staged policies, and of all policies of the whole cluster.

Both list policies of several kinds, so a name begins with the kind's short name: ``netpol:web``.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final

from apis.schemas import definitions
from apiserver.endpoints import Answer, Endpoint, FunctionEndpoint, Functions
from apiserver.errors import not_found
from apiserver.request import Context
from apiserver.resources import Column, Object, ResourceInfo
from controller.core.api.resources import REACHABILITY, STATS_COLUMNS
from controller.features.statistics.counters import Statistics

Names = list[tuple[str, str]]


def _resource(plural: str, kind: str, **more: Any) -> ResourceInfo:
    return ResourceInfo(
        REACHABILITY, "v1alpha1", plural, kind, verbs=("get", "list"), definitions=definitions(), **more
    )


def _sessions(field: str) -> Callable[[Object], Any]:
    return lambda document: document[field]["trafficStats"].get("sessions", 0)


_STAGED: Final[dict[str, Any]] = {
    "categories": ("staged",),
    "columns": (
        STATS_COLUMNS[0],
        Column("Would Drop", _sessions("wouldDrop"), "integer"),
        Column("Would Allow", _sessions("wouldAllow"), "integer"),
        STATS_COLUMNS[-1],
    ),
}
STAGED: Final = _resource("stagedpolicies", "StagedPolicy", namespaced=True, **_STAGED)
STAGED_OF_CLUSTER: Final = _resource("stagedclusterpolicies", "StagedClusterPolicy", **_STAGED)
OF_CLUSTER: Final = _resource("clusternetworkpolicystats", "ClusterNetworkPolicyStats", columns=STATS_COLUMNS)


def endpoints(statistics: Statistics) -> list[Endpoint]:
    def staged(namespace: str, name: str) -> Object | None:
        dropped, allowed = (
            statistics.would_drop.get(namespace, name),
            statistics.would_allow.get(namespace, name),
        )
        if dropped is None or allowed is None:
            return None
        del allowed["metadata"]
        return {"metadata": dropped.pop("metadata"), "wouldDrop": dropped, "wouldAllow": allowed}

    def of_cluster(namespace: str, name: str) -> Object | None:
        if not name.startswith("acnp:"):
            return statistics.others.get("", name)
        found = statistics.cluster.get("", name.removeprefix("acnp:"))
        return found and {**found, "metadata": {**found["metadata"], "name": name}}

    async def names(namespace: str) -> Names:
        antrea = [("", f"acnp:{name}") for _, name in await statistics.cluster.names()]
        return antrea + await statistics.others.names()

    return [
        _served(STAGED, statistics.would_drop.names, staged),
        _served(STAGED_OF_CLUSTER, statistics.would_drop.names, staged),
        _served(OF_CLUSTER, names, of_cluster),
    ]


def _served(
    info: ResourceInfo, names: Callable[[str], Awaitable[Names]], find: Callable[[str, str], Object | None]
) -> Endpoint:
    typed = {"kind": info.kind, "apiVersion": info.api_version}

    async def get(ctx: Context, namespace: str, name: str) -> Answer:
        found = find(namespace, name)
        if found is None:
            raise not_found(info, name)
        return typed | found

    async def listing(ctx: Context, namespace: str) -> Iterable[Object]:
        found = (find(*key) for key in await names(namespace) if bool(key[0]) == info.namespaced)
        return (typed | each for each in found if each is not None)

    return FunctionEndpoint(info, Functions(get=get, list=listing))
