"""Run a client's write asynchronously: large objects use a thread, and admission webhooks are awaited.

As in kube-apiserver, if the object changed in the meantime the write is retried, webhooks included.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import ParamSpec, Protocol, TypeVar

from apiserver import errors
from apiserver.documents.operation import Result, Reviewer
from apiserver.documents.refusals import info_for
from apiserver.documents.writes import Deletion, Write, WriteConflict
from apiserver.resources import Object

LARGE = 64 * 1024
"""Objects of at least this many bytes are processed in a thread."""

_ATTEMPTS = 16
_P = ParamSpec("_P")
_T = TypeVar("_T")


class Forms(Protocol):
    """Converts between the served and the storage version, possibly through a webhook."""

    async def shown(self, document: Object) -> Object: ...

    async def kept(self, document: Object) -> Object: ...


async def off_loop(size: int, work: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
    """Call a pure function directly, or in a thread if the object is large."""
    if size < LARGE:
        return work(*args, **kwargs)
    return await asyncio.to_thread(work, *args, **kwargs)


async def run_write(write: Write, reviewer: Reviewer | None, size: int, forms: Forms | None = None) -> Result:
    """Run the write, retrying on conflict. ``size`` is the request size in bytes. Raises StatusError."""
    for _ in range(_ATTEMPTS):
        write.begin()
        try:
            return await _attempt(write, reviewer, max(size, write.size), forms)
        except WriteConflict:
            write.operation.warnings.clear()
    raise errors.modified_conflict(info_for(write.kind), write.operation.name)


async def _attempt(write: Write, reviewer: Reviewer | None, size: int, forms: Forms | None) -> Result:
    kind, operation = write.kind, write.operation
    if forms is not None and operation.old is not None:
        operation.old = await forms.shown(operation.old)
    await off_loop(size, write.change)
    write.admit()
    reviewed = reviewer is not None and reviewer.concerned(kind, operation)
    if reviewer is not None and reviewed and await reviewer.mutate(kind, operation):
        await off_loop(size, write.remake)
        write.admit()
    if size < LARGE and kind.checks_slowly and operation.new is not None:
        await asyncio.to_thread(write.check)
    else:
        await off_loop(size, write.check)
    if reviewer is not None and reviewed:
        await reviewer.validate(kind, operation)
        write.admit()  # the objects that admission reads may have changed
    if forms is not None and operation.new is not None and not isinstance(write, Deletion):
        write.kept = await forms.kept(operation.new)
    return write.commit()
