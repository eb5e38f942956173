"""The base class of agent features, and their lifecycle hooks.

    class Greeting(Feature):                      # in the file feature.py of the feature's folder
        gates = ("Greeting",)                     # a row of runtime/features.py

        def __init__(self, agent: Agent) -> None:
            super().__init__(agent)
            agent.switch.programmer.set_flows("greeting", flows)
            self.api_handlers = {"/greeting": self.greet}

``agent/registry.py`` lists the features. ``Features`` calls the hooks of the enabled ones in that order.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from prometheus_client.registry import Collector

from agent.config import Settings
from agent.core.api.handlers import Handler
from agent.core.context import Agent
from agent.datapath.pipeline.client import ProgrammerError
from runtime import health, log
from runtime.backoff import Backoff
from runtime.tasks import OnCrash, Supervisor

logger = log.get("agent")

EARLY_START_TIMEOUT = 30.0  # seconds


class Feature:
    """A feature of the agent. All hooks are optional. ``gates`` lists the feature gates that it uses."""

    gates: ClassVar[tuple[str, ...]] = ()
    on_external_nodes: ClassVar[bool] = False  # whether it also runs on ExternalNodes
    # Whether established connections need flows that it builds from the Kubernetes API. If tables are
    # renumbered or the agent takes over from upstream's, it starts before the first flows are sent, and its
    # commits are deferred until then.
    starts_early = False
    host_tables: Sequence[
        str
    ] = ()  # nftables tables that it needs, but that ``wait_synced`` does not wait for

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        """Return whether the feature is enabled: one of its gates is on, or it has none."""
        return not cls.gates or any(map(settings.gates.enabled, cls.gates))

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        """Remove the host state of a feature that is now disabled. Runs in the background, with retries."""

    def __init__(self, agent: Agent) -> None:
        """Create the feature and declare its static flows. Must not change the host or the switch."""
        self.agent = agent
        self.api_handlers: Mapping[str, Handler] = {}  # of the local API, by path
        self.metric_collectors: Sequence[Collector] = ()  # for /metrics

    async def restore(self) -> None:
        """Declare flows from the state on disk and in OVSDB. OVS still has the previous agent's flows."""

    def switch_is_empty(self) -> None:
        """Called before the first flows are sent, if the switch has none from a previous agent."""

    def start(self, supervisor: Supervisor) -> None:
        """Start the feature's tasks. The declared flows are installed by now, but see ``starts_early``."""

    async def wait_synced(self) -> None:
        """Wait until the feature has declared its complete desired state."""

    def drop_stale_state(self) -> None:
        """Drop state that only the previous agent needed. Called once all features are synced."""

    async def after_prune(self) -> None:
        """Called after stale flows are removed from the switch, when their IDs can be reused."""

    async def before_traffic(self, pod_uid: str) -> bool:
        """Briefly delay a new Pod's traffic after its policies are realized. Return whether the Pod may
        start; otherwise the runtime retries.
        """
        return True

    async def on_ovs_restart(self) -> None:
        """Called after vswitchd has restarted and its flows are reinstalled, and after the gateway device
        has been recreated.
        """

    def findings(self) -> Iterable[health.Finding]:
        """Return the feature's lasting problems. Called every few seconds, so it must not do I/O."""
        return ()


class Features:
    """Creates the enabled features and calls their lifecycle hooks.

    They are created in list order, so that each can look up earlier ones with ``agent.find``.
    """

    def __init__(self, kinds: Iterable[type[Feature]], agent: Agent) -> None:
        self._agent = agent
        self._off: list[type[Feature]] = []
        self._made: list[Feature] = []
        self._started_early: list[Feature] = []
        for kind in kinds:
            if agent.settings.external and not kind.on_external_nodes:
                continue
            if kind.is_enabled(agent.settings):
                feature = kind(agent)
                self._made.append(feature)
                agent.features.append(feature)
                agent.offer(feature.api_handlers, feature.metric_collectors)
                agent.switch.when_back(kind.__name__, feature.on_ovs_restart)
            else:
                self._off.append(kind)

    async def restore(self) -> None:
        for feature in self._made:
            await feature.restore()

    def switch_is_empty(self) -> None:
        for feature in self._made:
            feature.switch_is_empty()

    async def start_early(self, supervisor: Supervisor) -> None:
        """Start the features with ``starts_early``, and wait a limited time for their flows."""
        self._started_early = [feature for feature in self._made if feature.starts_early]
        for feature in self._started_early:
            feature.start(supervisor)
        try:
            async with asyncio.timeout(EARLY_START_TIMEOUT):
                for feature in self._started_early:
                    await feature.wait_synced()
        except TimeoutError:
            logger.warning(
                "Nodes, Services or Egresses have not synced within %g s, and all flows are being replaced: "
                "their traffic stops until they have. Check the connection to the Kubernetes API",
                EARLY_START_TIMEOUT,
            )

    def start(self, supervisor: Supervisor) -> None:
        # First, so that the first AntreaAgentInfo has the features' findings.
        supervisor.start("health", lambda: health.keep_reporting(*(each.findings for each in self._made)))
        for kind in self._off:
            supervisor.start(f"no-{kind.__name__}", functools.partial(kind.clean_up_disabled, self._agent))
        for feature in self._made:
            if feature not in self._started_early:
                feature.start(supervisor)
        supervisor.start("conntrack", self._agent.conntrack.run)
        supervisor.start("prune", self._prune, OnCrash.REPORT)

    async def _prune(self) -> None:
        """Remove the previous agent's stale flows once all features have declared their desired state."""
        for feature in self._made:
            await feature.wait_synced()
        for feature in self._made:
            feature.drop_stale_state()
        backoff = Backoff()
        while True:
            try:
                await self._agent.switch.prune()
                break
            except ProgrammerError as error:
                logger.warning("Failed to remove stale flows, retrying: %s", error)
                await backoff.wait()
        self._agent.conntrack.note_synced()
        for feature in self._made:
            await feature.after_prune()
        logger.info("All features are synced")
