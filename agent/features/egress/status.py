"""Write Egress statuses and events: which Node has the IP, or why none does.

The owning Node writes once its datapath is ready; for an unassigned IP, one elected agent does. Unchanged
statuses are not written. Patches carry a resourceVersion, which protects other conditions such as
IPAllocated.

During a partition, two Nodes may both claim an IP. Each rewrites an overwritten status after a delay, which
is much shorter on the majority side, so that side prevails. A static IP can be on two live Nodes for good, so
there the last writer prevails.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

import msgspec

from agent.features.egress.inputs import Egress, by_address
from agent.features.egress.model import changed_keys, parse_ip
from agent.net.model import IPAddress
from apis.antrea.egresses import Address, Assignment, EgressStatus
from apis.kubernetes.meta import Condition
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.informer import Informer
from client.resources import EGRESSES
from client.rest import RestClient
from compat.deprecation import renamed_argument
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.pace import paced
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

IP_ASSIGNED = "IPAssigned"
IP_CONFLICT = "IPConflict"  # present only while another host answers for an IP
REPORTER = "AntreaAgentEgressController"
INSIST, DOUBT = 1.0, 60.0  # seconds before rewriting a status: majority side, minority side
FLUSH_TIMEOUT = 2.0  # seconds
MOST_EVENTS = 1024  # queue limit; the oldest are dropped


def assignment(status: EgressStatus) -> Condition | None:
    """Return the IPAssigned condition, if any."""
    return next((one for one in status.conditions or () if one.type == IP_ASSIGNED), None)


def _conflict(status: EgressStatus) -> Condition:
    """Return the IPConflict condition, or one without a message."""
    absent = Condition(IP_CONFLICT, "False")
    return next((one for one in status.conditions or () if one.type == IP_CONFLICT), absent)


@dataclass(frozen=True, slots=True)
class Report:
    """The desired status of one address of an Egress. ``ip`` is empty if ``node`` is."""

    node: str = ""
    ip: str = ""
    problem: str = ""
    managed: bool = False  # only an IP from a pool gets a condition
    wanted: str | None = field(default=None, compare=False)  # the address that the Egress had at that time
    instead_of: str | None = field(default=None, compare=False)  # only while the status names this node
    listed: tuple[Address, ...] = ()  # ``Egress.listed`` at that time
    rival: str = ""  # the MAC address of another host that answers for ``ip``

    @property
    def condition(self) -> Condition | None:
        if self.problem:
            message = f"Failed to assign the IP to EgressNode: {self.problem}"
            return Condition(IP_ASSIGNED, "False", None, "AssignmentError", message)
        if self.managed and self.node:
            message = "EgressIP is successfully assigned to EgressNode"
            return Condition(IP_ASSIGNED, "True", None, "Assigned", message)
        return None

    def _merged(self, status: EgressStatus) -> tuple[Assignment, tuple[Assignment, ...], Condition | None]:
        """Apply this report. Return the first assigned address, all assignments, and IPAssigned."""
        if not self.listed:
            return Assignment(self.ip, self.node), (), self.condition
        entries = tuple(self._entry(address, status) for address in self.listed if address.ip)
        first = next((each for each in entries if each.egress_node), Assignment())
        return first, entries, _summary(entries, len(self.listed)) if entries else self.condition

    def _entry(self, address: Address, status: EgressStatus) -> Assignment:
        if status.is_refused(address):
            return Assignment(address.ip, message="it is not allocated; see the IPAllocated condition")
        if address.ip == self.wanted:
            return Assignment(address.ip, self.node, self.problem)
        return status.assignment(address.ip)

    def _conflicts(self, status: EgressStatus) -> str:
        """Return the message of IPConflict. It has one clause for each IP, which that IP's Node maintains."""
        others = {address.ip for address in self.listed} - {self.wanted}
        clauses = [
            each for each in _conflict(status).message.split("; ") if each and each.split()[0] in others
        ]
        if self.rival:
            clauses.append(f"{self.ip} is also claimed by the host with MAC address {self.rival}")
        return "; ".join(sorted(clauses))

    def is_in(self, status: EgressStatus) -> bool:
        """Return whether ``status`` already matches this report, ignoring timestamps."""
        there, (first, entries, wanted) = assignment(status), self._merged(status)
        return (
            wanted == (there and msgspec.structs.replace(there, last_transition_time=None))
            and first == Assignment(status.egress_ip, status.egress_node)
            and entries == (status.assignments or ())
            and self._conflicts(status) == _conflict(status).message
        )

    def patch(self, egress: Egress) -> dict[str, Any]:
        """Return the status patch, conditional on the Egress's resourceVersion."""
        first, entries, wanted = self._merged(egress.status)
        conditions = [] if wanted is None else [wanted]
        for one in egress.status.conditions or ():
            if one.type not in (IP_ASSIGNED, IP_CONFLICT):
                conditions.append(one)
            elif wanted is not None and one.type == IP_ASSIGNED:
                kept = one.last_transition_time if one.status == wanted.status else None
                wanted.last_transition_time = kept
        now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        if wanted is not None and wanted.last_transition_time is None:
            wanted.last_transition_time = now
        if message := self._conflicts(egress.status):
            since = _conflict(egress.status).last_transition_time or now
            conditions.append(Condition(IP_CONFLICT, "True", since, "ClaimedByAnotherHost", message))
        status: dict[str, Any] = {
            "egressNode": first.egress_node,
            "egressIP": first.egress_ip,
            "conditions": conditions,
        }
        if entries or egress.status.assignments:
            status["assignments"] = entries or None
        return {"metadata": {"resourceVersion": egress.version}, "status": status}


