"""``antctl mc get``, with the columns of upstream's antctl. All functions raise CommandError."""

from __future__ import annotations

from collections.abc import Iterator

from antctl import output
from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, annotation, name_of
from antctl.multicluster import joinconfig, status, tokens
from antctl.multicluster.objects import is_managed, require_items
from antctl.output import table
from apis.multicluster import names
from client.resources import (
    CLUSTER_SETS,
    RESOURCE_EXPORTS,
    RESOURCE_IMPORTS,
    SECRETS,
    SERVICE_ACCOUNTS,
    Resource,
)

_KINDS = {
    "clusterset": ("ClusterSet", CLUSTER_SETS, "CLUSTER-ID NAMESPACE CLUSTERSET-ID TYPE STATUS REASON"),
    "resourceexport": ("ResourceExport", RESOURCE_EXPORTS, "CLUSTER-ID NAMESPACE NAME KIND"),
    "resourceimport": ("ResourceImport", RESOURCE_IMPORTS, "NAMESPACE NAME KIND"),
    "membertoken": ("token", SECRETS, "NAMESPACE NAME"),
}


def get(kube: Kube, command: str, name: str, namespace: str, form: str, cluster_id: str = "") -> str:
    """Return one object or a list as text. An empty ``namespace`` means all."""
    kind, resource, header = _KINDS[command]
    if name and not namespace:
        raise CommandError("a resource cannot be retrieved by name across all Namespaces")
    if name:
        objects = [_require(kube, resource, name, namespace)]
    else:
        query = {"labelSelector": f"{names.SOURCE_CLUSTER_ID}={cluster_id}"} if cluster_id else {}
        objects = require_items(kube, resource, namespace, **query)
        objects = [each for each in objects if resource is not SECRETS or is_managed(each)]
    if not objects:
        return f"No {kind} found in Namespace {namespace}\n" if namespace else f"No {kind} found\n"
    columns = header.split()
    rows = [[row.get(column, "") for column in columns] for obj in objects for row in _rows(obj, resource)]
    if resource is SECRETS:
        objects = [_token(each, with_namespace=not namespace) for each in objects]
    value = objects[0] if name and resource is not CLUSTER_SETS else objects
    return output.write(value, form, lambda _: table.render(columns, rows, sort=True))


def _token(secret: Object, with_namespace: bool) -> Object:
    copy = tokens.member_copy(secret)
    if with_namespace:
        copy["metadata"]["namespace"] = secret["metadata"]["namespace"]
    return copy


def _rows(obj: Object, resource: Resource) -> Iterator[dict[str, str]]:
    row = {
        "NAMESPACE": obj["metadata"]["namespace"],
        "NAME": name_of(obj),
        "CLUSTERSET-ID": name_of(obj),
        "CLUSTER-ID": obj["metadata"].get("labels", {}).get(names.SOURCE_CLUSTER_ID, ""),
        "KIND": obj.get("spec", {}).get("kind", ""),
    }
    clusters = status.cluster_statuses(obj) if resource is CLUSTER_SETS else {}
    if not clusters:
        yield row
    for cluster_id, conditions in clusters.items():
        for condition in conditions.values():
            yield row | {"CLUSTER-ID": cluster_id} | {key.upper(): value for key, value in condition.items()}


def _require(kube: Kube, resource: Resource, name: str, namespace: str) -> Object:
    if not (obj := kube.get(resource.path(name, namespace))):
        raise CommandError(f'{resource.full_name} "{name}" not found in Namespace {namespace}')
    return obj


def join_config(kube: Kube, namespace: str, token: str) -> str:
    cluster_sets = [
        each for each in require_items(kube, CLUSTER_SETS, namespace) if not status.is_member(each)
    ]
    if len(cluster_sets) != 1:
        count = "more than one" if cluster_sets else "no"
        raise CommandError(f"{count} ClusterSet found in Namespace {namespace}: name the leader's Namespace")
    secret, cluster_id = None, ""
    if token:
        secret = _require(kube, SECRETS, token, namespace)
        if account := kube.get(SERVICE_ACCOUNTS.path(token, namespace)):
            cluster_id = annotation(account, names.CLUSTER_ID)
    return joinconfig.render(cluster_sets[0], kube.session.endpoint().url, secret, cluster_id)
