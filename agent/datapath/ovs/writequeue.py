"""Run OVSDB transactions one at a time and in order, and merge those that are independent of each other.

ovs-vswitchd reconfigures all its ports after each transaction, so one for many ports costs little more than
one for a single port. No transaction waits for others to join it.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

Outcome = Sequence[Any] | Exception
"""The results of a transaction's commands, or the reason why it failed."""


@dataclass(slots=True)
class _Write:
    commands: Sequence[Any]
    timeout: float
    key: str | None
    outcome: asyncio.Future[Outcome]


class WriteQueue:
    """``commit(commands, timeout, done)`` starts a transaction, and later calls ``done`` in the loop."""

    def __init__(self, commit: Callable[[Sequence[Any], float, Callable[[Outcome], None]], None]) -> None:
        self._commit = commit
        self._waiting: deque[_Write] = deque()
        self._busy = False

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, commands: Sequence[Any], timeout: float, key: str | None) -> asyncio.Future[Outcome]:
        """Queue a transaction. It runs even if the returned future is cancelled.

        Consecutive transactions with different keys may be merged; a command that they share then runs once.
        If the merged transaction fails, each is repeated alone, before any later one.
        """
        write = _Write(commands, timeout, key, asyncio.get_running_loop().create_future())
        self._waiting.append(write)
        self._start_next()
        return write.outcome

    def _start_next(self) -> None:
        if self._busy or not self._waiting:
            return
        self._busy = True
        first = self._waiting.popleft()
        batch = {first.key: first}
        while first.key and self._waiting and (key := self._waiting[0].key) and key not in batch:
            batch[key] = self._waiting.popleft()
        writes, commands = list(batch.values()), first.commands
        if len(writes) > 1:
            commands = list(dict.fromkeys(command for write in writes for command in write.commands))
        self._commit(commands, first.timeout, partial(self._finish, writes))

    def _finish(self, writes: list[_Write], outcome: Outcome) -> None:
        self._busy = False
        if isinstance(outcome, Exception) and len(writes) > 1:
            for write in reversed(writes):
                write.key = None
                self._waiting.appendleft(write)
        else:
            for write in writes:
                if not write.outcome.done():
                    write.outcome.set_result(outcome)
        self._start_next()
