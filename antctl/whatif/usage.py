"""Mark the closing connections that recorded flows use.

Flows are matched with the entries of a report, not with the model, because a team gets only the entries.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache
from ipaddress import ip_network
from typing import Final

import msgspec

from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.repository.kinds import PODS, WORDS
from antctl.repository.state import State
from apis.addresses import to_bytes
from apis.flow import words
from apis.flow.outcome import ANSWERED, UNKNOWN
from apis.flow.query import HIDDEN, MAX_LIMIT, FlowList, FlowQuery, FlowSum, unserved
from apis.flow.workloads import workload_name
from apis.wildcards import Wildcard
from computation.nonpod_members import node_addresses
from computation.pods import ENDED
from computation.reachability import dimensions
from computation.reachability.comparing import CLOSES, MAY_CLOSE
from computation.reachability.members import Member
from computation.reachability.snapshot import declared_ports
from computation.whatif.changes import LAYER_7, OUTSIDE, UNDECLARED_PORTS, Change, Usage
from computation.whatif.findings import NOTE, Finding
from computation.whatif.listing import OWN_NODE
from computation.whatif.report import Report
from runtime import clock
from runtime.text import abbreviate

TIMEOUT: Final = 15.0  # seconds

_PROTOCOLS: Final = {1: "ICMP", 2: "IGMP", 6: "TCP", 17: "UDP", 58: "ICMP", 132: "SCTP"}
_REFUSALS: Final = {403: "you may not read these flows", 404: "no flow aggregator is installed"}
_CLAUSE: Final = re.compile(r"the (domain name|Service) is (not )?(.+?)(?: (?:unless it is|but not) (.+))?")


def mark(session: Session, report: Report, now: State, then: State) -> None:
    """Set ``in_use`` on the report's closing changes, and add notes on which flows were checked."""
    closing = [each for each in report.changes if each.change in (CLOSES, MAY_CLOSE)]
    if not closing:
        return
    try:
        found = _query(session, _common_namespace(closing, now))
    except (CommandError, msgspec.DecodeError, UnicodeError) as error:
        notes = [f"connections in use are not marked: {error}"]
    else:
        matcher = _Matcher(closing, now, then)
        for flow in found.items:
            matcher.add(flow)
        notes = list(_notes(found, matcher))
    report.findings += (Finding(NOTE, "", "", each) for each in notes)


def _common_namespace(changes: Sequence[Change], state: State) -> str:
    """Return a Namespace that has one side of every change, if any. A team may read only its own flows."""
    common = {key[1] for key in state.objects if key[0] is PODS}
    if len(common) > 1:
        for each in changes:
            sides = ({name.partition("/")[0] for name in side} for side in (each.sources, each.destinations))
            common &= {side.pop() for side in sides if len(side) == 1}
    return min(common, default="")


def _query(session: Session, namespace: str) -> FlowList:
    """Return the sums of the allowed flows, without those that are known not to have been established."""
    query = FlowQuery(
        namespace=namespace, allowed=True, outcome=f"{ANSWERED},{UNKNOWN}", top="connections", limit=MAX_LIMIT
    )
    answer = session.request(query.path(), query.parameters(), silence=TIMEOUT)
    if answer.status >= 400:
        raise CommandError(_REFUSALS.get(answer.status) or unserved(answer.status, status_message(answer)))
    return msgspec.json.decode(answer.body, type=FlowList)


def _notes(found: FlowList, matcher: _Matcher) -> Iterator[str]:
    if found.problem:
        yield f"recent flows are missing: {found.problem}"
    if not found.items:
        yield "connections in use are not marked: the flow store has no allowed flows that connected"
        return
    first = _timestamp(min(each.flow_start_seconds for each in found.items))
    last = _timestamp(max(each.flow_end_seconds for each in found.items))
    yield f"connections in use are marked from the flows that the store retains, which span {first} to {last}"
    if not found.has_outcomes:
        yield "refused and unanswered connections are marked too: upgrade the flow aggregator"
    if found.more:
        yield f"only the {len(found.items):,} most frequent flows were checked: others may be in use"
    if gone := sorted(matcher.unknown):
        yield f"the flows of {abbreviate(gone, 3)} were not checked: these workloads have no Pod now"
    if matcher.domains and not any(each.destination_domain_name for each in found.items):
        yield "the use of domain names was not checked: no flow has one; turn on flowExporter.domainNames"


def _timestamp(seconds: int) -> str:
    return clock.stamp(datetime.fromtimestamp(seconds, UTC))


