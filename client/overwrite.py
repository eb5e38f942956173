"""Write an object whose fields, apart from its metadata, all belong to one process."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from client.errors import ApiError, ConnectionFailed
from client.resources import Resource
from client.rest import RestClient
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop


async def overwrite(client: RestClient, resource: Resource, document: dict[str, Any]) -> None:
    """Create or update a cluster-scoped object without reading it first. Raises ApiError, ConnectionFailed.

    A merge patch keeps the fields that ``document`` omits, such as a count that has dropped to zero. If the
    response has such fields, a second patch removes them.
    """
    path = resource.path(document["metadata"]["name"])
    try:
        stored = msgspec.json.decode(await client.patch(path, document))
    except ApiError as error:
        if error.status != 404:
            raise
        await client.create(resource.path(), document)
        return
    if removals := _removals(stored | {"metadata": {}}, document):
        await client.patch(path, removals)


def _removals(stored: dict[str, Any], desired: dict[str, Any]) -> dict[str, Any]:
    patch: dict[str, Any] = {}
    for key, value in stored.items():
        if key not in desired:
            patch[key] = None
        elif isinstance(value, dict) and (nested := _removals(value, desired[key])):
            patch[key] = nested
    return patch


async def keep_updated(
    name: str,
    write: Callable[[], Awaitable[None]],
    fingerprint: Callable[[], str],
    *,
    poll: float,
    heartbeat: float,
    retry: float,
) -> None:
    """Call ``write`` when ``fingerprint`` changes, and every ``heartbeat`` seconds, until cancelled.

    ``name`` names the reconciler, which checks for changes every ``poll`` seconds. It repeats a failed write
    after ``retry`` seconds, or after ``heartbeat`` seconds if the CRD is not installed.
    """
    written: str | None = None
    written_at = 0.0

    async def reconcile() -> None:
        nonlocal written, written_at
        current = fingerprint()
        if current == written and loop_time() < written_at + heartbeat:
            return
        written, loop.cooldown = None, 0.0  # a write that fails may still be stored
        try:
            await write()
        except ApiError as error:
            if error.status == 404:
                loop.cooldown = heartbeat
            raise
        written, written_at = current, loop_time()

    backoff = Backoff(retry, retry, jitter=0)
    loop = ReconcileLoop(
        name,
        reconcile,
        expected=(ApiError, ConnectionFailed),
        backoff=backoff,
        resync=poll,
        severity=Severity.WARNING,
    )
    await loop.run()
