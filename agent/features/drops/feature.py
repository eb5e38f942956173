"""The agent feature that counts dropped packets by reason."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import DropCounter
from agent.datapath.openflow.connection import OpenFlowError
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.drops.counts import HostDrops, SwitchDrops
from agent.host.nft import Table
from apis.antrea.drops import COUNTED
from runtime import log, metrics
from runtime.tasks import Supervisor

logger = log.get(__name__)

PERIOD = 5.0  # seconds between readings

_DROPPED = metrics.define(
    "counter",
    "antrea_agent_dropped_packets_total",
    "Packets that this Node dropped or rejected. The reason is a drop reason, such as `PolicyIsolation`.",
    "reason",
)


class Drops(Feature, Collector):
    on_external_nodes = True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._switch, self._host = SwitchDrops(agent.switch.programmer), HostDrops()
        agent.switch.when_back("the drop counters", self._switch.note_reconnected)
        self.metric_collectors = (self,)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("switch-drops", self._poll_switch)
        supervisor.start("host-drops", self._poll_host)

    def collect(self) -> Iterable[Metric]:
        totals = self._switch.totals + self._host.totals
        for feature in self.agent.every(DropCounter):
            totals += feature.dropped()
        yield _DROPPED.samples((reason.value, totals[reason]) for reason in COUNTED)

    async def _poll_switch(self) -> None:
        while True:
            try:
                await self._switch.read()
            except (ProgrammerError, OpenFlowError) as error:
                logger.log(log.V(2), "Failed to read the drop counters of Open vSwitch: %s", error)
            await asyncio.sleep(PERIOD)

    async def _poll_host(self) -> None:
        Table.before_deletion = self._read_host
        try:
            while True:
                await self._read_host()
                await asyncio.sleep(PERIOD)
        finally:
            Table.before_deletion = None

    async def _read_host(self, only: str = "") -> None:
        try:
            await self._host.read(only)
        except OSError as error:
            logger.log(log.V(2), "Failed to read the drop counters of nftables: %s", error)
