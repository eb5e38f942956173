"""Recover from an ovs-vswitchd restart, in an order that lets no denied traffic pass.

    1. conntrack settings                    } userspace datapath
    2. connections, from the last snapshot   }
    3. hooks "before flows"
    4. groups, meters, flows in one atomic bundle   (the programmer)
    5. hooks "after flows": tunnel neighbors, port settings, end of flow-restore-wait

Until step 4 the bridge has no flows and, with fail_mode=secure, forwards nothing.
"""

from __future__ import annotations

import asyncio
import enum
import logging
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

from agent.datapath.openflow.connection import Connection, OpenFlowError
from agent.datapath.pipeline import conntrack, unixctl
from agent.datapath.pipeline.snapshot_file import SnapshotFile

log = logging.getLogger(__name__)

SNAPSHOT_PERIOD = 1.0  # seconds; longer when a snapshot takes long, because it holds up forwarding
SNAPSHOT_SHARE = 0.01  # of vswitchd's time, at most
SNAPSHOT_COST = 20e-6  # seconds per connection; any further time is scheduling delay
BLOCK = 500


class Moment(enum.Enum):
    """The stage of OVS recovery at which a hook runs. AFTER_CONNECT also follows a mere reconnect."""

    BEFORE_FLOWS = "before the flows are back"
    AFTER_FLOWS = "after the flows are back"
    AFTER_CONNECT = "after every reconnect"


Hook = Callable[[], Awaitable[object]]


class Restoration:
    """Runs the recovery steps before and after flows are reinstalled. ``socket`` is vswitchd's control socket
    or its run directory; None on the kernel datapath. ``run_dir`` keeps the snapshot for the next agent.
    """

    def __init__(self, socket: str | Path | None, run_dir: Path | None = None) -> None:
        self._socket = Path(socket) if socket is not None else None
        self._file = SnapshotFile(run_dir) if socket is not None and run_dir is not None else None
        self._resumed = False  # until then, the file holds the previous agent's snapshot
        self._hooks: dict[Moment, list[tuple[str, Hook]]] = {moment: [] for moment in Moment}
        self._snapshot: list[conntrack.Connection] = []
        # Ended connections. A running dump can miss their marks, so each key stays for two snapshots.
        self._ended: set[conntrack.Key] = set()
        self._ended_earlier: set[conntrack.Key] = set()
        self._unsaved = asyncio.Event()  # the file lacks some of them
        self._saving = asyncio.Lock()
        self._listed = 0  # connections in the last dump, also those that are not kept
        self._task: asyncio.Task[None] | None = None
        self.restored = 0  # connections put back by the last restoration

    def on(self, moment: Moment, name: str, hook: Hook) -> None:
        """Register a recovery hook. Its failures are logged and do not stop the recovery."""
        self._hooks[moment].append((name, hook))

    async def _run(self, moment: Moment) -> None:
        for name, hook in self._hooks[moment]:
            try:
                await hook()
            except Exception:
                log.exception("%s, %s failed; going on", moment.value, name)

    async def resume(self, connection: Connection, restarted: bool) -> None:
        """Take over the previous agent's snapshot, and restore it if vswitchd has restarted since."""
        if self._file is None or self._resumed:
            return
        self._snapshot = await asyncio.to_thread(self._file.load)
        if restarted:
            await self._restore_connections(connection)
        self._resumed = not connection.is_lost

    async def before_flows(self, connection: Connection) -> None:
        """Restore conntrack settings and entries, then run the BEFORE_FLOWS hooks."""
        if self._socket is not None:
            await self.configure()
            await self._restore_connections(connection)
        await self._run(Moment.BEFORE_FLOWS)

    async def after_flows(self, restarted: bool) -> None:
        """Run the AFTER_FLOWS hooks if vswitchd restarted, then the AFTER_CONNECT hooks."""
        if restarted:
            await self._run(Moment.AFTER_FLOWS)
        await self._run(Moment.AFTER_CONNECT)

    def control(self) -> Path:
        """vswitchd's control socket. Only for nodes on the userspace datapath."""
        assert self._socket is not None
        return unixctl.control_socket(self._socket)

    async def configure(self) -> None:
        """Disable conntrack's TCP sequence check, which each vswitchd restart enables. Restored entries have
        synthetic sequence numbers, so the check would mark all later packets invalid.
        """
        if self._socket is None:
            return
        try:
            await unixctl.call(self.control(), "dpctl/ct-disable-tcp-seq-chk", unixctl.USERSPACE)
        except unixctl.UnixctlError as error:
            log.error("TCP connections may hang after a restart of vswitchd: %s", error)

    async def _restore_connections(self, connection: Connection) -> None:
        snapshot = await self._restorable()
        self.restored = 0
        try:
            for start in range(0, len(snapshot), BLOCK):
                block = snapshot[start : start + BLOCK]
                connection.send(
                    b"".join([conntrack.restoring_messages(connection.next_xid, entry) for entry in block])
                )
                await connection.drain()
            if snapshot:
                await connection.barrier()
            self.restored = len(snapshot)
        except OpenFlowError as error:
            log.error("Failed to restore %d conntrack entries: %s", len(snapshot) - self.restored, error)

    # --- snapshots ---

    def note_ended(self, keys: Iterable[conntrack.Key]) -> None:
        """Keep the snapshot from reviving these connections. Call it before they get their mark."""
        for key in keys:
            self._ended.add(key)
            self._unsaved.set()

    async def _restorable(self) -> list[conntrack.Connection]:
        if ended := self._ended | self._ended_earlier:
            return await asyncio.to_thread(conntrack.with_ended, self._snapshot, ended)
        return self._snapshot

    async def _save(self) -> None:
        if self._file is not None and self._resumed:
            async with self._saving:
                await asyncio.to_thread(self._file.save, await self._restorable())

    async def start_snapshots(self) -> None:
        """Start periodic conntrack snapshots on the userspace datapath."""
        if self._socket is not None and self._task is None:
            await self.configure()
            self._task = asyncio.create_task(self._keep_current(), name="conntrack-snapshots")

    async def pause_snapshots(self) -> None:
        """Stop taking snapshots after a disconnect, keeping the last one for restoration."""
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    stop = pause_snapshots

    async def _keep_current(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._snapshots(), name="dump conntrack")
            while await self._unsaved.wait():
                self._unsaved.clear()
                await self._save()

    async def _snapshots(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            began = loop.time()
            await self.take_snapshot()
            taken = min(loop.time() - began, self._listed * SNAPSHOT_COST)
            await asyncio.sleep(max(SNAPSHOT_PERIOD, taken / SNAPSHOT_SHARE))

    async def take_snapshot(self) -> int:
        """Snapshot conntrack and return the entry count. On failure, the previous snapshot is kept."""
        if self._file is not None and not self._resumed:
            return 0
        try:
            dump = await unixctl.call(self.control(), "dpctl/dump-conntrack", unixctl.USERSPACE)
        except unixctl.UnixctlError as error:
            log.debug("no snapshot of connections: %s", error)
            return len(self._snapshot)
        self._listed = dump.count("\n")
        if len(dump) > 1 << 18:
            self._snapshot = await asyncio.to_thread(conntrack.parse, dump, self._snapshot)
        else:
            self._snapshot = conntrack.parse(dump, self._snapshot)
        self._ended_earlier, self._ended = self._ended, set()
        await self._save()
        return len(self._snapshot)
