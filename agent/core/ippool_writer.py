"""Batch a Node's changes to an IPPool into one write, and retry when another Node wrote first."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from dataclasses import dataclass

from agent.core.cni.locks import KeyedLocks
from apis.antrea.ippools import Allocations, PoolError, Spec
from apiserver.caching.ttlcache import TTLCache
from client.errors import ApiError, ConnectionFailed
from client.ippools import list_pools, read_pool, write_allocations
from client.rest import RestClient
from runtime.pace import paced

TIMEOUT = 45.0  # seconds; shorter than the CNI plugin's
MAX_BACKOFF = 2.0  # seconds


class PoolNotFound(PoolError):
    """The IPPool does not exist."""


@dataclass(eq=False, slots=True)
class _Change:
    edit: Callable[[Allocations], None]
    done: bool = False
    error: PoolError | None = None


class PoolWriter:
    """Has no task of its own: the caller that holds a pool's lock writes for all that wait."""

    def __init__(self, client: RestClient, node: str = "") -> None:
        self._client, self._node = client, node
        self._locks = KeyedLocks()
        self._pending: dict[_Change, str] = {}  # with the pool's name
        self._disjoint: TTLCache[str, Spec] = TTLCache(1024, 3600.0)  # pools without an overlap, by UID

    async def change(self, pool: str, edit: Callable[[Allocations], None]) -> None:
        """Apply ``edit`` to the current status and store the result. Raises PoolError.

        ``edit`` runs once per attempt, so it must be idempotent. It may raise PoolError before it edits.
        """
        change, backoff, problem = _Change(edit), 0.01, "the Kubernetes API does not respond"
        self._pending[change] = pool
        try:
            async with asyncio.timeout(TIMEOUT), self._locks.hold(pool):
                while not change.done:
                    started = time.monotonic()
                    try:
                        await self._write_pending(pool)
                    except (ApiError, ConnectionFailed) as error:
                        _raise_if_permanent(pool, error)
                        problem = str(error)
                        # A pause that is shorter than an attempt would not separate competing Nodes.
                        backoff = min(MAX_BACKOFF, 2 * max(backoff, time.monotonic() - started))
                        await asyncio.sleep(random.uniform(0, backoff))
        except TimeoutError:
            raise PoolError(f"IP Pool {pool} update failed for {TIMEOUT:g} s: {problem}") from None
        finally:
            del self._pending[change]
        if change.error is not None:
            raise change.error

    async def _read(self, name: str) -> Allocations:
        """Read a pool and exclude its overlaps, which admission misses if two pools are written at once.

        One list after each change of the spec is enough. The pool that was written later always sees the
        other, so it never allocates a shared address.
        """
        pool = await read_pool(self._client, name)
        allocations = Allocations(pool, self._node)
        if self._disjoint.get(pool.metadata.uid) != pool.spec:
            await asyncio.to_thread(allocations.exclude_overlaps, await list_pools(self._client))
            if not allocations.overlaps:
                self._disjoint.put(pool.metadata.uid, pool.spec)
        return allocations

    async def _write_pending(self, pool: str) -> None:
        allocations = await self._read(pool)
        batch = [change for change, name in self._pending.items() if name == pool and not change.done]
        async for change in paced(batch):
            change.error = None
            try:
                change.edit(allocations)
            except PoolError as error:
                change.error = error
        await write_allocations(self._client, allocations)
        for change in batch:
            change.done = True


def _raise_if_permanent(pool: str, error: Exception) -> None:
    if isinstance(error, ApiError):
        if error.status == 404:
            raise PoolNotFound(f"IPPool {pool} does not exist: create it, or name another pool")
        if error.status < 500 and error.status not in (409, 429):
            raise PoolError(f"IP Pool {pool} update failed: {error.message}")