def _summary(entries: Sequence[Assignment], total: int) -> Condition:
    """Return the IPAssigned condition of an Egress with lists."""
    assigned = sum(bool(each.egress_node) for each in entries)
    missing = (
        f"{each.egress_ip}: {each.message or 'on no Node'}" for each in entries if not each.egress_node
    )
    message = "; ".join((f"{assigned} of {total} Egress IPs are assigned to Nodes", *missing))
    if assigned == total:
        return Condition(IP_ASSIGNED, "True", None, "Assigned", message)
    return Condition(
        IP_ASSIGNED, "False", None, "PartiallyAssigned" if assigned else "AssignmentError", message
    )


@dataclass(slots=True)
class _Refusal:
    """Retry state for a status update that the API server rejected."""

    report: Report
    backoff: Backoff
    until: float = 0.0  # when it is tried again


class Reporter:
    """Writes the latest desired Egress statuses, with retries. Start it with ``run``."""

    @renamed_argument("hears_most", "sees_majority")
    def __init__(
        self,
        client: RestClient,
        node: str,
        egresses: Informer[Egress],
        sees_majority: Callable[[], bool],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create the reporter. ``sees_majority`` returns whether gossip shows most Nodes as alive."""
        self.alive: Collection[str] = ()  # the live Nodes; set it before ``report``
        self._client = client
        self._hears_most = sees_majority
        self._clock = clock
        self._said: dict[str, tuple[Report, float]] = {}  # what was written last, and when
        self._refused: dict[str, _Refusal] = {}
        self._yielded: dict[str, str] = {}  # the other Node that has a static IP and keeps its status
        self._node = node
        self._egresses = egresses
        self._reports: Mapping[str, Report] = {}
        self._rivals: Mapping[IPAddress, str] = {}
        self._unchecked: dict[str, None] = {}  # the keys whose status may differ from their report, in order
        self._written: dict[str, str] = {}  # the last patched resourceVersion; the watch delivers the next
        self._events: deque[tuple[Subject, dict[str, Any]]] = deque(maxlen=MOST_EVENTS)
        self._loop = ReconcileLoop(
            "egress-status",
            self._write_all,
            expected=(ConnectionFailed,),
            log_level=log.V(1),
            severity=Severity.WARNING,
        )
        egresses.on_object(self._egress_changed)
        egresses.on_change(self._loop.trigger)

    def _egress_changed(self, name: str, old: Egress | None, new: Egress | None) -> None:
        self._unchecked |= {key: None for key in by_address([new] if new else ()) if key in self._reports}

    def report(self, reports: Mapping[str, Report]) -> None:
        """Replace the statuses that this agent should write, by ``Egress.key``."""
        before, self._reports = self._reports, {key: self._with_rival(each) for key, each in reports.items()}
        self._unchecked |= dict.fromkeys((*changed_keys(before, self._reports), *self._yielded))
        self._loop.trigger()

    def report_conflicts(self, rivals: Mapping[IPAddress, str]) -> None:
        """Replace the MAC addresses of the other hosts that answer for this Node's IPs."""
        self._rivals = rivals
        self.report(self._reports)

    def _with_rival(self, report: Report) -> Report:
        rival = self._rivals.get(parse_ip(report.ip), "") if self._rivals and report.ip else ""
        return report if rival == report.rival else replace(report, rival=rival)

    def event(self, egress: Egress, *, assigned: bool) -> None:
        """Queue an IPAssigned or IPUnassigned Event for the Egress."""
        if assigned:
            reason, note = (
                "IPAssigned",
                f"Assigned Egress {egress.name} with IP {egress.text} on Node {self._node}",
            )
        else:
            reason = "IPUnassigned"
            note = f"Unassigned Egress {egress.name} with IP {egress.text} from Node {self._node}"
        self._queue_event(egress, reason, note, "Normal")

    def connections_lost(self, egress: Egress, message: str) -> None:
        """Queue a warning that the Egress's IP has moved without some of its connections."""
        self.warn(egress, "HandoverIncomplete", message)

    def move_delayed(self, egress: Egress, message: str) -> None:
        """Queue a warning that the Egress's IP cannot move, because of another Node's agent."""
        self.warn(egress, "HandoverDelayed", f"{message}; check that Node's agent with antctl status")

    def warn(self, egress: Egress, reason: str, message: str) -> None:
        logger.warning("Egress %s: %s", egress.name, message)
        self._queue_event(egress, reason, message, "Warning")

    async def flush_events(self) -> None:
        """Try once to send the queued Events, after ``run`` has been cancelled."""
        with suppress(ConnectionFailed, TimeoutError):
            await wait_for(self._send_events(), FLUSH_TIMEOUT)

    def _queue_event(self, egress: Egress, reason: str, note: str, kind: str) -> None:
        about = Subject(EGRESSES.api_version, "Egress", egress.name, egress.uid)
        made = event(about, REPORTER, self._node, "NodeAssignment", reason, note, kind)
        self._events.append((about, made))
        self._loop.trigger()

    async def run(self) -> None:
        """Write statuses and events until cancelled."""
        await self._loop.run()

    def _egress(self, key: str) -> Egress | None:
        egress = self._egresses.objects.get(key.partition("/")[0])
        return egress and by_address([egress]).get(key)

    def _pause(self, name: str, report: Report) -> float:
        """Return the seconds to wait before repeating a rejected or overwritten status; 0 for a new one."""
        if (refusal := self._refused.get(name)) is not None and refusal.report == report:
            return max(0.0, refusal.until - self._clock())
        said, when = self._said.get(name, (None, 0.0))
        if said != report:
            return 0.0
        return max(0.0, when + (INSIST if self._hears_most() else DOUBT) - self._clock())

    def _yields(self, name: str, report: Report, egress: Egress) -> bool:
        """Return whether another live Node has overwritten this report of a static IP, and warn once."""
        said, _ = self._said.get(name, (None, 0.0))
        other = egress.holder
        if (
            report.managed
            or not report.node
            or said != report
            or other == self._node
            or other not in self.alive
        ):
            self._yielded.pop(name, None)
            return False
        if self._yielded.get(name) != other:
            self._yielded[name] = other
            message = f"{report.ip} is on Node {self._node} and on Node {other}; remove it from one of them"
            self.warn(egress, "DuplicateIP", message)
        return True

    def _patience(self) -> float | None:
        """Return the seconds until the next retry, if any. Never 0, because the watch may lag."""
        tried = self._reports.keys() & self._unchecked.keys() & {*self._said, *self._refused}
        waits = [self._pause(name, self._reports[name]) for name in tried]
        return max(0.2, min(waits)) if waits else None

    async def _write_all(self) -> float | None:
        """Write all outdated Egress statuses, and return the seconds until a retry is due, if any.

        A rejected status does not delay the others.
        """
        for kept in (self._written, self._said, self._refused, self._yielded):
            for name in kept.keys() - self._reports.keys():
                del kept[name]
        async for name in paced(list(self._unchecked)):
            report, egress = self._reports.get(name), self._egress(name)
            if report is None or egress is None or report.is_in(egress.status):
                del self._unchecked[name]
                self._yielded.pop(name, None)
                continue
            if self._written.get(name) == egress.version:
                continue
            if report.wanted not in (None, egress.text) or report.listed != egress.listed:
                continue  # the IP has changed; a new report will follow
            if report.instead_of not in (None, egress.holder):
                continue  # another node has the address by now
            if self._yields(name, report, egress):
                del self._unchecked[name]
                continue
            if self._pause(name, report):
                continue
            try:
                path = EGRESSES.path(egress.name, subresource="status")
                await self._client.patch(path, report.patch(egress))
                self._written |= dict.fromkeys(by_address([egress]), egress.version)
                self._said[name] = report, self._clock()
                self._refused.pop(name, None)
            except ApiError as error:
                if error.status not in (404, 409):  # the watch will deliver the change
                    logger.warning("The status of Egress %s cannot be written: %s", egress.name, error)
                    self._put_off(name, report)
        await self._send_events()
        return self._patience()

    def _put_off(self, name: str, report: Report) -> None:
        refusal = self._refused.setdefault(name, _Refusal(report, Backoff(initial=0.2, maximum=30.0)))
        refusal.report, refusal.until = report, self._clock() + refusal.backoff.next()

    async def _send_events(self) -> None:
        """Send the queued Events. Rejected ones are not retried."""
        while self._events:
            about, made = self._events[0]
            try:
                await self._client.create(about.path, made)
            except ApiError as error:
                logger.warning("An event about Egress %s was refused: %s", about.name, error)
            self._events.popleft()
