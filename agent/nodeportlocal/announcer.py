"""Writes into pods at which ports of the node they are reachable.

The annotation is this agent's. Whoever changes it is contradicted, later each time, so that two who disagree
do not keep the API server busy. Nothing else of a pod is touched, and no write depends on its version.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Protocol, TypeVar

from agent.nodeportlocal import annotation
from agent.nodeportlocal.annotation import Entry
from agent.nodeportlocal.objects import Pod
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

SOONEST = 0.05  # seconds between two looks at all pods
Entries = tuple[Entry, ...]
T = TypeVar("T", covariant=True)


class Followed(Protocol[T]):
    """A ``Table``, or a part of one."""

    @property
    def objects(self) -> Mapping[str, T]: ...

    @property
    def synced(self) -> bool: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class _Turn:
    """What was last said of a pod, and when it may be said again."""

    def __init__(self) -> None:
        self._said: Entries | None = None
        self._due = 0.0
        self._backoff = Backoff(initial=0.5, maximum=60.0, reset_after=60.0)

    def wait(self, wanted: Entries, now: float) -> float:
        """Seconds; what is new need not wait."""
        return max(0.0, self._due - now) if self._said == wanted else 0.0

    def take(self, wanted: Entries, now: float) -> None:
        if self._said != wanted:
            self._backoff.reset()
        self._said = wanted
        self._due = now + self._backoff.next()


class Announcer:
    """One write at a time, again and again until it is there. ``run`` it."""

    def __init__(self, client: RestClient, pods: Followed[Pod]) -> None:
        self.complete = asyncio.Event()  # all pods have once said what they are to say
        self._client = client
        self._pods = pods
        self._wanted: Mapping[str, Entries] | None = None
        self._turns: dict[str, _Turn] = {}  # by uid
        self._complaint = ""  # the last failure: the same one is not repeated
        self._wake = asyncio.Event()
        pods.on_change(self._wake.set)

    def want(self, wanted: Mapping[str, Entries]) -> None:
        """Sorted, by the pod's uid: the next one of its name has other ports. The others are to have no
        annotation."""
        self._wanted = wanted
        self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it."""
        while True:
            self._wake.clear()
            patience = await self._write_all()
            with suppress(TimeoutError):
                async with asyncio.timeout(patience):
                    await self._wake.wait()

    async def _write_all(self) -> float | None:
        """Seconds until the first of those that have to wait; None: there is none."""
        if self._wanted is None or not self._pods.synced:
            return None
        clock = asyncio.get_running_loop().time
        turns: dict[str, _Turn] = {}
        waits = []
        for pod in list(self._pods.objects.values()):
            turn = turns[pod.uid] = self._turns.get(pod.uid) or _Turn()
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
        # With its uid the write never meets another pod that has got the name meanwhile.
        metadata = {"uid": pod.uid, "annotations": {annotation.KEY: value}}
        try:
            await self._client.patch(PODS.path(pod.name, pod.namespace, "status"), {"metadata": metadata})
        except (ApiError, ConnectionFailed) as error:
            level = log.V(2) if str(error) == self._complaint else logging.WARNING
            if getattr(error, "status", 0) != 404:
                logger.log(level, "Pod %s cannot be told where it is reachable: %s", pod.key, error)
            self._complaint = str(error)