class _Matcher:
    """Adds flows to the changes that include them. ``unknown`` collects workloads without a current Pod."""

    def __init__(self, changes: Sequence[Change], now: State, then: State) -> None:
        self.unknown: set[str] = set()
        self.domains: list[str] = []
        self._changes = changes
        self._pods, self._next_pods = (
            {"/".join(key): pod for key, pod in each.pods().items() if pod.status.phase not in ENDED}
            for each in (now, then)
        )
        self._replicas: dict[str, set[str]] = defaultdict(set)
        for name in self._pods:
            self._replicas[workload_name(name)].add(name)
        self._machines = dict(_machines(now))
        self._by_source: dict[str, set[int]] = defaultdict(set)
        self._by_destination: dict[str, set[int]] = defaultdict(set)
        for index, change in enumerate(changes):
            for name in change.sources:
                self._by_source[name].add(index)
            for name in change.destinations:
                self._by_destination[name].add(index)
        listed = self._by_source.keys() | self._by_destination.keys()
        self._namespaces = {key[1] or key[2] for key in now.objects}  # those that the user has read
        self._ranges: dict[str, tuple[bytes, bytes]] = {}
        for name in listed - self._pods.keys():
            try:
                bounds = [ip_network(each) for each in name.split("-")]
                self._ranges[name] = to_bytes(str(bounds[0][0])), to_bytes(str(bounds[-1][-1]))
            except ValueError:
                self.domains += [] if "/" in name else [name]
        self._names = cache(self._names_of)

    def add(self, flow: FlowSum) -> None:
        sources = self._names(
            flow.source_pod_namespace, flow.source_pod_name, flow.proxy_snat_ip or flow.source_ip
        )
        destinations = self._names(
            flow.destination_pod_namespace,
            flow.destination_pod_name,
            flow.destination_ip,
            flow.destination_domain_name,
        )
        if flow.source_ip == flow.destination_ip:
            return
        if flow.source_pod_namespace != flow.destination_pod_namespace:
            sources, destinations = sources | {OUTSIDE}, destinations | {OUTSIDE}
        sending = {index for name in sources for index in self._by_source[name]}
        matches: dict[int, bool] = {}
        for name in destinations:
            for index in sending & self._by_destination[name]:
                checks = set(self._checks(self._changes[index], flow, sources, name))
                if False not in checks:
                    matches[index] = None not in checks
        for index, certain in matches.items():
            _count(self._changes[index], flow, certain)

    def _names_of(self, namespace: str, pod: str, address: str, domain: str = "") -> set[str]:
        """Return the names under which changes may list one end of a flow."""
        if pod:
            name = f"{namespace}/{pod}"
            found = {name} if name in self._pods else self._replicas[workload_name(name)]
            if not found and pod != HIDDEN and namespace in self._namespaces:
                self.unknown.add(workload_name(name))
            return found
        if machine := self._machines.get(address):
            return {str(machine), str(machine._replace(address=address))}
        found = {each for each in self.domains if domain and Wildcard(each).selects(domain)}
        with suppress(ValueError):
            packed = to_bytes(address)
            found.update(
                name
                for name, (first, last) in self._ranges.items()
                if first <= packed <= last and (":" in name) == (":" in address)
            )
        return found

    def _checks(
        self, change: Change, flow: FlowSum, sources: set[str], destination: str
    ) -> Iterator[bool | None]:
        """Yield whether the flow meets each further requirement of a change; None if it does not tell."""
        yield ("IPv6" if ":" in flow.source_ip else "IPv4") in change.ip_families
        protocol = _PROTOCOLS.get(flow.protocol_identifier, dimensions.PROTOCOLS[-1])
        port = flow.destination_transport_port if flow.protocol_identifier in words.WITH_PORTS else None
        traffic = dimensions.traffic(protocol, port)
        yield bool(traffic & change.traffic) and (
            traffic & dimensions.FROM_CLIENT_PORTS <= change.traffic or None
        )
        if pod := self._pods.get(destination):
            yield (f"node/{flow.destination_node_name}" in sources) == (OWN_NODE in change.condition)
            if change.scope == UNDECLARED_PORTS:
                yield (protocol, port) not in declared_ports(pod) + declared_ports(
                    self._next_pods.get(destination, pod)
                )
        if change.scope == LAYER_7 or [OUTSIDE] in (change.sources, change.destinations):
            yield None
        yield from (
            _meets(flow, each) for each in change.condition.split(" and ") if each not in ("", OWN_NODE)
        )


def _machines(state: State) -> Iterator[tuple[str, Member]]:
    """Yield each address of the Nodes and ExternalEntities."""
    for (kind, namespace, name), value in state.objects.items():
        if kind is WORDS["node"]:
            yield from ((each, Member(kind.name, "", name)) for each in node_addresses(value))
        elif kind is WORDS["externalentity"]:
            yield from ((each.ip, Member(kind.name, namespace, name)) for each in value.spec.endpoints or ())


def _meets(flow: FlowSum, clause: str) -> bool | None:
    """Evaluate one clause of a condition, if it is about a recorded domain name or Service."""
    if not (found := _CLAUSE.fullmatch(clause)):
        return None
    value = words.service(flow) if found[1] == "Service" else flow.destination_domain_name
    if not value:
        return bool(found[2]) if found[1] == "Service" else None
    # Of nested patterns, the most specific one decides.
    listed, excepted = (
        max(
            (
                len(each.strip("*"))
                for each in text.split(" or ")
                if each == "set" or Wildcard(each).selects(value)
            ),
            default=-1,
        )
        for text in (found[3], found[4] or "")
    )
    return (listed > excepted) != bool(found[2])


def _count(change: Change, flow: FlowSum, certain: bool) -> None:
    """Add a flow to a change's usage. Flows that certainly match replace those that may."""
    if change.in_use is None or certain > change.in_use.certain:
        example = f"{words.source(flow)} → {words.destination_with_domain(flow)} {words.port(flow)}"
        change.in_use = Usage(certain, 0, "", words.printable(example))
    if certain == change.in_use.certain:
        change.in_use.connections += flow.connections
        change.in_use.last_seen = max(change.in_use.last_seen, _timestamp(flow.flow_end_seconds))
