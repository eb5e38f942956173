"""Write the NodePortLocal annotation of local Pods.

The agent owns the annotation. It reverts other changes with backoff, so that a conflict does not overload the
API server. Patches touch nothing else and need no resourceVersion.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Protocol, TypeVar

from agent.features.nodeportlocal import annotation
from agent.features.nodeportlocal.annotation import Entry
from agent.features.nodeportlocal.objects import Pod
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

SOONEST = 0.05  # minimum seconds between retries
Entries = tuple[Entry, ...]
T = TypeVar("T", covariant=True)


class WatchedTable(Protocol[T]):
    """A watch cache of Kubernetes objects. Implemented by ``Informer`` and ``Part``."""

    @property
    def objects(self) -> Mapping[str, T]: ...

    @property
    def synced(self) -> bool: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class _WriteBackoff:
    """The annotation last written to a Pod, and the backoff for writing it again."""

    def __init__(self) -> None:
        self._said: Entries | None = None
        self._due = 0.0
        self._backoff = Backoff(initial=0.5, maximum=60.0, reset_after=60.0)

    def wait(self, wanted: Entries, now: float) -> float:
        """Return the seconds to wait before writing these entries; 0 if they are new."""
        return max(0.0, self._due - now) if self._said == wanted else 0.0

    def take(self, wanted: Entries, now: float) -> None:
        if self._said != wanted:
            self._backoff.reset()
        self._said = wanted
        self._due = now + self._backoff.next()


class Announcer:
    """Patches Pod annotations one at a time, with retries. Start it with ``run``."""

    def __init__(self, client: RestClient, pods: WatchedTable[Pod]) -> None:
        self.complete = asyncio.Event()  # set once all annotations have been correct
        self._client = client
        self._pods = pods
        self._wanted: Mapping[str, Entries] | None = None
        self._turns: dict[str, _WriteBackoff] = {}  # by uid
        self._complaint = ""  # the last failure: the same one is not repeated
        self._loop = ReconcileLoop("nodeportlocal-annotations", self._write_all)
        pods.on_change(self._loop.trigger)

    def want(self, wanted: Mapping[str, Entries]) -> None:
        """Set the desired, sorted entries by Pod UID (names can be reused). Other Pods get no annotation."""
        self._wanted = wanted
        self._loop.trigger()

    async def run(self) -> None:
        """Reconcile the annotations until cancelled."""
        await self._loop.run()

    async def _write_all(self) -> float | None:
        """Patch outdated annotations. Return the seconds until the next retry, if one is needed."""
        if self._wanted is None or not self._pods.synced:
            return None
        clock = asyncio.get_running_loop().time
        turns: dict[str, _WriteBackoff] = {}
        waits = []
        for pod in list(self._pods.objects.values()):
            turn = turns[pod.uid] = self._turns.get(pod.uid) or _WriteBackoff()
            wanted = self._wanted.get(pod.uid, ())
            if pod.annotation == (wanted or None):
                continue
            if not turn.wait(wanted, clock()):
                turn.take(wanted, clock())
                await self._write(pod, wanted)
            waits.append(turn.wait(wanted, clock()))
        self._turns = turns
        if not waits:
            self.complete.set()
        return max(SOONEST, min(waits)) if waits else None

    async def _write(self, pod: Pod, wanted: Entries) -> None:
        value = annotation.write(wanted) if wanted else None  # None removes the key
        # The UID prevents patching a newer Pod with the same name.
        metadata = {"uid": pod.uid, "annotations": {annotation.KEY: value}}
        try:
            await self._client.patch(PODS.path(pod.name, pod.namespace, "status"), {"metadata": metadata})
        except (ApiError, ConnectionFailed) as error:
            level = log.V(2) if str(error) == self._complaint else logging.WARNING
            if getattr(error, "status", 0) != 404:
                logger.log(level, "Failed to annotate Pod %s for NodePortLocal: %s", pod.key, error)
            self._complaint = str(error)
