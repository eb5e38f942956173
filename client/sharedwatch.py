"""Feed several informers from one watch."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import msgspec

from client.reflector import Handler, Reflector
from client.rest import RestClient
from client.watch import WatchFrame


class FanOutHandler:
    """Forwards one watch's events to several handlers."""

    def __init__(self, handlers: Sequence[Handler]) -> None:
        self.handlers = handlers

    async def list_started(self) -> None:
        for handler in self.handlers:
            await handler.list_started()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for handler in self.handlers:
            await handler.list_page(items)

    async def list_finished(self) -> None:
        for handler in self.handlers:
            await handler.list_finished()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for handler in self.handlers:
            await handler.events(events)


class SharedWatch:
    """A watch that opens when the first informer is added.

    Each informer decodes the fields that it needs, so an object that one rejects still reaches the others.
    Raw objects are not kept: adding an informer to an open watch costs another list.
    """

    def __init__(self, client: RestClient, path: str, field_selector: str = "") -> None:
        self._informers: list[Handler] = []
        self._added = asyncio.Event()
        self._fan_out = FanOutHandler(())
        self._reflector = Reflector(client, path, self._fan_out, field_selector=field_selector)

    def add(self, informer: Handler) -> None:
        self._informers.append(informer)
        self._added.set()

    def remove(self, informer: Handler) -> None:
        self._informers.remove(informer)
        self._fan_out.handlers = [each for each in self._fan_out.handlers if each is not informer]

    async def run(self) -> None:
        """Feed the informers until cancelled."""
        if not self._informers:
            await self._added.wait()
        while True:
            self._added.clear()
            self._fan_out.handlers = list(self._informers)  # a new informer must not receive half a list
            async with asyncio.TaskGroup() as tasks:
                watch = tasks.create_task(self._reflector.run())
                await self._added.wait()
                watch.cancel()
