"""What an agent writes into Egresses: who has the address, or why nobody has it; and the events about it.

The node with the address writes, once packets can leave with it. Where no node has it one elected agent does,
and where another has it that one. Nothing is written that is there already. Conditions of others, such as the
controller's IPAllocated, stay as they are: a write says which version it is made from, and fails on another.

Two nodes that do not hear of each other may both have an address and both say so. Who is contradicted insists
after a while: soon if it hears of most nodes, so that the other one, which does not, has the last word for a
moment at the most.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from agent.egress.inputs import Egress
from apis.antrea.egresses import EgressStatus
from apis.kubernetes.meta import Condition
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.resources import EGRESSES
from client.rest import RestClient
from client.table import Table
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

IP_ASSIGNED = "IPAssigned"
REPORTER = "AntreaAgentEgressController"
INSIST, DOUBT = 1.0, 60.0  # seconds until a status that was contradicted is written again
MOST_EVENTS = 1024  # that wait to be sent; of more the oldest are given up


def assignment(status: EgressStatus) -> Condition | None:
    """The condition that is the agents'."""
    return next((one for one in status.conditions or () if one.type == IP_ASSIGNED), None)


@dataclass(frozen=True, slots=True)
class Report:
    """What the status of an Egress has to say. Without a node there is no address either."""

    node: str = ""
    ip: str = ""
    problem: str = ""
    managed: bool = False  # the address is of a pool: only then there is a condition
    wanted: str | None = field(default=None, compare=False)  # the address that the Egress had at that time
    instead_of: str | None = field(default=None, compare=False)  # only while the status names this node

    @property
    def condition(self) -> Condition | None:
        if self.problem:
            message = f"Failed to assign the IP to EgressNode: {self.problem}"
            return Condition(IP_ASSIGNED, "False", None, "AssignmentError", message)
        if self.managed and self.node:
            message = "EgressIP is successfully assigned to EgressNode"
            return Condition(IP_ASSIGNED, "True", None, "Assigned", message)
        return None

    def is_in(self, status: EgressStatus) -> bool:
        """Whenever it was written."""
        there, wanted = assignment(status), self.condition
        same = (there is None) == (wanted is None) and (
            there is None
            or wanted is None
            or (there.status, there.reason, there.message) == (wanted.status, wanted.reason, wanted.message)
        )
        return same and (status.egress_node, status.egress_ip) == (self.node, self.ip)

    def patch(self, egress: Egress) -> dict[str, Any]:
        """For the status subresource of this very version."""
        wanted = self.condition
        conditions = [] if wanted is None else [wanted]
        for one in egress.status.conditions or ():
            if one.type != IP_ASSIGNED:
                conditions.append(one)
            elif wanted is not None:
                kept = one.last_transition_time if one.status == wanted.status else None
                wanted.last_transition_time = kept
        if wanted is not None and wanted.last_transition_time is None:
            wanted.last_transition_time = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        return {
            "metadata": {"resourceVersion": egress.version},
            "status": {"egressNode": self.node, "egressIP": self.ip, "conditions": conditions},
        }


@dataclass(slots=True)
class _Refusal:
    """A report that the API has not taken."""

    report: Report
    backoff: Backoff
    until: float = 0.0  # when it is tried again


