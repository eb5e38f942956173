"""A member's connection to the leader cluster: credentials, heartbeat and the ClusterSet's status."""

from __future__ import annotations

import asyncio
import base64
import ssl
from collections.abc import Callable
from dataclasses import dataclass

from apis.multicluster import names
from client.endpoint import Endpoint, tls_context
from client.errors import ApiError, ConnectionFailed
from client.resources import MEMBER_CLUSTER_ANNOUNCES, SECRETS
from client.rest import RestClient
from multicluster.conditions import cluster_status, condition, with_times
from multicluster.store import API_ERRORS, Document, Store, decode, delete_if_present, reconcile_loop
from runtime import log
from runtime.clock import stamp

logger = log.get(__name__)

ANNOUNCE_SECONDS = 10.0
RETRY_SECONDS = 1.0

Connect = Callable[[Endpoint], RestClient]


@dataclass(frozen=True, slots=True)
class Membership:
    """The spec of a member's ClusterSet."""

    cluster_set: str
    cluster_id: str
    leader_id: str
    leader_namespace: str
    server: str
    secret: str

    @classmethod
    def of(cls, cluster_set: Document) -> Membership:
        spec = cluster_set.get("spec") or {}
        leader = (spec.get("leaders") or [{}])[0]
        server = leader.get("server", "")
        return cls(
            cluster_set["metadata"]["name"],
            spec.get("clusterID", ""),
            leader.get("clusterID", ""),
            spec.get("namespace", ""),
            server if "://" in server or not server else f"https://{server}",
            leader.get("secret", ""),
        )

    @property
    def identity(self) -> tuple[str, ...]:
        """A change of these fields means leaving and joining; a change of the others only reconnects."""
        return self.cluster_set, self.cluster_id, self.leader_id, self.leader_namespace


class Connection:
    """Announces the member. Requests of ``client`` wait until the token Secret has been read."""

    def __init__(
        self, kube: RestClient, namespace: str, sets: Store, membership: Membership, connect: Connect
    ) -> None:
        self.membership = membership
        self.client = connect(Endpoint(membership.server, headers=self._authorize))
        self.connected = asyncio.Event()  # the last announce succeeded
        self.joined = asyncio.Event()  # any announce has succeeded
        self._kube = kube
        self._namespace = namespace
        self._sets = sets
        self._name = names.announce_name(membership.cluster_id)
        self._path = MEMBER_CLUSTER_ANNOUNCES.path(self._name, membership.leader_namespace)
        self._token = ""
        self._ca = b""
        self._has_credentials = asyncio.Event()
        self._problem: str | None = None
        self._reported: dict[str, Document] = {}  # false conditions of the components, by type
        self.loop = reconcile_loop("mc-announce", self._reconcile)

    def report(self, type_: str, reason: str, problem: str) -> None:
        """Show a problem as a false condition of the ClusterSet. An empty problem withdraws it."""
        before = self._reported.pop(type_, None)
        if problem:
            self._reported[type_] = condition(type_, False, reason, problem)
        if self._reported.get(type_) != before:
            self.loop.trigger_now()

    async def _authorize(self) -> dict[str, str]:
        await self._has_credentials.wait()
        return {"Authorization": f"Bearer {self._token}"}

    async def withdraw(self) -> None:
        """Delete the announce, upon which the leader deletes this member's exports."""
        if self._has_credentials.is_set():
            async with self.client:
                await delete_if_present(self.client, self._path)

    async def _reconcile(self) -> float:
        problem = ""
        try:
            async with asyncio.timeout(ANNOUNCE_SECONDS):
                await self._load_credentials()
                await self._announce()
        except API_ERRORS as error:
            problem = str(error)
        except TimeoutError:
            problem = f"{self.membership.server} did not respond within {ANNOUNCE_SECONDS:g} s"
        if problem:
            self.connected.clear()
        else:
            self.connected.set()
            self.joined.set()
        if problem and problem != self._problem:
            logger.warning("Disconnected from the leader; imported objects are kept: %s", problem)
        elif problem != self._problem:
            logger.info("Connected to the leader of ClusterSet %s", self.membership.cluster_set)
        self._problem = problem
        await self._write_status(problem)
        return RETRY_SECONDS if problem else ANNOUNCE_SECONDS

    async def _load_credentials(self) -> None:
        """Read the Secret before each announce, so that a replaced token needs no restart."""
        spec = self.membership
        if not (
            spec.cluster_id and spec.leader_namespace and spec.secret and spec.server.startswith("https://")
        ):
            raise ConnectionFailed(
                "the ClusterSet needs clusterID, namespace, and a leader with a secret and an https:// server"
            )
        data = decode(await self._kube.get(SECRETS.path(spec.secret, self._namespace))).get("data") or {}
        try:
            ca, token = base64.b64decode(data["ca.crt"]), base64.b64decode(data["token"]).decode().strip()
            if not (ca and token and token.isprintable()):
                raise ValueError
            if ca != self._ca:
                self.client.endpoint.tls = tls_context(ca)
        except (KeyError, ValueError, ssl.SSLError):
            raise ConnectionFailed(
                f"the Secret {self._namespace}/{spec.secret} needs a valid token and ca.crt: "
                "create it with antctl mc create membertoken"
            ) from None
        self._ca, self._token = ca, token
        self._has_credentials.set()

    async def _announce(self) -> None:
        spec = self.membership
        body = {
            "apiVersion": MEMBER_CLUSTER_ANNOUNCES.api_version,
            "kind": "MemberClusterAnnounce",
            "metadata": {"name": self._name, "annotations": {names.HEARTBEAT: stamp()}},
            "clusterID": spec.cluster_id,
            "clusterSetID": spec.cluster_set,
            "leaderClusterID": spec.leader_id,
        }
        try:
            if decode(await self.client.patch(self._path, body))["metadata"].get("deletionTimestamp"):
                raise ConnectionFailed("the leader is still removing this cluster's previous membership")
        except ApiError as error:
            if error.status != 404:
                raise
            await self.client.create(MEMBER_CLUSTER_ANNOUNCES.path(namespace=spec.leader_namespace), body)

    async def _write_status(self, problem: str) -> None:
        if (current := self._sets.document(self.membership.cluster_set)) is None:
            return
        old = current.get("status")
        ready = condition("Ready", not problem, problem and "Disconnected", problem)
        if self.joined.is_set():
            leads = condition("IsLeader", True, message="This leader cluster is the leader for local cluster")
        else:
            leads = condition("IsLeader", False)
        overall = condition("Ready", not problem, message=problem and "Disconnected from leader")
        conditions = {"Ready": overall} | self._reported
        if problem:
            conditions["Ready"] = overall
        status = {
            "totalClusters": 1,
            **({} if problem else {"readyClusters": 1}),
            "observedGeneration": current["metadata"].get("generation", 0),
            "conditions": with_times(old, conditions.values()),
            "clusterStatuses": [cluster_status(old, self.membership.leader_id, ready, leads)],
        }
        await self._sets.set_status(current, status)
