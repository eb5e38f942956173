"""A reflector handler that triggers a full resync on any change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

import msgspec

from client.watch import WatchFrame


class Wake:
    """Calls a function or sets an event after each list and each change. It caches no objects."""

    def __init__(self, event: asyncio.Event | Callable[[], None]) -> None:
        self._notify = event if callable(event) else event.set

    async def list_started(self) -> None:
        pass

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        pass

    async def list_finished(self) -> None:
        self._notify()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        self._notify()
