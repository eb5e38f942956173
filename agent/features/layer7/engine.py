"""Run Suricata with one tenant per layer 7 rule, starting it when the first rule appears.

Suricata runs in the antrea-suricata Pod, where the next agent adopts it, or else as the agent's child.
Any failure restarts the process, and inspected traffic is dropped meanwhile. A full disk is the exception,
because no new process could start.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, suppress
from pathlib import Path

from agent.core.suricata.process import (
    Refusal,
    Suricata,
    SuricataError,
    WriteError,
    close_tenants,
    find,
    running,
)
from agent.core.suricata.settings import EventLog
from agent.core.suricata.signatures import without_rule
from agent.datapath.ovs.database import DatabaseError
from agent.features.layer7.drops import SuricataDrops
from agent.features.layer7.health import check_version, not_running
from agent.features.layer7.remote import RemoteSuricata
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Finding, Outage
from runtime.quota import CLUSTER
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

STEADY = 15.0  # seconds for which Suricata must run to end an outage, so that a crash loop is one
LOOK = 1.0  # seconds between health checks
LOOK_AT_LINKS = 3.0  # the same for its links and drop counters
# Suricata passes connections whose tenant is gone. So a deleted rule's tenant first drops all traffic for
# this many seconds, while the flows that redirect to it are removed.
LINGER = 60.0


class Engine:
    def __init__(
        self,
        directory: Path,
        events: EventLog,
        prepare: Callable[[], Awaitable[None]],
        intact: Callable[[], Awaitable[bool]],
        on_change: Callable[[], None],
        remote: RemoteSuricata | None = None,
    ) -> None:
        """Create the engine. ``prepare`` creates Suricata's veth pairs, and ``intact`` checks them.

        ``on_change`` is called when a rule's status (see ``trouble``) may have changed.
        """
        self.drops = SuricataDrops()
        self._directory = directory
        self._events = events
        self._prepare = prepare
        self._intact = intact
        self._on_change = on_change
        self._remote = remote
        self._inherited: set[int] = set()  # VLAN IDs of the previous agent's rules that may still arrive
        self._wanted: dict[int, str] = {}
        self._namespaces: dict[int, str] = {}  # by VLAN ID
        self._last_load: dict[str, float] = {}  # by Namespace
        self._loaded: dict[int, str] = {}
        self._doubted: set[int] = set()  # refused once, which may have been the fault of that process
        self._refused: dict[int, str] = {}
        self._write_errors: dict[int, str] = {}  # retried at every check
        self._failure: str | None = None
        self._outage = Outage()
        self._outdated: Finding | None = None
        self._wake = asyncio.Event()
        self._loop = ReconcileLoop("layer7-rules", self._reconcile, resync=LOOK, retry=False)
        self._links_checked = 0.0

    async def inherit(self, vlans: set[int]) -> None:
        """Keep these tenants of the previous agent until ``release_inherited``, and close the others.

        Call it before sending flows, because new rules can get the other VLAN IDs.
        """
        self._inherited = vlans - self._wanted.keys()
        if self._remote:
            try:
                await asyncio.to_thread(close_tenants, self._directory, vlans)
            except OSError as error:
                logger.warning("Restarting Suricata, because its files cannot be read: %s", error)
                await self._remote.stop()

    def release_inherited(self) -> None:
        self._inherited.clear()
        self._loop.trigger()

    def want(self, vlan: int, signatures: str, namespace: str = CLUSTER) -> None:
        if self._wanted.get(vlan) != signatures:
            self.drop(vlan)
            self._wanted[vlan] = signatures
        self._namespaces[vlan] = namespace

    def drop(self, vlan: int) -> None:
        self._wanted.pop(vlan, None)
        self._inherited.discard(vlan)
        self._namespaces.pop(vlan, None)
        self._doubted.discard(vlan)
        self._refused.pop(vlan, None)
        self._write_errors.pop(vlan, None)
        self._wake.set()
        self._loop.trigger()

    def trouble(self, vlan: int) -> str | None:
        """Return "" if the VLAN's rule is loaded, None while it is pending, or an error message."""
        if self._loaded.get(vlan) == self._wanted[vlan]:
            return ""
        return self._refused.get(vlan) or self._write_errors.get(vlan, self._failure)

    def findings(self) -> Iterator[Finding]:
        if self._wanted:
            yield from self._outage.findings()
        if self._outdated is not None:
            yield self._outdated

    async def run(self) -> None:
        """Run Suricata, restarting it with backoff, until cancelled."""
        backoff = Backoff(initial=0.2, maximum=10.0, reset_after=60)
        while True:
            steady: asyncio.TimerHandle | None = None
            try:
                async with await self._adopt_or_start() as suricata:
                    self._loaded, self._failure = suricata.tenants, None
                    self._on_change()
                    steady = asyncio.get_running_loop().call_later(STEADY, self._outage.update, None)
                    self._outdated = await check_version(suricata)
                    self._links_checked = time.monotonic()
                    await self._loop.run(suricata, {})
            except SuricataError as error:
                self._fail(str(error))
            except (OSError, DatabaseError) as error:
                self._fail(f"Suricata cannot be run: {str(error).rstrip('.') or type(error).__name__}")
            finally:
                if steady is not None:
                    steady.cancel()
                self._loaded, self._outdated = {}, None
                self._write_errors.clear()
            await asyncio.sleep(backoff.next())

    async def _adopt_or_start(self) -> AbstractAsyncContextManager[Suricata]:
        if self._remote:
            if await self._remote.is_adoptable() and await self._intact():
                logger.info("Adopting the running Suricata")
                return self._remote.attached()
            await self._remote.stop()
        if not self._wanted:
            await self._prepare()  # the static flows refer to these ports, with or without rules
        while not self._wanted:
            self._outage.update(None)
            self._wake.clear()
            await self._wake.wait()
        self.drops.note_new_process()
        executable = await find()
        await self._prepare()
        first = {vlan: text for vlan, text in self._wanted.items() if vlan not in self._doubted}
        if self._remote and await self._remote.start(first):
            return self._remote.attached()
        return running(executable, self._directory, self._events.directory, first)

    def _fail(self, reason: str) -> None:
        self._outage.update(not_running(reason))
        if reason != self._failure:
            logger.error("Layer 7 rules let nothing through: %s", reason)
            self._failure = reason
            self._on_change()

    async def _reconcile(self, suricata: Suricata, closed: dict[int, float]) -> None:
        """Sync Suricata's tenants (one per layer 7 rule) and check its health.

        ``closed`` has the time at which each deleted rule's tenant was disabled.
        """
        await self._retire(suricata, closed)
        await self._load_next(suricata)
        await suricata.command("uptime")
        if time.monotonic() - self._links_checked > LOOK_AT_LINKS:
            self._links_checked = time.monotonic()
            if not await self._intact():
                raise SuricataError("Suricata's links were removed or set down, and are made again")
            await self.drops.read(suricata)
        await asyncio.to_thread(self._events.trim)

    async def _retire(self, suricata: Suricata, closed: dict[int, float]) -> None:
        """Disable the Suricata tenants of deleted rules. Unload at most one, because unloading is slow."""
        for vlan in closed.keys() & self._wanted.keys():
            del closed[vlan]
        for vlan in suricata.tenants.keys() - self._wanted.keys() - self._inherited:
            empty = without_rule(suricata.tenants[vlan])
            if empty != suricata.tenants[vlan] or vlan not in closed:
                with suppress(WriteError):  # which closes the tenant too
                    await suricata.load(vlan, empty)
                closed[vlan] = time.monotonic()
        for vlan, since in closed.items():
            if vlan not in self._wanted and time.monotonic() - since > LINGER:
                del closed[vlan]
                await suricata.unload(vlan)
                return

    async def _load_next(self, suricata: Suricata) -> None:
        """Load one pending rule into Suricata, round-robin among Namespaces and cluster-scoped policies."""
        missing = {vlan: self._namespaces[vlan] for vlan in self._wanted if self.trouble(vlan) is None}
        missing = missing or {vlan: self._namespaces[vlan] for vlan in self._write_errors}
        if not missing:
            self._last_load.clear()
            return
        vlan = min(missing, key=lambda each: self._last_load.get(missing[each], 0))
        signatures = self._wanted[vlan]
        self._last_load[missing[vlan]] = time.monotonic()
        try:
            await suricata.load(vlan, signatures)
        except WriteError as error:
            if self._wanted.get(vlan) == signatures and vlan not in self._write_errors:
                logger.error("A layer 7 rule lets nothing through: %s", error)
                self._write_errors[vlan] = str(error)
                self._loop.trigger()
                self._on_change()
            return
        except Refusal as error:  # the tenant's state is unknown; restart without it
            if self._wanted.get(vlan) == signatures:
                if vlan in self._doubted:
                    self._refused[vlan] = str(error)
                self._doubted.add(vlan)
            raise SuricataError("Suricata is started again without a rule that it refuses") from error
        self._write_errors.pop(vlan, None)
        self._doubted.discard(vlan)
        self._loop.trigger()
        self._on_change()
