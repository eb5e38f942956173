"""Share each replica's health with the others, and stop serving agents if only this one has lost the API.

See "A replica without the Kubernetes API" in README.md.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from apis.antrea.health import MAX_FINDINGS, Finding
from apiserver.stores import Stores
from client import healthreport
from controller.core.replicas.contact import PERIOD, ApiContact
from controller.core.replicas.replication import Key, ReportReplicator
from runtime import health, log
from runtime.loopclock import loop_time

logger = log.get("controller.replicas")

TOPIC: Final = "health"
COMPONENT: Final = "replica"
TICK: Final = 1.0  # seconds between a replica's entries
FRESH: Final = 5.0  # seconds for which an entry shows that its replica can take agents
EXPIRY: Final = 30.0  # seconds for which its findings are reported
WATCHES_PER_TICK: Final = 200  # so that the other replicas do not get all agents at once

OUTDATED: Final = "this replica of antrea-controller has lost the Kubernetes API; use another one."
_FINDING: Final = health.Finding(
    COMPONENT,
    "This replica has lost the Kubernetes API, so it has sent its agents to the other replicas.",
    "Check the network between the replica's Node and kube-apiserver. The replica's log has the error.",
)


class ReplicaState(msgspec.Struct, frozen=True, omit_defaults=True):
    serving: bool = False  # it accepts agents
    steady: bool = False  # see `ApiContact.steady`
    findings: tuple[Finding, ...] = ()


class ReplicaHealth:
    """A replicated topic in which each replica sends only its own entry, so that a silent one's expires.

    ``name`` is this replica's Pod. ``is_running`` returns false while it starts or stops.
    """

    def __init__(
        self,
        name: str,
        exchange: ReportReplicator,
        contact: ApiContact,
        stores: Stores,
        is_running: Callable[[], bool],
    ) -> None:
        self.outdated = False  # other replicas have seen changes that this one may have missed
        self._key = ("", name)
        self._exchange = exchange
        self._contact = contact
        self._stores = stores
        self._is_running = is_running
        self._others: dict[str, tuple[float, ReplicaState]] = {}  # with the time of arrival
        exchange.topics[TOPIC] = self

    def findings(self) -> list[Finding]:
        """Return the findings of all replicas, failures first."""
        found = healthreport.current()
        for name, (_, state) in sorted(self._others.items()):
            found += [replace(each, replica=name) for each in state.findings[:MAX_FINDINGS]]
        return sorted(found, key=lambda each: each.severity != "failure")

    def refusal(self) -> str:
        """Return why this replica must not serve computed state, or "" if it may."""
        return OUTDATED if self.outdated else ""

    def check_ready(self) -> str | None:
        """Fail only while another replica serves, so that the Service always keeps an endpoint."""
        return OUTDATED if self.outdated and any(each.serving for each in self._fresh()) else None

    async def run(self) -> None:
        with health.reporting(lambda: [_FINDING] if self.outdated else []):
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._probe())
                while True:
                    self._tick()
                    await asyncio.sleep(TICK)

    async def _probe(self) -> None:
        while True:
            if self._others or self._exchange.has_followers or self.outdated:
                await self._contact.probe()
            else:
                self._contact.reset()
            await asyncio.sleep(PERIOD)

    def _tick(self) -> None:
        oldest = loop_time() - EXPIRY
        self._others = {name: entry for name, entry in self._others.items() if entry[0] >= oldest}
        if self.outdated and self._contact.restored:
            self.outdated = False
            logger.info("The Kubernetes API is reachable again, so this replica accepts agents")
        elif not self.outdated and self._contact.lost and any(each.steady for each in self._fresh()):
            self.outdated = True
            logger.warning("Another replica reaches the Kubernetes API, so this one sends its agents away")
        if self.outdated:
            watchers = (each for each in self._stores.all_watchers() if not each.closed)
            for watcher in islice(watchers, WATCHES_PER_TICK):
                watcher.close("this replica has lost the Kubernetes API")
        if self._exchange.has_followers:
            self._exchange.replicate(TOPIC, self._key)

    def _fresh(self) -> Iterator[ReplicaState]:
        return (state for arrived, state in self._others.values() if loop_time() - arrived <= FRESH)

    # --- the replicated topic ---

    def keys(self) -> Iterable[Key]:
        return [self._key]

    def word(self, key: Key) -> tuple[int, ReplicaState]:
        found = healthreport.current()
        if self.outdated:  # its failing watches have the same cause
            found = [each for each in found if each.cause == _FINDING.cause]
        serving = self._is_running() and not self.outdated
        state = ReplicaState(serving, serving and self._contact.steady, tuple(found[:MAX_FINDINGS]))
        return self._exchange.stamp(), state

    def learn(self, key: Key, stamp: int, value: Any) -> bool:
        """Store an entry, and return False so that it is not forwarded."""
        self._others[key[1]] = loop_time(), msgspec.convert(value, ReplicaState)
        return False
