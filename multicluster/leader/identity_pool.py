"""Allocate the IDs of label identities, so that no member can confuse an ID with its previous use.

The ResourceImports store the IDs in use. A ConfigMap stores a bound on all IDs that were ever allocated.
After a restart, the unused IDs up to that bound count as just released.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from itertools import pairwise

from apis.multicluster.identities import MAX_ID
from client.errors import ApiError
from client.resources import CONFIG_MAPS
from client.rest import RestClient
from multicluster.store import Document, decode
from runtime import log
from runtime.workqueue import Retry

logger = log.get(__name__)

CONFIG_MAP, KEY = "antrea-mc-label-identities", "highestReservedID"
BLOCK = 256  # IDs reserved with one write
REUSE_SECONDS = 3600.0  # for which all members must be connected before a released ID is reused


class IdentityPool:
    def __init__(self, kube: RestClient, namespace: str, clock: Callable[[], float] = time.monotonic) -> None:
        self._kube = kube
        self._namespace = namespace
        self._clock = clock
        self._ids: dict[str, int] = {}  # by ResourceImport name
        self._in_use: set[int] = set()
        self._released: deque[tuple[float, range]] = deque()
        self._reserved = range(1, 1)  # never used before
        self._connected_since = math.inf
        self._lock = asyncio.Lock()

    def set_all_connected(self, connected: bool) -> None:
        self._connected_since = min(self._connected_since, self._clock()) if connected else math.inf

    def adopt(self, name: str, number: int) -> None:
        """Record a stored ID, unless it is invalid or belongs to another identity."""
        if 0 < number <= MAX_ID and number not in self._in_use:
            self.release(name)
            self._ids[name] = number
            self._in_use.add(number)

    def release(self, name: str) -> None:
        if number := self._ids.pop(name, 0):
            self._in_use.remove(number)
            self._released.append((self._clock(), range(number, number + 1)))

    async def allocate(self, name: str) -> int:
        """Return the identity's ID, allocating one if it has none. Raises API errors and Retry."""
        async with self._lock:
            while name not in self._ids:
                self.adopt(name, self._take_released() or await self._take_new())
            return self._ids[name]

    def _take_released(self) -> int:
        if not self._released:
            return 0
        since, ids = self._released[0]
        if self._clock() - max(since, self._connected_since) < REUSE_SECONDS:
            return 0
        self._released.popleft()
        if len(ids) > 1:
            self._released.appendleft((since, ids[1:]))
        return ids[0]

    async def _take_new(self) -> int:
        if not self._reserved:
            await self._reserve()
        number, self._reserved = self._reserved[0], self._reserved[1:]
        return number

    async def _reserve(self) -> None:
        stored = await self._read()
        text = (stored.get("data") or {}).get(KEY, "")
        bound = min(int(text), MAX_ID) if text.isdecimal() and len(text) < 10 else 0
        known = self._reserved.stop - 1  # each ID up to this one is in use or released
        highest = max(known, bound, *self._in_use, *(ids[-1] for _, ids in self._released))
        if highest > known:
            self._release_unused(highest)
        block = range(highest + 1, min(highest + BLOCK, MAX_ID) + 1)
        if not block:
            logger.error("All %d IDs are taken; new label identities wait for released ones", MAX_ID)
            raise Retry(cause=f"all {MAX_ID} IDs are taken")
        body = stored | {"data": {KEY: str(block[-1])}}
        if "resourceVersion" in stored["metadata"]:
            await self._kube.request("PUT", CONFIG_MAPS.path(CONFIG_MAP, self._namespace), body=body)
        else:
            await self._kube.create(CONFIG_MAPS.path(namespace=self._namespace), body)
        self._reserved = block

    def _release_unused(self, highest: int) -> None:
        """Treat all unused IDs up to ``highest`` as just released: another process may have used them."""
        gaps = (range(low + 1, high) for low, high in pairwise([0, *sorted(self._in_use), highest + 1]))
        self._released = deque((self._clock(), gap) for gap in gaps if gap)
        self._reserved = range(highest + 1, highest + 1)

    async def _read(self) -> Document:
        try:
            return decode(await self._kube.get(CONFIG_MAPS.path(CONFIG_MAP, self._namespace)))
        except ApiError as error:
            if error.status != 404:
                raise
        metadata = {"name": CONFIG_MAP, "labels": {"app": "antrea"}}
        return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
