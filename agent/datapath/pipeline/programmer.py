"""Reconcile the switch with the desired flows, groups and meters, sending only the difference.

    programmer = FlowProgrammer(socket, node, run_dir)
    await programmer.start()                 # connects, and reconnects automatically
    programmer.set_flows("pod/default/web-0", flows)
    await programmer.synchronize()           # once, after the initial flows are declared
    ...
    programmer.set_flows(...); await programmer.commit()

Commits do nothing before the first ``synchronize``, because a starting agent's desired state is incomplete.
After an ovs-vswitchd restart, the programmer restores everything in the order described in restoration.py,
and commits wait until it has finished.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from operator import itemgetter
from pathlib import Path

from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import Group, Meter, Multipart
from agent.datapath.openflow.connection import Connection, ConnectionLost, OpenFlowError, SwitchError
from agent.datapath.openflow.packetins import CONTROLLER_ID, PacketIns
from agent.datapath.pipeline.building import Builder
from agent.datapath.pipeline.cache import DatapathCache
from agent.datapath.pipeline.cookies import ROUND_FILE, ROUND_SHIFT, Category, cookie, load_round
from agent.datapath.pipeline.desired import Desired
from agent.datapath.pipeline.drift import DriftDetector
from agent.datapath.pipeline.entry import entry_flows
from agent.datapath.pipeline.group_meter_state import GroupMeterState
from agent.datapath.pipeline.installer import Installer
from agent.datapath.pipeline.restoration import Restoration
from agent.datapath.pipeline.results import CommitResult, FlowFailure, ProgrammerError
from agent.datapath.pipeline.revalidation import Revalidation
from agent.datapath.pipeline.tables import DECLARED, Layout, Table
from agent.datapath.pipeline.unixctl import control_socket
from agent.datapath.repairs import Repairs
from agent.net.model import NodeConfig
from runtime.loopclock import loop_time
from runtime.timeouts import wait_for

log = logging.getLogger(__name__)

FIRST_RETRY, LAST_RETRY = 0.002, 1.0  # seconds between attempts to reach vswitchd
LOOK = 2.0  # seconds between checks for changes by other programs
REPAIR_SHARE = 0.2  # of the time, at most, in which repairs delay commits
LONGEST_PAUSE = 30.0  # seconds between two repairs
READY_TIMEOUT = 15.0  # seconds that a commit waits for a disconnected switch
ENTRY = "pipeline"


class FlowProgrammer:
    """Keeps one bridge's flows, groups and meters in the desired state. Use it from one event loop only."""

    def __init__(
        self,
        socket: str | Path,
        node: NodeConfig,
        run_dir: Path,
        *,
        unixctl: str | Path | None = None,
        last_round: int | None = None,
        packet_ins: PacketIns | None = None,
    ) -> None:
        """Create a programmer for the bridge's .mgmt ``socket``, without connecting.

        ``unixctl`` is vswitchd's control socket or run directory, by default that of ``socket``.
        ``last_round`` is the fallback if ``run_dir`` has no cookie round. ``packet_ins`` gets the packet-ins.
        """
        self.socket = str(socket)
        self.node = node
        self._packet_ins = packet_ins
        self.layout = Layout.for_node(node)
        self.round = load_round(run_dir / ROUND_FILE, self.layout.fingerprint, last_round)
        self.restoration = Restoration(unixctl if node.userspace_datapath else None, run_dir)
        self.repairs = Repairs(Path(socket).stem)
        self._cache = DatapathCache(self.restoration.control) if node.userspace_datapath and unixctl else None
        control = partial(control_socket, Path(unixctl or Path(socket).parent))
        self._revalidation = Revalidation(control, self._wake_revalidators)
        self._desired = Desired()
        self._groups: GroupMeterState[Group] = GroupMeterState("group")
        self._meters: GroupMeterState[Meter] = GroupMeterState("meter")
        self._installer = Installer(self.layout, self.round, self._desired, self._groups, self._meters)
        self._connection: Connection | None = None
        self._ready = asyncio.Event()
        self._lock = asyncio.Lock()
        self._synchronized = False
        self.kept_flows = False  # whether ``synchronize`` keeps flows of the previous agent, of any round
        self._restarted = False  # vswitchd restarted and its hooks have not all run
        self._repairing: set[str] = set()  # the changed parts; a reconnect completes an interrupted repair
        self._keeper: asyncio.Task[None] | None = None
        self._waiting_commit: asyncio.Task[CommitResult] | None = None  # has not begun, so callers share it
        self._commits: set[asyncio.Task[CommitResult]] = set()
        self.set_flows(ENTRY, list(entry_flows(self.builder(Category.DEFAULT))))

    def builder(self, category: Category) -> Builder:
        """Return a flow builder with this Node's table numbers and the category's cookie."""
        return Builder(self.layout, self.round, category)

    # --- desired state ---

    def set_flows(self, owner_key: str, flows: Sequence[Flow]) -> None:
        """Replace the owner's desired flows."""
        self._desired.want(owner_key, flows)

    def want_part(self, owner_key: str, number: int, flows: Sequence[Flow]) -> None:
        """Replace one numbered subset of an owner's many flows. Only empty ``flows`` removes the subset."""
        self._desired.want_part(owner_key, number, flows)

    def interchangeable(self, bodies: Sequence[bytes]) -> None:
        """Declare these flow instructions equivalent, so that owners may use different ones for one match.

        The last one listed in ``bodies`` wins.
        """
        self._desired.interchangeable = bodies

    def remove_owner(self, owner_key: str) -> None:
        """Remove the owner's flows, groups and meters from the desired state."""
        self._desired.drop(owner_key)
        self._groups.drop(owner_key)
        self._meters.drop(owner_key)

    def want_group(self, owner_key: str, group: Group) -> None:
        """Declare a group until ``remove_owner`` or ``forget_group``. A group number has one owner.

        Raises ValueError for another owner's number, and for a group that OVS could not describe when asked.
        """
        if not group.is_describable:
            raise ValueError(
                f"group {group.number} of {owner_key} with {len(group.buckets)} buckets exceeds one message: "
                "OVS could not dump it, so every start or reconnect would fail; use fewer buckets"
            )
        self._groups.want(owner_key, group)

    def forget_group(self, number: int) -> None:
        self._groups.forget(number)

    def groups_there(self) -> set[int]:
        """Return the IDs of all groups in the switch, including those that the agent did not create."""
        return self._groups.there

    def want_meter(self, owner_key: str, meter: Meter) -> None:
        """Declare a meter. Each meter ID has one owner."""
        self._meters.want(owner_key, meter)

    def forget_meter(self, number: int) -> None:
        self._meters.forget(number)

    def failures(self, owner_key: str) -> list[FlowFailure]:
        """Return the owner's flows that the switch currently rejects."""
        if not self._installer.failed:
            return []
        return [
            self._installer.failed[flow.key]
            for flow in self._desired.owned(owner_key)
            if flow.key in self._installer.failed
        ]

    def flows(self, owner_key: str) -> tuple[Flow, ...]:
        """Return the owner's desired flows, before merging with those of other owners."""
        return self._desired.owned(owner_key)

    def before_sending(self, hook: Callable[[], None]) -> None:
        """Register a hook that runs before each send, to persist state before OVS sees it."""
        self._installer.before_sending.append(hook)

    def complete_with(self, hook: Callable[[], Awaitable[None]]) -> None:
        """Set the hook that finishes deferred updates of the desired state before each diff."""
        self._installer.complete = hook

    def table_counts(self) -> dict[str, int]:
        """How many flows are installed in each table that has any, by the table's name."""
        names, counts = self.layout.names, Counter(map(itemgetter(0), self._installer.installed))
        return {names[number]: counts[number] for number in sorted(counts) if number in names}

    # --- the connection ---

    @property
    def connected(self) -> bool:
        return self._connection is not None and not self._connection.is_lost

    @property
    def has_flows(self) -> bool:
        """Whether the switch is connected and synchronized, including restoration after a restart."""
        return self._synchronized and self._ready.is_set() and self.connected

    async def start(self, *, timeout: float | None = 5.0) -> None:
        """Connect, and start reconnecting automatically. Raises ProgrammerError on timeout."""
        connected = asyncio.get_running_loop().create_future()
        self._keeper = asyncio.create_task(self._keep(connected), name="flow-programmer")
        try:
            await wait_for(asyncio.shield(connected), timeout)
        except TimeoutError:
            await self.stop()
            raise ProgrammerError(
                f"the bridge's management socket {self.socket} gave no connection within {timeout} s: "
                "is ovs-vswitchd running, and does the bridge exist?"
            ) from None

    async def stop(self) -> None:
        """Ends the connection. Flows stay as they are."""
        if self._keeper is not None:
            self._keeper.cancel()
            await asyncio.gather(self._keeper, return_exceptions=True)
            self._keeper = None
        for commit in self._commits:
            commit.cancel()
        await asyncio.gather(*self._commits, return_exceptions=True)
        self._ready.clear()
        if self._cache is not None:
            await self._cache.stop()
        await self.restoration.stop()
        if self._connection is not None:
            await self._connection.close()
            self._connection = None

    async def _keep(self, first: asyncio.Future[None]) -> None:
        """Run the reconnect loop, restoring missing flows after each connection."""
        delay = FIRST_RETRY
        while True:
            try:
                connection = await Connection.open(self.socket, controller_id=CONTROLLER_ID)
            except (OSError, OpenFlowError, TimeoutError) as error:
                log.debug("cannot reach %s yet: %s", self.socket, error)
                await asyncio.sleep(delay * random.uniform(0.75, 1.25))
                delay = min(delay * 1.5, LAST_RETRY)
                continue
            delay = FIRST_RETRY
            try:
                await self._use(connection, first)
            except (OpenFlowError, CodecError, ProgrammerError) as error:
                log.error("%s: %s; trying again", self.socket, error)
                delay = LAST_RETRY
            except Exception:
                log.exception("Internal error on the OpenFlow connection to %s; trying again", self.socket)
                delay = LAST_RETRY
            finally:
                self._ready.clear()
                await self.restoration.pause_snapshots()
                await connection.close()
            if delay == LAST_RETRY:
                await asyncio.sleep(delay)

    async def _use(self, connection: Connection, first: asyncio.Future[None]) -> None:
        """Restore state on a new connection, then check for drift until the connection is lost."""
        self._connection = connection
        if self._packet_ins is not None:
            self._packet_ins.attach(connection)
        detector = DriftDetector(connection, self.layout)
        await detector.start()
        if self._cache is not None:
            await self._cache.check_version()  # each restart of vswitchd ends the connection
        if self._synchronized:
            await self._restore(connection)
            self._ready.set()
            await connection.unless_lost(self.restoration.after_flows(self._restarted))
            self._restarted = False
            await self._name_tables(connection)
        await self.restoration.start_snapshots()
        self._ready.set()
        if not first.done():
            first.set_result(None)
        spent = 0.0
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(LOOK, min(spent / REPAIR_SHARE, LONGEST_PAUSE))):
                    log.warning("lost the flow connection: %s", await connection.lost())
                    return
            if self._synchronized:
                async with self._lock:
                    began = loop_time()
                    await self._repair(connection, detector)
                    spent = loop_time() - began

    async def _repair(self, connection: Connection, detector: DriftDetector) -> None:
        """Undo the changes that another program has made to flows, groups and meters."""
        installer = self._installer
        try:
            if not await detector.check(installer.installed):
                return
        except ConnectionLost:
            return  # the connection finds out whether the switch is only slow
        found = await installer.dump(connection)
        if parts := await installer.changed_parts(connection, found):
            self._repairing = parts
            await self._in_effect(await installer.apply_difference(connection, found))
            self._record_repair()

    def _record_repair(self) -> None:
        parts, self._repairing = self._repairing, set()
        if parts:
            self.repairs.record(parts)

    async def _restore(self, connection: Connection) -> None:
        """Restore the switch's state after a reconnect, in an order that lets no denied traffic pass."""
        async with self._lock:
            found = await self._installer.dump(connection)
            if not self._are_there(found):
                self._restarted = True
                log.warning("vswitchd was restarted: putting back conntrack entries, groups and flows")
                await self.restoration.before_flows(connection)
            result = await self._installer.apply_difference(connection, found)
            self._revalidation.note_change()  # an interrupted commit may have been applied
            await self.purge_cache()
            self._record_repair()
            log.info("after the reconnect: %s", result)

    def _are_there(self, found: Iterable[Flow]) -> bool:
        """Return whether any flow has the current cookie round. A restarted vswitchd has none."""
        return any(flow.cookie >> ROUND_SHIFT == self.round for flow in found)

    async def _misnamed_tables(self, connection: Connection) -> list[bytes]:
        """Return a rename request for each table whose name in OVS differs from the layout."""
        parts = await connection.multipart(Multipart.TABLE_FEATURES)
        records = [record for part in parts for record in descriptions.table_features(part)]
        names = self.layout.names
        ours = {table.name for table in DECLARED}
        return [
            descriptions.renamed_table(record, names.get(number, ""))
            for number, name, record in records
            if (number in names or name in ours) and name != names.get(number, "")
        ]

    async def _has_these_tables(self, connection: Connection) -> bool:
        """Return whether OVS's table names match the layout, which shows that its flows use this layout."""
        try:
            return not await self._misnamed_tables(connection)
        except SwitchError:
            return False

    async def has_other_layout(self) -> bool:
        """Return whether the switch has flows of a previous agent that ``synchronize`` cannot keep."""
        connection = await self._wait_ready()
        xid = connection.next_xid()
        try:
            parts = await connection.collect(xid, m.flow_desc_request(xid, 0))  # table 0 has only a few flows
            found = [flow for part in parts for flow in descriptions.flows(part) if flow.cookie]
            return bool(found) and not self._are_there(found) and not await self._has_these_tables(connection)
        except ConnectionLost:
            return False

    async def _name_tables(self, connection: Connection) -> None:
        """Set the table names in OVS, for ``ovs-ofctl --names``. A failure is only logged."""
        try:
            if renamed := await self._misnamed_tables(connection):
                # OVS ignores a new name that is a prefix of the old one, such as SNAT after SNATMark.
                cleared = [descriptions.renamed_table(record, "") for record in renamed]
                for records in (cleared, renamed):
                    await connection.multipart(Multipart.TABLE_FEATURES, b"".join(records))
        except SwitchError as error:
            log.warning("Failed to set the table names of %s: %s", self.socket, error)

    async def _wait_ready(self) -> Connection:
        try:
            async with asyncio.timeout(READY_TIMEOUT):
                await self._ready.wait()
        except TimeoutError:
            raise ProgrammerError(
                f"vswitchd has not been reachable on {self.socket} for {READY_TIMEOUT} s; "
                "pending changes will be installed once it is back"
            ) from None
        assert self._connection is not None
        return self._connection

    # --- commits and requests ---

    async def commit(self) -> CommitResult:
        """Send all changes since the last commit as one atomic bundle.

        The commit continues if the caller is cancelled: it includes other owners' changes, and an interrupted
        commit would leave the switch's state unknown. Cached flows follow later; see ``wait_enforced``.
        """
        if not self._synchronized:
            return CommitResult(deferred=True)
        if (waiting := self._waiting_commit) is not None and not waiting.done():
            return CommitResult(failures=(await asyncio.shield(waiting)).failures)  # its first caller counts
        commit = self._waiting_commit = asyncio.create_task(self._commit(), name="flow-commit")
        self._commits.add(commit)
        commit.add_done_callback(self._committed)
        return await asyncio.shield(commit)

    async def wait_enforced(self) -> None:
        """Commit, and wait until no cached flow has an earlier verdict. Raises ProgrammerError."""
        await self.commit()
        await self._revalidation.wait()

    async def wait_sent_enforced(self) -> None:
        """Like ``wait_enforced``, for flow modifications from ``send``. Also raises OpenFlowError."""
        await self.barrier()
        self._revalidation.note_change()
        await self.purge_cache()
        await self._revalidation.wait()

    def _committed(self, commit: asyncio.Task[CommitResult]) -> None:
        self._commits.discard(commit)
        if not commit.cancelled():
            commit.exception()  # the caller may be gone; unsent changes stay pending

    async def _commit(self) -> CommitResult:
        while True:
            connection = await self._wait_ready()
            async with self._lock:
                self._waiting_commit = None
                try:
                    if not connection.is_lost:
                        return await self._in_effect(await self._installer.send(connection))
                except ConnectionLost as error:
                    # A switch that is only slow may yet apply it. The reconnect finds out what it has.
                    log.warning("a commit was interrupted: %s", error)
                    await connection.close()
            await asyncio.sleep(FIRST_RETRY)

    async def _in_effect(self, result: CommitResult) -> CommitResult:
        if result.total:
            self._revalidation.note_change()
            await self.purge_cache()
        return result

    async def purge_cache(self) -> None:
        """Purge the userspace datapath's cached flows, if its version needs that (see cache.py)."""
        if self._cache is not None:
            await self._cache.forget()

    def _wake_revalidators(self) -> None:
        """Delete the flows with an unused cookie: any flow modification starts a round of revalidation."""
        unused = cookie(self.round, Category.DEFAULT, 0xFFFFFFFF)
        self.send(lambda xid: m.delete_by_cookie(xid, unused, 2**64 - 1))

    def send(self, message: Callable[[int], bytes]) -> bool:
        """Send ``message(xid)``, such as a packet-out or resume. Return False, without queuing it, if the
        switch is disconnected or backlogged.
        """
        connection = self._connection
        if connection is None or connection.is_lost or connection.is_behind:
            return False
        connection.send(message(connection.next_xid()))
        return True

    async def dropped_by_meters(self) -> dict[int, int]:
        """Return the number of packets that each meter has dropped since it was installed."""
        connection = await self._wait_ready()
        xid = connection.next_xid()
        parts = await connection.collect(xid, m.meter_stats_request(xid))
        return {number: drops for part in parts for number, drops in descriptions.dropped_by_meters(part)}

    async def describe(self, table: Table, category: Category) -> list[bytes]:
        """Dump a feature's flows in one table, with counters, for ``descriptions.flow_records``."""
        if table not in self.layout:
            return []
        connection = await self._wait_ready()
        xid, mask = connection.next_xid(), cookie(0xFFFF, Category(0)) | 0xFF << 40
        request = m.flow_desc_request(xid, self.layout.number(table), cookie(self.round, category), mask)
        return await connection.collect(xid, request)

    async def barrier(self) -> None:
        """Waits until the switch has done everything that was sent so far."""
        connection = await self._wait_ready()
        await connection.barrier()

    async def synchronize(
        self, *, keep_unclaimed: bool = False, if_empty: Callable[[], None] = lambda: None
    ) -> CommitResult:
        """Dump the switch's state and send only the difference from the desired state.

        ``keep_unclaimed`` keeps undeclared flows until ``prune``, for a start with incomplete desired state.
        If the previous agent left no flows, ``if_empty`` is called and may declare fallback flows.
        """
        while True:
            connection = await self._wait_ready()
            async with self._lock:
                try:
                    if not connection.is_lost:
                        found = await self._installer.dump(connection)
                        await self.restoration.resume(connection, restarted=not any(f.cookie for f in found))
                        left: list[Flow] = []
                        known = keep_unclaimed and await self._has_these_tables(connection)
                        if keep_unclaimed:
                            left = [
                                flow for flow in found if known or flow.cookie >> ROUND_SHIFT == self.round
                            ]
                        self.kept_flows = any(flow.cookie for flow in left)
                        if not self._are_there(found):
                            if_empty()
                        result = await self._installer.apply_difference(connection, found, left)
                        self._synchronized = True
                        if not known:  # a table features dump costs as much as thousands of flows
                            await self._name_tables(connection)
                        return await self._in_effect(result)
                except ConnectionLost as error:
                    log.warning("a synchronization was interrupted: %s", error)
                    await connection.close()
            await asyncio.sleep(FIRST_RETRY)

    @property
    def has_unclaimed(self) -> bool:
        """Whether OVS still has flows from the previous agent that no owner has declared."""
        return self._desired.has_unclaimed

    def unclaimed_conjunctions(self) -> set[int]:
        """Return the conjunction IDs in the previous agent's flows that no owner has declared."""
        return self._desired.unclaimed_conjunctions()

    async def prune(self) -> CommitResult:
        """Delete the previous agent's flows that ``synchronize`` kept and that no owner has
        declared since.
        """
        self._desired.give_up()
        return await self.commit()


__all__ = ["CommitResult", "FlowFailure", "FlowProgrammer", "ProgrammerError"]
