"""Watch EndpointSlices and index them by Service.

AntreaProxy needs all of them. Without it, only the few Services with an external IP and externalTrafficPolicy
Local matter. To limit API load, the watch then selects just those, and restarts when more are needed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection

from agent.core.services.slices import SERVICE_LABEL, Slice, endpoints_of, read_slice
from apis.kubernetes.endpoints import entry_nodes
from client.informer import Index, Informer
from client.reflector import Reflector
from client.resources import ENDPOINT_SLICES
from client.rest import RestClient

MOST_NAMES = 100  # in a selector; beyond that, all EndpointSlices are watched


class EndpointSlices(Informer[Slice]):
    """A cache of EndpointSlices, which ``run`` keeps up to date."""

    def __init__(self, client: RestClient, *, everything: bool) -> None:
        """Create the cache. ``everything`` watches all Services, not only those passed to ``follow``."""
        super().__init__("EndpointSlice", read_slice)
        self._client = client
        self._everything = everything
        self._wanted: frozenset[str] = frozenset()
        self._asked: frozenset[str] = frozenset()  # Services that the watch selects
        self._listed: frozenset[str] = frozenset()  # Services whose slices are synced
        self._wake = asyncio.Event()
        self._service_listeners: list[Callable[[str], None]] = []
        self._by_service = Index(self, lambda each: each.service, self._notify_service)

    def of(self, service: str) -> Collection[Slice]:
        """The slices of a Service (namespace/name), in no order."""
        return self._by_service[service]

    def on_service(self, listener: Callable[[str], None]) -> None:
        """Call ``listener`` with a Service's namespace/name when its slices are synced or change."""
        self._service_listeners.append(listener)

    def follow(self, services: Collection[str]) -> None:
        """Set the Services to watch, as namespace/name."""
        if self._wanted != services:
            self._wanted = frozenset(services)
            self._wake.set()

    def watches(self, service: str) -> bool:
        """Return whether the slices of a Service are watched, or will be once the watch has synced."""
        return self._everything or service in self._wanted

    def nodes(
        self, service: str, version: int, among: Collection[str] | None = None
    ) -> frozenset[str] | None:
        """Return a Service's ``entry_nodes`` in one IP family, or None if not synced yet."""
        if not (self.synced if self._everything else service in self._listed):
            return None
        return entry_nodes(endpoints_of(self.of(service), version), among)

    def _notify_service(self, service: str) -> None:
        for listener in self._service_listeners:
            listener(service)

    async def list_finished(self) -> None:
        await super().list_finished()
        asked = self._wanted if self._everything else self._asked
        found, self._listed = asked - self._listed, asked
        for service in found:
            self._notify_service(service)

    async def run(self) -> None:
        """Watch until cancelled."""
        if self._everything:
            await Reflector(self._client, ENDPOINT_SLICES.path(), self, label_selector=SERVICE_LABEL).run()
        while True:
            if not self._wanted:
                await self._next_change()
                continue
            self._asked = self._wanted
            reflector = Reflector(
                self._client, ENDPOINT_SLICES.path(), self, label_selector=selector(self._asked)
            )
            tasks = [
                asyncio.create_task(reflector.run(), name="endpoints of external IPs"),
                asyncio.create_task(self._until_others_are_wanted()),
            ]
            try:
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    task.result()
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)

    async def _until_others_are_wanted(self) -> None:
        while self._wanted and self._wanted <= self._asked:
            await self._next_change()

    async def _next_change(self) -> None:
        self._wake.clear()
        await self._wake.wait()


def selector(services: Collection[str]) -> str:
    names = sorted({service.partition("/")[2] for service in services})
    return f"{SERVICE_LABEL} in ({','.join(names)})" if len(names) <= MOST_NAMES else SERVICE_LABEL
