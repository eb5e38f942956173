"""Report in the status of each Egress that the traffic mode keeps it from working."""

from __future__ import annotations

from agent.config import Settings
from agent.features.egress.inputs import Egress
from agent.features.egress.pools import ALL_NODES, Pools
from agent.features.egress.status import Report, Reporter
from client.table import Table
from runtime.workqueue import ReconcileLoop


class UnsupportedMode:
    """Runs instead of the Egress controller. One agent reports for each Egress."""

    def __init__(self, settings: Settings, egresses: Table[Egress], pools: Pools, reporter: Reporter) -> None:
        self._egresses, self._pools, self._reporter = egresses, pools, reporter
        mode = f"trafficEncapMode {settings.traffic_mode.value}"
        if settings.config.enable_bridging_mode:
            mode += ", which enableBridgingMode requires"
        self._problem = f"an Egress has no effect with {mode}; use encap or hybrid, or delete the Egress"
        self._loop = ReconcileLoop("egress", self._reconcile)
        for source in (egresses, pools):
            source.on_change(self._loop.trigger)

    async def run(self) -> None:
        await self._pools.ready()
        await self._loop.run()

    async def _reconcile(self) -> None:
        ring = (await self._pools.rings())[ALL_NODES]
        reports = {}
        for name, egress in self._egresses.objects.items():
            # During a change of the mode, the Node in the status may still serve the Egress.
            holder = egress.status.egress_node
            if self._pools.node == (holder if holder in ring.members else ring.owner(egress.text)):
                reports[name] = Report(problem=self._problem, instead_of=holder)
        self._reporter.report(reports)
