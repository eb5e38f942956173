"""Keeps Suricata running with the tenants that are wanted, from the first one on.

Whatever goes wrong ends the process, and another one begins. Meanwhile nobody carries packets from one link
to the other, so nothing passes.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from agent.layer7.settings import EventLog
from agent.layer7.signatures import NOTHING
from agent.layer7.suricata import Refusal, Suricata, SuricataError, find, running
from agent.ovs.database import DatabaseError
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

LOOK = 1.0  # seconds between two questions whether it is alive
LOOK_AT_LINKS = 3.0
# Suricata lets a connection pass whose tenant is gone. So a tenant first drops everything, for these seconds,
# while the flows that lead to it are removed.
LINGER = 60.0


class Engine:
    def __init__(
        self,
        directory: Path,
        events: EventLog,
        prepare: Callable[[], Awaitable[None]],
        intact: Callable[[], Awaitable[bool]],
        on_change: Callable[[], None],
    ) -> None:
        """``prepare`` makes the links, ``intact`` looks at them. ``on_change`` is called when ``trouble``
        may say something else."""
        self._directory = directory
        self._events = events
        self._prepare = prepare
        self._intact = intact
        self._on_change = on_change
        self._wanted: dict[int, str] = {}
        self._loaded: dict[int, str] = {}
        self._doubted: set[int] = set()  # refused once, which may have been the fault of that process
        self._refused: dict[int, str] = {}
        self._failure: str | None = None
        self._wake = asyncio.Event()

    def want(self, vlan: int, signatures: str) -> None:
        if self._wanted.get(vlan) != signatures:
            self.drop(vlan)
            self._wanted[vlan] = signatures

    def drop(self, vlan: int) -> None:
        self._wanted.pop(vlan, None)
        self._doubted.discard(vlan)
        self._refused.pop(vlan, None)
        self._wake.set()

    def trouble(self, vlan: int) -> str | None:
        """Nothing if what is wanted is in force, None while it is on its way, else why it is not."""
        if self._loaded.get(vlan) == self._wanted[vlan]:
            return ""
        return self._refused.get(vlan, self._failure)

    async def run(self) -> None:
        """Never returns; cancel it."""
        backoff = Backoff(initial=0.2, maximum=10.0, reset_after=60)
        while True:
            while not self._wanted:
                self._wake.clear()
                await self._wake.wait()
            try:
                executable = await find()
                await self._prepare()
                first = {vlan: text for vlan, text in self._wanted.items() if vlan not in self._doubted}
                async with running(executable, self._directory, self._events.directory, first) as suricata:
                    self._loaded, self._failure = suricata.tenants, None
                    self._on_change()
                    await self._keep(suricata)
            except SuricataError as error:
                self._fail(str(error))
            except (OSError, DatabaseError) as error:
                self._fail(f"Suricata cannot be run: {str(error).rstrip('.') or type(error).__name__}")
            finally:
                self._loaded = {}
            await asyncio.sleep(backoff.next())

    def _fail(self, reason: str) -> None:
        if reason != self._failure:
            logger.error("Layer 7 rules let nothing through: %s", reason)
            self._failure = reason
            self._on_change()

    async def _keep(self, suricata: Suricata) -> None:
        closed: dict[int, float] = {}  # since when
        looked = time.monotonic()
        while True:
            self._wake.clear()
            await self._load(suricata)
            for vlan in suricata.tenants.keys() - self._wanted.keys():
                if self._wake.is_set():  # what is wanted goes first
                    break
                if suricata.tenants[vlan] != NOTHING:
                    await suricata.load(vlan, NOTHING)
                    closed[vlan] = time.monotonic()
                elif time.monotonic() - closed[vlan] > LINGER:
                    await suricata.unload(vlan)
            await suricata.command("uptime")
            if time.monotonic() - looked > LOOK_AT_LINKS:
                looked = time.monotonic()
                if not await self._intact():
                    raise SuricataError("Suricata's links were removed or set down, and are made again")
            await asyncio.to_thread(self._events.trim)
            with suppress(TimeoutError):
                async with asyncio.timeout(LOOK):
                    await self._wake.wait()

    async def _load(self, suricata: Suricata) -> None:
        missing = [(vlan, text) for vlan, text in self._wanted.items() if self.trouble(vlan) is None]
        for vlan, signatures in missing:
            try:
                await suricata.load(vlan, signatures)
            except Refusal as error:  # what it has of the tenant is unknown; the next one starts without
                if self._wanted.get(vlan) == signatures:
                    if vlan in self._doubted:
                        self._refused[vlan] = str(error)
                    self._doubted.add(vlan)
                raise SuricataError("Suricata is started again without a rule that it refuses") from error
            self._doubted.discard(vlan)
        if missing:
            self._on_change()