class Reporter:
    """Writes what it was told last, again and again until it is there. ``run`` it."""

    def __init__(
        self,
        client: RestClient,
        node: str,
        egresses: Table[Egress],
        hears_most: Callable[[], bool],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """``hears_most``: whether this node knows most of the others to be alive."""
        self._client = client
        self._hears_most = hears_most
        self._clock = clock
        self._said: dict[str, tuple[Report, float]] = {}  # what was written last, and when
        self._refused: dict[str, _Refusal] = {}
        self._node = node
        self._egresses = egresses
        self._reports: Mapping[str, Report] = {}
        self._written: dict[
            str, str
        ] = {}  # which version of an Egress has been written to: its next one follows
        self._events: deque[tuple[Subject, dict[str, Any]]] = deque(maxlen=MOST_EVENTS)
        self._wake = asyncio.Event()
        egresses.on_change(self._wake.set)

    def report(self, reports: Mapping[str, Report]) -> None:
        """By the Egress's name: of those that are this agent's to write, all."""
        self._reports = reports
        self._wake.set()

    def event(self, egress: Egress, *, assigned: bool) -> None:
        """Tell whoever describes the Egress."""
        if assigned:
            reason, note = (
                "IPAssigned",
                f"Assigned Egress {egress.name} with IP {egress.text} on Node {self._node}",
            )
        else:
            reason = "IPUnassigned"
            note = f"Unassigned Egress {egress.name} with IP {egress.text} from Node {self._node}"
        about = Subject(EGRESSES.api_version, "Egress", egress.name, egress.uid)
        made = event(about, REPORTER, self._node, "NodeAssignment", reason, note)
        self._events.append((about, made))
        self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it."""
        backoff = Backoff(initial=0.2, maximum=30.0)
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._patience()):
                    await self._wake.wait()
            self._wake.clear()
            if await self._write_all():
                backoff.reset()
            else:
                await backoff.wait()
                self._wake.set()

    def _pause(self, name: str, report: Report) -> float:
        """How many seconds this agent waits before it repeats what was refused or contradicted; 0 where it
        says something new."""
        if (refusal := self._refused.get(name)) is not None and refusal.report == report:
            return max(0.0, refusal.until - self._clock())
        said, when = self._said.get(name, (None, 0.0))
        if said != report:
            return 0.0
        return max(0.0, when + (INSIST if self._hears_most() else DOUBT) - self._clock())

    def _patience(self) -> float | None:
        """Until the first of those that wait to be repeated. Never at once: the watch may be a bit behind."""
        waits = [
            self._pause(name, report)
            for name, report in self._reports.items()
            if (name in self._said or name in self._refused)
            and (egress := self._egresses.objects.get(name)) is not None
            and not report.is_in(egress.status)
        ]
        return max(0.2, min(waits)) if waits else None

    async def _write_all(self) -> bool:
        """Whether the API was reached. What it refuses has a pause of its own, and keeps nobody waiting."""
        for kept in (self._written, self._said, self._refused):
            for name in kept.keys() - self._reports.keys():
                del kept[name]
        for name, report in list(self._reports.items()):
            egress = self._egresses.objects.get(name)
            if egress is None or report.is_in(egress.status) or self._written.get(name) == egress.version:
                continue
            if report.wanted not in (None, egress.text):
                continue  # it has another address by now, and what to say of that follows
            if report.instead_of not in (None, egress.status.egress_node):
                continue  # another node has the address by now
            if self._pause(name, report):
                continue
            try:
                path = EGRESSES.path(name, subresource="status")
                await self._client.patch(path, report.patch(egress))
                self._written[name] = egress.version
                self._said[name] = report, self._clock()
                self._refused.pop(name, None)
            except ConnectionFailed:
                return False
            except ApiError as error:
                if error.status not in (404, 409):  # it has changed, which the watch is about to tell
                    logger.warning("The status of Egress %s cannot be written: %s", name, error)
                    self._put_off(name, report)
        return await self._send_events()

    def _put_off(self, name: str, report: Report) -> None:
        refusal = self._refused.setdefault(name, _Refusal(report, Backoff(initial=0.2, maximum=30.0)))
        refusal.report, refusal.until = report, self._clock() + refusal.backoff.next()

    async def _send_events(self) -> bool:
        """Events are for people: one that is refused is not worth another attempt."""
        while self._events:
            about, made = self._events[0]
            try:
                await self._client.create(about.path, made)
            except ConnectionFailed:
                return False
            except ApiError as error:
                logger.warning("An event about Egress %s was refused: %s", about.name, error)
            self._events.popleft()
        return True
