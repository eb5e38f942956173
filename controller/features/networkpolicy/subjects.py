"""Publish which Pods policies apply to, for agents that cannot reach a controller (apis.policy_subjects)."""

from __future__ import annotations

import asyncio
import time
from itertools import chain

from apis import policy_subjects
from client.errors import ApiError, ConnectionFailed
from client.resources import CONFIG_MAPS
from client.rest import RestClient
from computation.graph import Graph
from runtime.backoff import Backoff
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

MIN_INTERVAL = 0.5  # seconds between two updates
MAX_LOAD = 0.05  # the share of time that collecting the subjects of a large cluster may take
SLICE = 0.0002  # seconds; a policy change needs several loop iterations, and waits for a slice in each
RESYNC = 60.0  # seconds after which a deleted or edited ConfigMap is restored


class SubjectPublisher:
    """Maintains the ConfigMap with selectors for all Pods that policies apply to.

    Only the leader calls ``run``. ``synced`` is set once the graph holds all policies.
    """

    def __init__(
        self,
        client: RestClient,
        namespace: str,
        graph: Graph,
        synced: asyncio.Event,
        with_peers: bool = False,
    ) -> None:
        self._with_peers = with_peers
        self._client = client
        self._namespace = namespace
        self._graph = graph
        self._synced = synced
        # Both are keyed by the argument of Graph.subjects.
        self._subjects: dict[str | None, frozenset[policy_subjects.Subject]] = {}
        self._changed: set[str | None] = set()
        self._write_at = 0.0
        self._loop = ReconcileLoop(
            "policy-subjects",
            self._reconcile,
            expected=(ApiError, ConnectionFailed),
            backoff=Backoff(0.5, 60),
        )

    async def run(self) -> None:
        await self._synced.wait()
        self._changed = {None, *self._graph.namespaces_with_policies()}
        self._graph.on_subjects = self._mark_changed
        try:
            await self._loop.run()
        finally:
            self._graph.on_subjects = lambda namespace: None

    def _mark_changed(self, namespace: str | None) -> None:
        self._changed.add(namespace)
        self._loop.trigger_now()

    async def _reconcile(self) -> float:
        started = time.process_time()
        async for namespace in paced(list(self._changed), SLICE):
            self._changed.discard(namespace)
            peers = self._graph.peer_subjects(namespace) if self._with_peers else ()
            found = chain(self._graph.subjects(namespace), peers)
            subjects = frozenset([each async for each in paced(found, SLICE)])
            if subjects != self._subjects.pop(namespace, frozenset()):
                self._write_at = 0.0
            if subjects:
                self._subjects[namespace] = subjects
        value = await asyncio.to_thread(self._encode) if time.monotonic() >= self._write_at else None
        self._loop.cooldown = max(MIN_INTERVAL, (time.process_time() - started) / MAX_LOAD)
        if value is not None:
            await self._write(value)
            self._write_at = time.monotonic() + RESYNC
        return self._write_at - time.monotonic()

    def _encode(self) -> str:
        return policy_subjects.encode([each for subjects in self._subjects.values() for each in subjects])

    async def _write(self, value: str) -> None:
        name, data = policy_subjects.NAME, {"binaryData": {policy_subjects.KEY: value}}
        try:
            await self._client.patch(CONFIG_MAPS.path(name, self._namespace), data)
        except ApiError as error:
            if error.status != 404:
                raise
            metadata = {"name": name, "labels": {"app": "antrea"}}
            created = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, **data}
            await self._client.create(CONFIG_MAPS.path(namespace=self._namespace), created)
