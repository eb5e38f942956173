"""Create, join, leave and destroy a ClusterSet. All functions raise CommandError."""

from __future__ import annotations

import msgspec

from antctl.api.session import with_scheme
from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, name_of, path_of, poll
from antctl.multicluster import files, joinconfig, preflight, status, tokens
from antctl.multicluster.joinconfig import JoinConfig, TokenSecret
from antctl.multicluster.objects import (
    DELETION_TIMEOUT,
    Transaction,
    delete_and_wait,
    is_managed,
    metadata,
    require_items,
    transaction,
)
from client.resources import CLUSTER_INFO_IMPORTS, CLUSTER_SETS, GATEWAYS, SECRETS


def init(
    kube: Kube, name: str, namespace: str, cluster_id: str, output_file: str, progress: Progress
) -> None:
    tokens.check_cluster_id(cluster_id)
    spec = {"clusterID": cluster_id, "leaders": [{"clusterID": cluster_id}], "namespace": namespace}
    cluster_set = _cluster_set(name, namespace, spec)
    with transaction(kube, "Failed to initialize the ClusterSet", progress) as changes:
        _write_cluster_set(changes, cluster_set, _existing(kube, cluster_set), progress)
        if output_file:
            files.write_private(output_file, joinconfig.render(cluster_set, kube.session.endpoint().url))
            progress(f"Saved ClusterSet join parameters to file: {output_file}")
    progress(f"Successfully initialized ClusterSet {name}")
    progress(f"Next, for each member: antctl mc create membertoken NAME --cluster-id ID -n {namespace}")


def join(
    kube: Kube,
    config: JoinConfig,
    secret: TokenSecret | None,
    skip_checks: bool,
    timeout: float,
    progress: Progress,
) -> None:
    """Join a ClusterSet, or update the token and the leader's address of a member."""
    token = secret or _stored_secret(kube, config)
    leader = {
        "clusterID": config.leader_clusterid,
        "server": with_scheme(config.leader_apiserver),
        "secret": token.metadata.name,
    }
    spec = {"clusterID": config.clusterid, "leaders": [leader], "namespace": config.leader_namespace}
    cluster_set = _cluster_set(config.clusterset, config.namespace, spec)
    existing = _existing(kube, cluster_set)
    if not skip_checks:
        preflight.check(kube, config, token, bool(existing), progress)
    with transaction(kube, "Failed to join the ClusterSet", progress) as changes:
        if secret:
            _write_secret(changes, secret, config.namespace, progress)
        _write_cluster_set(changes, cluster_set, existing, progress)
        progress("Waiting for ClusterSet ready")
        _wait_until_connected(kube, path_of(cluster_set), timeout)
    progress("Member cluster joined successfully")
    progress("Tunnels and replicated policies are not checked yet. Next: antctl mc status")


def remove(kube: Kube, name: str, namespace: str, progress: Progress) -> None:
    """Delete the ClusterSet and then antctl's tokens. The tokens stay as long as any ClusterSet does."""
    if delete_and_wait(kube, CLUSTER_SETS.path(name, namespace)):
        progress(f'ClusterSet "{name}" deleted in Namespace {namespace}')
    elif others := require_items(kube, CLUSTER_SETS, namespace):
        raise CommandError(f'Namespace {namespace} has the ClusterSet "{name_of(others[0])}", not "{name}"')
    else:
        progress(f'ClusterSet "{name}" not found in Namespace {namespace}')
    tokens.delete_all(kube, namespace, progress)
    tunnels = [each.path(namespace=namespace) for each in (CLUSTER_INFO_IMPORTS, GATEWAYS)]
    if not poll(lambda: not any(map(kube.items, tunnels)), DELETION_TIMEOUT):
        raise CommandError(
            f"imported objects remain until antrea-mc-controller runs in {namespace}: start it"
        )


def _cluster_set(name: str, namespace: str, spec: Object) -> Object:
    head = {"apiVersion": CLUSTER_SETS.api_version, "kind": "ClusterSet"}
    return head | {"metadata": {"name": name, "namespace": namespace}, "spec": spec}


def _existing(kube: Kube, desired: Object) -> Object:
    """Return the Namespace's ClusterSet, which must have the desired IDs, or an empty object."""
    namespace = desired["metadata"]["namespace"]
    found = next(iter(require_items(kube, CLUSTER_SETS, namespace)), {})
    if found and _identity(found) != _identity(desired):
        raise CommandError(
            f"Namespace {namespace} is already set up as {_identity(found)}: run antctl mc leave or "
            "antctl mc destroy first, or use another Namespace"
        )
    return found


def _identity(cluster_set: Object) -> str:
    role = f"a member under {cluster_set['spec']['leaders'][0].get('clusterID')}"
    role = role if status.is_member(cluster_set) else "the leader"
    return f'cluster {cluster_set["spec"].get("clusterID")}, {role} of ClusterSet "{name_of(cluster_set)}"'


def _write_cluster_set(changes: Transaction, desired: Object, existing: Object, progress: Progress) -> None:
    if not existing:
        changes.create(desired)
    elif existing["spec"] != desired["spec"]:
        changes.patch(desired, {"spec": desired["spec"]}, {"spec": existing["spec"]})
    result = "already exists" if existing else "created"
    progress(f'ClusterSet "{name_of(desired)}" {result} in Namespace {desired["metadata"]["namespace"]}')


def _stored_secret(kube: Kube, config: JoinConfig) -> TokenSecret:
    source = f"{config.namespace}/{config.token_secret_name}"
    if not (secret := kube.get(SECRETS.path(config.token_secret_name, config.namespace))):
        raise CommandError(f"the token Secret {source} does not exist: create it, or use --token-secret-file")
    return joinconfig.parse_secret(secret, source)


def _write_secret(changes: Transaction, secret: TokenSecret, namespace: str, progress: Progress) -> None:
    name, data = secret.metadata.name, msgspec.to_builtins(secret.data)
    desired = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata(name, namespace), "data": data}
    if not (existing := changes.kube.get(SECRETS.path(name, namespace))):
        changes.create(desired | {"type": "Opaque"})
        progress(f"Created member token Secret {name}")
    elif (old := existing.get("data") or {}) != data:
        if not is_managed(existing):
            raise CommandError(
                f"Secret {namespace}/{name} exists with other data: delete it, or rename the token"
            )
        changes.patch(desired, {"data": data}, {"data": dict.fromkeys(data) | old})
        progress(f"Updated member token Secret {name}")


def _wait_until_connected(kube: Kube, path: str, timeout: float) -> None:
    def failure() -> str:
        if not (cluster_set := kube.get(path)):
            raise CommandError("the ClusterSet was deleted while the cluster was joining")
        return status.connection_error(cluster_set)

    if not poll(lambda: not failure(), timeout) and (cause := failure()):
        raise CommandError(f"the member is not connected to the leader after {timeout:g} s: {cause}")
