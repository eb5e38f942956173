"""Report the state of BGP sessions, and rejected settings, as metrics, Events and findings."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from typing import Any

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.features.bgp.bird import Bird, BirdError, installed_version
from agent.features.bgp.health import BGPHealth
from agent.features.bgp.peering import Peering, Session
from client.errors import ApiError, ConnectionFailed
from client.events import event
from client.resources import GROUP_EVENTS
from client.rest import RestClient
from runtime import log, metrics
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, WorkQueue

logger = log.get(__name__)

POLL = 0.5  # seconds; shorter than BIRD's delay before it reconnects
ESTABLISHED, IDLE, UNKNOWN = "Established", "Idle", "Unknown"
_STATES = (IDLE, "Connect", "Active", "OpenSent", "OpenConfirm", ESTABLISHED)

_UP = metrics.define(
    "gauge", "antrea_agent_bgp_session_up", "1 if the BGP session is established, otherwise 0.", "peer", "asn"
)
_DOWNS = metrics.define(
    "counter", "antrea_agent_bgp_session_down_total", "Times that the BGP session went down.", "peer", "asn"
)


class SessionMonitor(Collector):
    def __init__(self, bird: Bird, kube: RestClient, node: str) -> None:
        self._bird, self._kube, self._node = bird, kube, node
        self.health = BGPHealth()
        self._peering: Peering | None = None
        self._states: dict[str, str] = {}  # by session name
        self._downs: Counter[str] = Counter()
        self._loop = ReconcileLoop("bgp-sessions", self._poll)
        # Only the latest unsent Event per session or problem is kept, which bounds the backlog.
        self._unsent: dict[str, dict[str, Any]] = {}
        self._events: WorkQueue[str] = WorkQueue(
            self._send, name="bgp-events", expected=(ApiError, ConnectionFailed), workers=1, cooldown=1
        )

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("bgp-sessions", self._run)
        supervisor.start("bgp-events", self._events.run)

    async def _run(self) -> None:
        self.health.installed_version = await asyncio.to_thread(installed_version)
        await self._loop.run()

    def set_peering(self, peering: Peering | None) -> None:
        """Replace the monitored sessions, and report new problems."""
        reported = self._peering.problems if self._peering else []
        self._peering = peering
        for name in self._states.keys() - (peering.sessions if peering else ()):
            del self._states[name], self._downs[name]
        if peering is not None:
            for problem in peering.problems:
                if problem not in reported:
                    self._warn(peering, problem, "InvalidBGPConfiguration", problem)
            self._loop.trigger()

    def state(self, session: Session) -> str:
        return self._states.get(session.name, UNKNOWN)

    async def _poll(self) -> float | None:
        try:
            protocols, failure = await self._bird.protocols(), ""
        except BirdError as error:
            protocols, failure = {}, str(error)
        if (peering := self._peering) is None:
            self.health.update(None, {}, None)
            return None
        errors = {}
        for name, session in peering.sessions.items():
            info = protocols[name].info if name in protocols else failure
            state, _, cause = info.partition(" ")
            if state not in _STATES:
                state, cause = UNKNOWN if failure else IDLE, info
            if state != ESTABLISHED:
                errors[name] = "" if failure else cause
            previous, self._states[name] = self.state(session), state
            subject = f"the session with {session.endpoint} (AS {session.peer.asn})"
            if previous == ESTABLISHED != state:
                self._downs[name] += 1
                self._warn(peering, name, "BGPSessionDown", f"{subject} is down: {cause or state}")
            elif previous != ESTABLISHED == state:
                logger.info("BGPPolicy %s: %s is established", peering.policy.metadata.name, subject)
        self.health.update(peering, errors, None if failure else self._bird.version)
        return POLL

    def _warn(self, peering: Peering, key: str, reason: str, message: str) -> None:
        subject, note = peering.policy.subject, f"Node {self._node}: {message}"
        logger.warning("BGPPolicy %s: %s", subject.name, message)
        self._unsent[key] = event(subject, "antrea-agent", self._node, "Peering", reason, note, "Warning")
        self._events.add_unless_waiting(key)

    async def _send(self, key: str) -> None:
        if (body := self._unsent.get(key)) is None:
            return
        try:
            await self._kube.create(GROUP_EVENTS.path(namespace=body["metadata"]["namespace"]), body)
        except ApiError as error:
            if error.status != 409:  # on a conflict, an earlier attempt has succeeded
                raise
        if self._unsent[key] is body:
            del self._unsent[key]

    def collect(self) -> Iterator[Metric]:
        sessions = self._peering.sessions.values() if self._peering else ()
        labeled = [((each.endpoint, str(each.peer.asn)), each) for each in sessions]
        yield _UP.samples((labels, int(self.state(each) == ESTABLISHED)) for labels, each in labeled)
        yield _DOWNS.samples((labels, self._downs[each.name]) for labels, each in labeled)
