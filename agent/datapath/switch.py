"""The agent's interface to br-int: the flow programmer, the core flow owners and the ID allocators."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable

from agent.config import Settings
from agent.datapath.node_ovs_info import OVSVersion
from agent.datapath.openflow.packetins import PacketIns
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.datapath.pipeline.client import (
    ConjunctionIds,
    FlowProgrammer,
    GroupNumbers,
    Moment,
    PodConnectivity,
    PolicyFlows,
    RulePriorities,
)
from agent.datapath.pipeline.cookies import ROUND_FILE, invalidate_round
from agent.datapath.pipeline.policy_flows import ServiceGroups
from agent.net.model import NodeConfig
from runtime import log
from runtime.tasks import Supervisor

logger = log.get("agent")


class BaseSwitch(ABC):
    """The components that program br-int.

    ``programmer`` installs flows, groups and meters, and ``packet_ins`` dispatches packet-ins. ``pods``,
    ``policies`` and ``services`` declare flows; ``services`` is None if AntreaProxy is disabled.
    """

    def __init__(
        self, settings: Settings, node: NodeConfig, database: Database, bridge: OVSBridge, version: OVSVersion
    ) -> None:
        """Create the components and declare the static flows, without contacting the switch."""
        run_dir, rate = settings.run_dir, settings.config.packet_in_rate
        self.database = database
        self.bridge = bridge
        self.version = version
        self._connecting = False
        self.ids = ConjunctionIds(run_dir / "conjunction-ids")
        self.priorities = RulePriorities(run_dir / "rule-priorities")
        self.groups = GroupNumbers(run_dir / "group-numbers")
        if not (self.ids.trusted and self.priorities.trusted and self.groups.trusted):
            invalidate_round(run_dir / ROUND_FILE)
        self.packet_ins = PacketIns(rate, settings.config.namespace_limits.packet_in_percent)
        self.programmer = FlowProgrammer(
            bridge.management_socket,
            node,
            run_dir,
            unixctl=database.run_dir,
            last_round=bridge.round_number,
            packet_ins=self.packet_ins,
        )
        self.pods = PodConnectivity(self.programmer, node)
        self.pods.install_static()
        self.services = self._create_service_flows(node) if node.proxy else None
        self.policies = PolicyFlows(self.programmer, node, self.ids, self.priorities, rate, self.services)
        self.policies.install_static()
        self.when_back("the end of flow-restore-wait", bridge.clear_flow_restore_wait)
        self.when_back("the version of Open vSwitch", version.ask)

    @abstractmethod
    def _create_service_flows(self, node: NodeConfig) -> ServiceGroups:
        """Return the proxy's flows, which belong to a higher layer. See ``agent.assembly.Switch``."""

    def when_back(self, name: str, hook: Callable[[], Awaitable[object]]) -> None:
        """Register a hook that runs after vswitchd has restarted and its flows are restored."""
        self.programmer.restoration.on(Moment.AFTER_FLOWS, name, hook)

    async def _connect(self) -> None:
        if not self._connecting:
            self._connecting = True
            await self.programmer.start(timeout=None)

    async def has_other_layout(self) -> bool:
        """Connect to OVS, and return whether it forwards with flows whose tables have other numbers."""
        await self._connect()
        return await self.programmer.has_other_layout()

    async def synchronize(self, if_empty: Callable[[], None]) -> None:
        """Connect to OVS and reconcile its flows. The previous agent's other flows stay until ``prune``."""
        await self._connect()
        result = await self.programmer.synchronize(keep_unclaimed=True, if_empty=if_empty)
        self.ids.reserve(self.programmer.unclaimed_conjunctions())
        logger.info("The switch has been synchronized: %s", result)
        await self.bridge.clear_flow_restore_wait()

    async def prune(self) -> None:
        """Delete the previous agent's flows that this agent has not declared."""
        result = await self.programmer.prune()
        if result.total:
            logger.info("Removed %d stale flows", result.deleted)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("forwarding", lambda: self.bridge.keep_forwarding(lambda: self.programmer.has_flows))
