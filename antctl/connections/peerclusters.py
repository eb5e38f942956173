"""Reach the other members of a ClusterSet through the kubeconfig's contexts."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import click

from antctl.api.lookup import fetch
from antctl.api.session import Session
from antctl.connections import destination
from antctl.connections.ends import Finder
from antctl.errors import CommandError
from apis.announcements import pod_addresses

if TYPE_CHECKING:
    from apis.multicluster.stretched import PeerCluster

_GROUP = "/apis/multicluster.crd.antrea.io"


def option() -> click.Option:
    text = "the kubeconfig contexts of other members; default: contexts named like their cluster IDs"
    return click.Option(["--peer-contexts"], default="", metavar="CLUSTER=CONTEXT,...", help=text)


def _items(session: Session, path: str) -> list[dict[str, Any]]:
    return fetch(session, f"{_GROUP}/{path}", f"cannot list {path.partition('/')[2]}").get("items") or []


def member_id(session: Session) -> str:
    """Return a cluster's ID in the ClusterSet that it has joined. Raises CommandError."""
    specs = [each["spec"] for each in _items(session, "v1alpha2/clustersets")]
    if not specs:
        raise CommandError("the cluster has not joined a ClusterSet")
    # A cluster that also leads has a second ClusterSet, which needs no token.
    joined = max(specs, key=lambda spec: any(each.get("secret") for each in spec.get("leaders") or ()))
    return str(joined.get("clusterID", ""))


def connected(session: Session) -> list[PeerCluster]:
    """Return the clusters with which a member exchanges traffic. Raises CommandError."""
    import msgspec

    from apis.multicluster.stretched import ClusterInfoImport

    imports = msgspec.convert(_items(session, "v1alpha1/clusterinfoimports"), list[ClusterInfoImport])
    return [peer for each in imports if (peer := each.peer())]


def read_pod(session: Session, pod: Mapping[str, str]) -> dict[str, Any]:
    path = f"/api/v1/namespaces/{quote(pod['namespace'], safe='')}/pods/{quote(pod['name'], safe='')}"
    return fetch(session, path, f"cannot read Pod {pod['namespace']}/{pod['name']}")


def ipv4_of(pod: Mapping[str, Any]) -> str:
    for ip in pod_addresses(pod):
        if ":" not in ip:
            return ip
    raise CommandError(f"Pod {pod['metadata']['name']} has no IPv4 address, which other clusters need")


class Members:
    """Opens a session for each other member. Methods raise CommandError."""

    def __init__(self, local: Session, flags: Mapping[str, str]) -> None:
        self.local = local
        self._sessions: dict[str, Session] = {}
        self._contexts: dict[str, str] = {}
        for pair in filter(None, flags.get("peer-contexts", "").split(",")):
            cluster, _, context = pair.partition("=")
            if not (cluster and context):
                raise CommandError(f"--peer-contexts: {pair!r} is not CLUSTER=CONTEXT")
            self._contexts[cluster] = context

    def session(self, cluster: str) -> Session:
        if self.local.mode.in_pod:
            raise CommandError(f"cannot query cluster {cluster} from Antrea's Pod: run antctl outside of it")
        if cluster not in self._sessions:
            context = self._contexts.get(cluster, cluster)
            session = dataclasses.replace(self.local, context=context, server="", _endpoint=None)
            try:
                if (found := member_id(session)) != cluster:
                    raise CommandError(f"the context {context} belongs to cluster {found}")
            except CommandError as error:
                raise CommandError(
                    f"cannot query cluster {cluster}: {str(error).rstrip('.')}; "
                    f"name its context with --peer-contexts {cluster}=CONTEXT"
                ) from error
            self._sessions[cluster] = session
        return self._sessions[cluster]

    def resolve(self, text: str, namespace: str) -> str:
        """Replace ``POD@CLUSTER`` in a destination argument with that Pod's address."""
        if "@" not in text:
            return text
        given = destination.parse(text)
        name, _, cluster = given.name.partition("@")
        session = self.session(cluster)
        end = Finder(session, namespace).find(name, given.port, given.protocol)
        if end.service or "pod" not in end.review:
            raise CommandError(f"{given.name} is not a Pod; name an imported Service as antrea-mc-NAME")
        address = ipv4_of(read_pod(session, end.review["pod"]))
        if not any(peer.id == cluster and peer.has(address) for peer in connected(self.local)):
            raise CommandError(f"{given.name} ({address}) is not routed from here: see `antctl mc status`")
        if end.port is None:
            return f"{address}/icmp" if given.protocol == "ICMP" else address
        return f"{address}:{end.port}/{given.protocol}"
