"""Poll the drop counters of all OpenFlow meters, and add them up by meter and by drop reason."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping

from agent.datapath.openflow.connection import OpenFlowError
from agent.datapath.pipeline.client import FlowProgrammer, ProgrammerError
from agent.datapath.pipeline.namespace_meters import (
    EGRESS_BANDWIDTH_METERS,
    IGMP_METERS,
    INGRESS_BANDWIDTH_METERS,
)
from agent.datapath.pipeline.packet_in_flows import DNS_METER, FRAGMENT_METER
from agent.net.wellknown import EGRESS_MARKS
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)

PERIOD = 5.0  # seconds between readings


def _reason_of(meter: int) -> DropReason | None:
    """Return None for a meter that drops only copies, probes, or packets that a flow has counted."""
    if meter in EGRESS_MARKS:
        return DropReason.EGRESS_BANDWIDTH
    if meter in EGRESS_BANDWIDTH_METERS or meter in INGRESS_BANDWIDTH_METERS:
        return DropReason.POD_BANDWIDTH
    if meter in (DNS_METER, FRAGMENT_METER) or meter in IGMP_METERS:
        return DropReason.PACKET_IN_LIMIT
    return None


class MeterDrops:
    """``general_meters`` maps each Namespace's meter to the Node-wide meter of the same purpose."""

    def __init__(self, programmer: FlowProgrammer, general_meters: Callable[[], Mapping[int, int]]) -> None:
        self.by_meter: dict[int, int] = {}
        self.by_reason = Counter[DropReason]()  # since the first reading
        self._programmer = programmer
        self._general_meters = general_meters
        self._of_namespaces = Counter[int]()  # outlives their meters, which come and go
        self._last: dict[int, int] | None = None

    async def run(self) -> None:
        while True:
            try:
                await self.read()
            except (ProgrammerError, OpenFlowError) as error:
                logger.log(log.V(2), "Failed to read the drop counters of the meters: %s", error)
            await asyncio.sleep(PERIOD)

    async def read(self) -> None:
        """Update the totals. Raises ProgrammerError, OpenFlowError."""
        counts = await self._programmer.dropped_by_meters()
        general, last = self._general_meters(), self._last or {}
        for number, count in counts.items():
            before = last.get(number, 0)
            added = count - before if count >= before else count
            if number in general:
                self._of_namespaces[general[number]] += added
            if self._last is not None and (reason := _reason_of(general.get(number, number))):
                self.by_reason[reason] += added
        self._last = counts
        self.by_meter = {
            key: counts.get(key, 0) + self._of_namespaces[key] for key in (*counts, *self._of_namespaces)
        }
