"""Manage member tokens: a ServiceAccount, a RoleBinding and a Secret of one name, in the leader's Namespace.

All functions raise CommandError.
"""

from __future__ import annotations

from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, annotation, name_of, path_of, poll
from antctl.kube.manifests import to_yaml
from antctl.multicluster import files
from antctl.multicluster.objects import Transaction, is_managed, metadata, transaction
from apis.multicluster import names
from client.resources import SECRETS, SERVICE_ACCOUNTS, Resource

ROLE_BINDINGS = Resource("rbac.authorization.k8s.io", "v1", "rolebindings")
KINDS = {"Secret": SECRETS, "RoleBinding": ROLE_BINDINGS, "ServiceAccount": SERVICE_ACCOUNTS}
TOKEN_TIMEOUT = 30.0  # seconds
_ACCOUNT_NAME = "kubernetes.io/service-account.name"


def check_cluster_id(cluster_id: str) -> None:
    """Require an ID that fits into object names, label values and DNS names."""
    if not names.is_dns_label(cluster_id):
        raise CommandError(
            f"invalid cluster ID {cluster_id[:100]!r}: use up to 63 lowercase letters, digits and hyphens"
        )


def create(
    kube: Kube, name: str, namespace: str, cluster_id: str, output_file: str, progress: Progress
) -> None:
    check_cluster_id(cluster_id)
    if name == names.CONTROLLER:
        raise CommandError(f"{name} is the controller's own ServiceAccount: choose another token name")
    _check_unused(kube, name, namespace, cluster_id)
    with transaction(kube, "Failed to create the member token", progress) as changes:
        for obj in _objects(name, namespace, cluster_id):
            if existing := kube.get(path_of(obj)):
                progress(f'{obj["kind"]} "{name}" already exists{_adopt(changes, existing, obj)}')
            else:
                changes.create(obj)
                progress(f'{obj["kind"]} "{name}" created')
        path = SECRETS.path(name, namespace)
        if not poll(lambda: "token" in (kube.get(path).get("data") or {}), TOKEN_TIMEOUT):
            raise CommandError(f"Secret {name} got no token: check that kube-controller-manager is running")
        if output_file:
            files.write_private(output_file, "---\n" + to_yaml([member_copy(kube.get(path))]))
    progress(f'Use the token with "antctl mc join" in cluster {cluster_id}')


def _check_unused(kube: Kube, name: str, namespace: str, cluster_id: str) -> None:
    for account in kube.items(SERVICE_ACCOUNTS.path(namespace=namespace)):
        if name_of(account) == name or not (other := annotation(account, names.CLUSTER_ID)):
            continue
        if other == cluster_id:
            raise CommandError(
                f'a ServiceAccount bound to ClusterID "{other}" already exists: "{name_of(account)}"'
            )
        if names.cluster_ids_conflict(cluster_id, other):
            raise CommandError(
                f'cluster ID "{cluster_id}" conflicts with the ClusterID "{other}", because their exports '
                "could have the same names: choose IDs of which neither begins with the other and a hyphen"
            )


def _objects(name: str, namespace: str, cluster_id: str) -> list[Object]:
    return [
        {
            "apiVersion": "v1",
            "kind": "ServiceAccount",
            "metadata": metadata(name, namespace, {names.CLUSTER_ID: cluster_id}),
        },
        {
            "apiVersion": ROLE_BINDINGS.api_version,
            "kind": "RoleBinding",
            "metadata": metadata(name, namespace),
            "roleRef": {"apiGroup": ROLE_BINDINGS.group, "kind": "Role", "name": names.MEMBER_ROLE},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": namespace}],
        },
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": metadata(name, namespace, {_ACCOUNT_NAME: name}),
            "type": "kubernetes.io/service-account-token",
        },
    ]


def _adopt(changes: Transaction, existing: Object, desired: Object) -> str:
    """Make an existing object part of the token. Return a clause that describes the change, if any."""
    same_account = annotation(existing, _ACCOUNT_NAME) == annotation(desired, _ACCOUNT_NAME)
    if not same_account or existing.get("roleRef") != desired.get("roleRef"):
        raise CommandError(
            f"{desired['kind']} {name_of(desired)} has another purpose: choose another token name"
        )
    old, new = annotation(existing, names.CLUSTER_ID), annotation(desired, names.CLUSTER_ID)
    if old == new:
        return ""
    patch, inverse = ({"metadata": {"annotations": {names.CLUSTER_ID: each or None}}} for each in (new, old))
    changes.patch(desired, patch, inverse)
    return f'; its token now belongs to ClusterID "{new}"'


def member_copy(secret: Object) -> Object:
    """Return a token Secret in the form that the member stores."""
    head = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name_of(secret)}}
    return head | {"type": "Opaque", "data": secret.get("data") or {}}


def delete(kube: Kube, name: str, namespace: str, progress: Progress) -> None:
    for kind, resource in KINDS.items():
        if not (obj := kube.get(resource.path(name, namespace))):
            progress(f"{kind} {name} not found in Namespace {namespace}")
        elif not is_managed(obj):
            progress(f"{kind} {name} is kept, because antctl did not create it")
        else:
            kube.delete(resource.path(name, namespace))
            progress(f"{kind} {name} deleted")


def delete_all(kube: Kube, namespace: str, progress: Progress) -> None:
    for kind, resource in KINDS.items():
        for obj in filter(is_managed, kube.items(resource.path(namespace=namespace))):
            kube.delete(resource.path(name_of(obj), namespace))
            progress(f'{kind} "{name_of(obj)}" deleted in Namespace {namespace}')
