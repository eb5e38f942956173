"""Join the clusters of a lab, with the objects that `antctl mc init`, `create membertoken` and `join` write.

All functions raise LabError.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence

from apis.multicluster import names
from apis.multicluster.names import LEADER_NAMESPACE, MEMBER_NAMESPACE
from client.errors import ApiError
from client.resources import CLUSTER_INFO_IMPORTS, CLUSTER_SETS, SECRETS
from lab import apply
from lab.apply import Document
from lab.errors import LabError
from lab.handle import Lab
from lab.supervisor.multicluster import LEADER, MEMBER

CLUSTERSET_ID, LEADER_ID = "lab", "cluster-1"
TIMEOUT = 150.0  # seconds per step, on a busy machine
_POLL_INTERVAL = 0.2


async def create(clusters: Sequence[Lab]) -> None:
    """Make the first cluster the leader, and every cluster a member."""
    await _apply(clusters[0], [_cluster_set(LEADER_NAMESPACE, LEADER_ID)])
    for member in clusters:
        await join(clusters[0], member)
    await wait_connected(clusters)


async def join(leader: Lab, member: Lab) -> None:
    """Create the member's token CLUSTER-token and its ClusterSet, if they are missing."""
    cluster_id = member.directory.facts().cluster_id
    name = f"{cluster_id}-token"
    await _apply(leader, _token(name, cluster_id))
    token = await _wait(
        leader,
        SECRETS.path(name, LEADER_NAMESPACE),
        lambda secret: "" if secret.get("data") else f"the Secret {name} has no token",
    )
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": _metadata(name, MEMBER_NAMESPACE),
        "data": token["data"],
    }
    server = f"https://127.0.0.1:{leader.directory.facts().api_port}"  # see lab.nodes.interconnect
    await _apply(member, [secret, _cluster_set(MEMBER_NAMESPACE, cluster_id, server=server, secret=name)])


async def wait_connected(clusters: Sequence[Lab]) -> None:
    """Wait until every member is connected to the leader, and its gateways reach the other members."""

    def unreachable(imports: Document) -> str:
        if len(imports["items"]) < len(clusters) - 1:
            return "the other clusters' gateways are not imported"
        return "; ".join(
            filter(None, (_unmet(each, "Accepted") or _unmet(each, "Reachable") for each in imports["items"]))
        )

    for member in clusters:
        await _wait(
            member, CLUSTER_SETS.path(CLUSTERSET_ID, MEMBER_NAMESPACE), lambda obj: _unmet(obj, "Ready")
        )
        if (member.directory.facts().agent_settings.get("multicluster") or {}).get("enableGateway", True):
            await _wait(member, CLUSTER_INFO_IMPORTS.path(namespace=MEMBER_NAMESPACE), unreachable)


def _unmet(obj: Document, condition: str) -> str:
    """Return why a condition is not true, or an empty string."""
    conditions = {each["type"]: each for each in (obj.get("status") or {}).get("conditions") or ()}
    found = conditions.get(condition, {})
    if found.get("status") == "True":
        return ""
    return f"{obj['kind']} {obj['metadata']['name']} is not {condition} ({found.get('message', 'no status')})"


async def _wait(lab: Lab, path: str, problem: Callable[[Document], str]) -> Document:
    """Return the object at ``path`` once it has no ``problem``."""
    deadline = time.monotonic() + TIMEOUT
    async with lab.client() as client:
        while True:
            obj: Document = (await client.request("GET", path)).json()
            if not (reason := problem(obj)):
                return obj
            if time.monotonic() > deadline:
                raise _failure(lab, reason)
            await asyncio.sleep(_POLL_INTERVAL)


async def _apply(lab: Lab, documents: list[Document]) -> None:
    """Apply objects, retrying while the controller's webhooks are starting."""
    deadline = time.monotonic() + TIMEOUT
    async with lab.client() as client:
        while True:
            try:
                await apply.apply_all(client, documents)
                return
            except ApiError as error:
                if error.status < 500 or time.monotonic() > deadline:
                    raise _failure(lab, str(error)) from None
            await asyncio.sleep(_POLL_INTERVAL)


def _failure(lab: Lab, reason: str) -> LabError:
    leader = lab.directory.path.with_name(lab.directory.facts().clusterset[0])
    return LabError(
        f"{lab.directory.facts().cluster_id} could not join the ClusterSet: {reason}. "
        f"See {lab.directory.path / MEMBER}.log and {leader / LEADER}.log"
    )


def _cluster_set(namespace: str, cluster_id: str, **leader: str) -> Document:
    return {
        "apiVersion": CLUSTER_SETS.api_version,
        "kind": "ClusterSet",
        "metadata": {"name": CLUSTERSET_ID, "namespace": namespace},
        "spec": {
            "clusterID": cluster_id,
            "namespace": LEADER_NAMESPACE,
            "leaders": [{"clusterID": LEADER_ID, **leader}],
        },
    }


def _metadata(name: str, namespace: str, annotations: dict[str, str] | None = None) -> Document:
    """Build the metadata of an object that `antctl mc leave` or `destroy` may delete."""
    annotations = {names.CREATED_BY_ANTCTL: "true", **(annotations or {})}
    return {"name": name, "namespace": namespace, "annotations": annotations}


def _token(name: str, cluster_id: str) -> list[Document]:
    return [
        {
            "apiVersion": "v1",
            "kind": "ServiceAccount",
            "metadata": _metadata(name, LEADER_NAMESPACE, {names.CLUSTER_ID: cluster_id}),
        },
        {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "RoleBinding",
            "metadata": _metadata(name, LEADER_NAMESPACE),
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": names.MEMBER_ROLE},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": LEADER_NAMESPACE}],
        },
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": _metadata(name, LEADER_NAMESPACE, {"kubernetes.io/service-account.name": name}),
            "type": "kubernetes.io/service-account-token",
        },
    ]
