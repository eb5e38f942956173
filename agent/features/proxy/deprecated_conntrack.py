"""Released classes that clean up the UDP entries of Services, as adapters to the conntrack reconciler.

The project does not use them. Rows in `compat.renames` give them their old names.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from agent.core.conntrack.entries import HOST_ZONE, Correction, Entry, Judge, Table
from agent.core.conntrack.kernel import KernelTable
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.core.conntrack.userspace import UserspaceTable
from agent.datapath.pipeline.registers import FROM_POD, SERVICE_MARK, ZONE
from agent.features.proxy.connections import ServiceConnections
from agent.features.proxy.model import Changes
from agent.net.model import IPAddress
from runtime import log
from runtime.workqueue import WorkQueue

logger = log.get(__name__)

UDP = 17
FEW = 16
RESCAN_DELAYS = (0.5, 5.0)  # seconds before each further scan

Place = tuple[IPAddress, int]


class Connection(NamedTuple):
    destination: Place
    endpoint: Place
    handle: Any


class Tracker(Protocol):
    async def balanced(self, version: int) -> Sequence[Connection]: ...

    async def forget(self, version: int, connections: Collection[Connection]) -> None: ...


class KernelTracker:
    """Lists and deletes the UDP connections to Services. The methods raise OSError."""

    _table: Table = KernelTable()

    async def balanced(self, version: int) -> list[Connection]:
        return [
            Connection((ip_address(e.destination), e.port), (ip_address(e.responder), e.responder_port), e)
            async for entries in self._table.scan()
            for e in entries
            if (e.zone, e.protocol) == (ZONE[version], UDP) and e.mark & SERVICE_MARK.mask
        ]

    async def forget(self, version: int, connections: Collection[Connection]) -> None:
        await self._table.delete([each.handle for each in connections])


class SwitchTracker(KernelTracker):
    def __init__(self, control: Callable[[], Path]) -> None:
        self._table = UserspaceTable(control)


class StaleConnections:
    """Deletes a tracker's connections to removed endpoints. Start it with ``run``."""

    def __init__(self, tracker: Tracker, *, of_ended_services: bool = True) -> None:
        self._tracker = tracker
        self._check = ServiceConnections(ConntrackReconciler(), of_ended_services=of_ended_services)
        self._delays: dict[int, Iterator[float]] = {}
        self._queue = WorkQueue(self._flush, name="service-conntrack", expected=(OSError,), workers=1)

    def expect(self, changes: Changes) -> None:
        self._check.expect(changes)

    def apply(self, changes: Changes) -> None:
        self._check.apply(changes)
        self.schedule_flush()

    def schedule_flush(self, versions: Iterable[int] = (4, 6)) -> None:
        for version in versions:
            self._delays[version] = iter(RESCAN_DELAYS)
            self._queue.add_unless_waiting(version)

    async def run(self) -> None:
        await self._queue.run()

    async def _flush(self, version: int) -> None:
        delays, found = self._delays[version], await self._tracker.balanced(version)
        if (judge := self._check.judge()) and (stale := [each for each in found if judge(_entry(each))]):
            await self._tracker.forget(version, stale)
        if delay := next(delays, None):
            self._queue.add_after(version, delay)


def _entry(connection: Connection) -> Entry:
    (ip, port), (endpoint, target), _ = connection
    client, mark = bytes(len(ip.packed)), SERVICE_MARK.mask | FROM_POD
    return Entry(ZONE[ip.version], UDP, client, 0, ip.packed, port, endpoint.packed, target, client, mark)


class NodePortConntrackCleaner:
    """Deletes untranslated UDP connections to NodePorts. Start it with ``run``."""

    def __init__(self) -> None:
        self._reconciler = ConntrackReconciler()
        self._reconciler.checks.append(self)
        self._places = Pending[tuple[bytes, int]](self._reconciler)

    def look(self, version: int, ports: Iterable[int], addresses: Collection[IPAddress]) -> None:
        self._places.add((ip.packed, port) for port in ports for ip in addresses if ip.version == version)

    async def run(self) -> None:
        await self._reconciler.run()

    def judge(self) -> Judge | None:
        places = self._places.current()

        def judge(entry: Entry) -> Correction | None:
            untranslated = (entry.zone, entry.protocol, entry.responder) == (
                HOST_ZONE,
                UDP,
                entry.destination,
            )
            return Correction.DELETE if untranslated and (entry.destination, entry.port) in places else None

        return judge if places else None
