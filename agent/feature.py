"""What a feature of the agent is, and the moments of an agent's life at which it has something to say.

    class Greeting(Feature):                      # in the file feature.py of the feature's folder
        gates = ("Greeting",)                     # a row of runtime/features.py

        def __init__(self, agent: Agent) -> None:
            super().__init__(agent)
            agent.switch.programmer.want("greeting", flows)
            self.answers = {"/greeting": self.greet}

``agent/features.py`` lists them. ``Features`` leads those that the configuration wants through their moments,
each in the order of that list.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from prometheus_client.registry import Collector

from agent.config import Settings
from agent.localapi.answers import Answer
from agent.pipeline.client import ProgrammerError
from agent.shared import Agent
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import OnCrash, Supervisor

logger = log.get("agent")


class Feature:
    """Every moment may be left out. ``gates``: the feature gates that have an effect here."""

    gates: ClassVar[tuple[str, ...]] = ()
    on_external_nodes: ClassVar[bool] = False  # whether machines outside of the cluster have it, too

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        """Whether this agent has the feature: one of its gates is on, or it has none."""
        return not cls.gates or any(map(settings.gates.enabled, cls.gates))

    @classmethod
    async def tidy(cls, agent: Agent) -> None:
        """Where it is not wanted: removes what an earlier agent, which had it, left in the host. It runs
        beside everything else, and again when it raises."""

    def __init__(self, agent: Agent) -> None:
        """Wants the flows that always hold. Nothing of the host or the switch is touched yet."""
        self.agent = agent
        self.answers: Mapping[str, Answer] = {}  # of the local API, by path
        self.figures: Sequence[Collector] = ()  # for /metrics

    async def restore(self) -> None:
        """Wants what follows from the disk and from OVSDB. The switch keeps the earlier agent's flows."""

    def switch_is_empty(self) -> None:
        """No earlier agent left flows, and the first ones are about to be sent."""

    def start(self, supervisor: Supervisor) -> None:
        """The switch has what is wanted: goes on from here."""

    async def known(self) -> None:
        """Returns once everything that the feature needs is wanted."""

    def forget(self) -> None:
        """Every feature has returned from ``known``: what only earlier agents wanted can go."""

    async def removed(self) -> None:
        """It has gone from the switch, and its numbers can be given out again."""

    async def before_traffic(self, pod_uid: str) -> bool:
        """What a pod whose policies are in force waits for before its first packet; not for long. Whether it
        may start, or the runtime has to try again."""
        return True

    async def datapath_is_back(self) -> None:
        """vswitchd was restarted, and has its flows again."""


class Features:
    """Those that are wanted, made in the order of the list: each finds the earlier ones in ``agent``."""

    def __init__(self, kinds: Iterable[type[Feature]], agent: Agent) -> None:
        self._agent = agent
        self._off: list[type[Feature]] = []
        self._made: list[Feature] = []
        for kind in kinds:
            if agent.settings.external and not kind.on_external_nodes:
                continue
            if kind.wanted(agent.settings):
                feature = kind(agent)
                self._made.append(feature)
                agent.features.append(feature)
                agent.offer(feature.answers, feature.figures)
                agent.switch.when_back(kind.__name__, feature.datapath_is_back)
            else:
                self._off.append(kind)

    async def restore(self) -> None:
        for feature in self._made:
            await feature.restore()

    def switch_is_empty(self) -> None:
        for feature in self._made:
            feature.switch_is_empty()

    def start(self, supervisor: Supervisor) -> None:
        for kind in self._off:
            supervisor.start(f"no-{kind.__name__}", functools.partial(kind.tidy, self._agent))
        for feature in self._made:
            feature.start(supervisor)
        supervisor.start("prune", self._prune, OnCrash.REPORT)

    async def _prune(self) -> None:
        """Removes what an earlier agent left and nobody wants, once everybody has had a chance to want it."""
        for feature in self._made:
            await feature.known()
        for feature in self._made:
            feature.forget()
        backoff = Backoff()
        while True:
            try:
                await self._agent.switch.prune()
                break
            except ProgrammerError as error:
                logger.warning("What an earlier agent has left stays for now: %s", error)
                await backoff.wait()
        for feature in self._made:
            await feature.removed()
