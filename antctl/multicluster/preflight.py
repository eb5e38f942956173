"""Check that a cluster can join a ClusterSet, without changing either. All functions raise CommandError."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator

from antctl.api.session import Session, status_message, with_scheme
from antctl.api.transport import TransportError
from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, annotation, name_of, poll
from antctl.multicluster import network, settings
from antctl.multicluster.joinconfig import JoinConfig, TokenSecret
from antctl.output import decode
from apis.multicluster import names
from apis.multicluster.details import ClusterDetails
from client.endpoint import Endpoint, bearer, tls_context
from client.resources import MEMBER_CLUSTER_ANNOUNCES, RESOURCE_EXPORTS, Resource
from computation.clusterset.peers import Cluster, decide, parse_cluster

LEADER_TIMEOUT = 30.0  # seconds per request
HEARTBEAT_TIMEOUT = 15.0  # members announce themselves every 10 s
_NEW_TOKEN = "create one in the leader with antctl mc create membertoken"


class _Leader:
    """The leader's Namespace, accessed with the member's token."""

    def __init__(self, session: Session, config: JoinConfig, secret: TokenSecret) -> None:
        token = secret.data["token"].strip()
        if not re.fullmatch(rb"[!-~]+", token):
            raise CommandError(f"the member token is malformed: {_NEW_TOKEN}")
        try:
            tls = tls_context(secret.data["ca.crt"])
        except (ssl.SSLError, ValueError) as error:
            raise CommandError(f"the member token's ca.crt is not a certificate: {_NEW_TOKEN}") from error
        self._endpoint = Endpoint(with_scheme(config.leader_apiserver), tls, headers=bearer(token.decode()))
        self._session, self._namespace = session, config.leader_namespace

    def request(self, resource: Resource, body: Object | None = None, **query: str) -> Object:
        """List a resource, or create ``body``. An object that already exists is not an error."""
        path, method = resource.path(namespace=self._namespace), "POST" if body else "GET"
        try:
            response = self._session.request(
                path, query, method=method, body=body, endpoint=self._endpoint, silence=LEADER_TIMEOUT
            )
        except TransportError as error:
            raise CommandError(
                f"cannot connect to the leader: {error}. Correct --leader-apiserver, or add --skip-checks "
                "if only the cluster's Nodes can reach it"
            ) from error
        if response.status == 401:
            raise CommandError(f"the member token is invalid or revoked: {_NEW_TOKEN}")
        if response.status >= 400 and response.status != 409:
            remedy = "Compare the parameters with antctl mc get joinconfig --member-token"
            remedy = remedy if response.status < 500 else "Run antctl mc status in the leader"
            raise CommandError(f"the leader rejected this member: {status_message(response)}. {remedy}")
        return dict(decode(response.body))


def check(kube: Kube, config: JoinConfig, secret: TokenSecret, is_member: bool, progress: Progress) -> None:
    """A cluster that is already a member gets only its token checked, so that it can always replace it."""
    leader = _Leader(kube.session, config, secret)
    announce = {
        "apiVersion": MEMBER_CLUSTER_ANNOUNCES.api_version,
        "kind": "MemberClusterAnnounce",
        "metadata": {"name": names.announce_name(config.clusterid)},
        "clusterID": config.clusterid,
        "clusterSetID": config.clusterset,
        "leaderClusterID": config.leader_clusterid,
    }
    leader.request(MEMBER_CLUSTER_ANNOUNCES, announce, dryRun="All")
    progress(f"The leader accepts the token for cluster {config.clusterid}")
    if is_member:
        return
    _check_id_is_free(leader, config.clusterid)
    own = settings.read(kube, config.namespace)
    local = network.describe(kube, config.clusterid, config.namespace, own)
    peers = [peer for peer in _members(leader, progress) if peer.id != local.id]
    pod_endpoints = own.get("endpointIPType") == "PodIP"
    if problems := [each for peer in peers for each in _compare(local, peer, pod_endpoints, progress)]:
        raise CommandError("\n  ".join(["this cluster cannot join; nothing was changed:", *problems]))


def _check_id_is_free(leader: _Leader, cluster_id: str) -> None:
    """An old announce may be this cluster's own. One that is still being renewed is another cluster's."""

    def heartbeat() -> str:
        announces = leader.request(MEMBER_CLUSTER_ANNOUNCES)["items"]
        return next(
            (annotation(a, names.HEARTBEAT) for a in announces if a.get("clusterID") == cluster_id), ""
        )

    first = heartbeat()
    if first and poll(lambda: heartbeat() != first, HEARTBEAT_TIMEOUT) and heartbeat():
        raise CommandError(f"another cluster has joined as {cluster_id}: give each its own ID and token")


def _members(leader: _Leader, progress: Progress) -> Iterator[Cluster]:
    selector = f"{names.SOURCE_KIND}={names.KIND_CLUSTER_INFO}"
    for export in leader.request(RESOURCE_EXPORTS, labelSelector=selector)["items"]:
        try:
            yield parse_cluster(
                export.get("spec", {}).get("clusterInfo", {}), export["metadata"].get("annotations")
            )
        except ValueError as error:
            progress(f"Warning: skipping the invalid ResourceExport {name_of(export)}: {error}")


def _compare(local: Cluster, peer: Cluster, pod_endpoints: bool, progress: Progress) -> Iterator[str]:
    """Yield the reasons why the two clusters cannot be connected."""
    decision = decide(local, [peer], pod_endpoints=pod_endpoints)[peer.id]
    if decision.path == names.REFUSED:
        yield "".join(filter(str.isprintable, decision.message))
    else:
        progress(f"Path to cluster {peer.id}: {decision.path}. {decision.message}")
    if decision.warning:
        progress(f"Warning: {decision.warning} To limit the members' ranges, set allowedPeerCIDRs")
    here, there = (each.details or ClusterDetails() for each in (local, peer))
    if here.mtu and there.mtu and here.mtu != there.mtu:
        yield (
            f"The Pod MTU is {there.mtu} in cluster {peer.id}, but {here.mtu} in cluster {local.id}, so "
            "large packets would be lost. Set the agents' defaultMTU so that both use the lower one."
        )
    known = {
        "Service range": local.services,
        "tunnel type": here.tunnel_type and there.tunnel_type,
        "MTU": here.mtu and there.mtu,
    }
    if unknown := [name for name, value in known.items() if not value]:
        progress(f"Warning: not reported, so not compared with cluster {peer.id}: {', '.join(unknown)}")
