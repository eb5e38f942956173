"""Sum flows into edges between workloads or Namespaces, and split them into readable parts."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from antctl.flows.staged import MAY_DROP, WOULD_DROP, MarkedFlow, warning
from apis.flow import words
from apis.flow.domains import is_domain_name
from apis.flow.outcome import NOT_ESTABLISHED
from apis.flow.query import HIDDEN, FlowSum
from apis.flow.record import Flow, FlowType
from apis.flow.workloads import workload_name

MAX_BOXES: Final = 24  # in one drawing
MAX_EDGES: Final = 48
OUTSIDE, NODES = "Outside", "Nodes"  # groups of addresses; Namespace names are lowercase
# The tone of each verdict or outcome, the most important first.
VERDICTS: Final = {
    "Denied": "bad",
    "Would drop": "warn",
    "May drop": "warn",
    "Refused": "failed",
    "Unanswered": "failed",
    "Unconfirmed": "off",
    "Allowed": "good",
    "Connecting": "off",
}


class Box(NamedTuple):
    """A workload, domain name or address in its group. Without a name, the whole group."""

    group: str
    name: str = ""

    def __str__(self) -> str:
        return f"{self.group}/{self.name}" if self.name else self.group

    @property
    def has_pods(self) -> bool:
        return self.group not in (OUTSIDE, NODES)

    @property
    def is_domain(self) -> bool:
        return self.group == OUTSIDE and is_domain_name(self.name)

    @property
    def filter(self) -> str:
        """The value of a flow query's source or destination that includes the box."""
        if not self.has_pods:
            return self.name or ("outside" if self.group == OUTSIDE else "")
        return f"{self.group}/*" if self.name in ("", HIDDEN) else f"workload/{self}"


@dataclass
class Edge:
    source: Box
    destination: Box
    octets: int = 0
    connections: Counter[str] = field(default_factory=Counter)  # by verdict
    ports: Counter[str] = field(default_factory=Counter)
    reasons: set[str] = field(default_factory=set)

    @property
    def verdict(self) -> str:
        return next(each for each in VERDICTS if each in self.connections)

    def add(self, flow: Flow) -> None:
        count = max(1, flow.connections) if isinstance(flow, FlowSum) else 1
        self.octets += flow.octet_total_count + flow.reverse_octet_total_count
        self.connections[_verdict(flow)] += count
        self.ports[words.port(flow)] += count
        if reason := words.verdict(flow) if words.denied(flow) else warning(flow):
            self.reasons.add(reason)


class Traffic(NamedTuple):
    """``parts`` has every edge once. ``members`` has all workloads and addresses, also those out of focus."""

    parts: list[list[Edge]]
    members: set[Box]


def summarize(flows: Sequence[Flow], focus: str = "") -> Traffic:
    """Return the traffic of a group or a ``GROUP/NAME``, or all of it.

    If there are too many workloads for one drawing, each Namespace outside the focus becomes one box.
    Domain names have their own boxes if all of them fit.
    """
    rows = [(_box(each, "source"), _box(each, "destination"), each) for each in flows]
    members = {box for row in rows for box in row[:2]}
    if focus:
        selected = {box for box in members if focus in (box.group, str(box))}
        rows = [row for row in rows if not selected.isdisjoint(row[:2])]
    boxes = {box for row in rows for box in row[:2]}
    expanded = {focus.partition("/")[0]}
    if len(boxes) <= MAX_BOXES and "/" in focus:
        expanded |= {OUTSIDE, NODES}
    namespaces = {box.group for box in boxes if box.has_pods}
    if sum(box.has_pods for box in boxes) <= MAX_BOXES - 2 or len(namespaces) == 1:
        expanded |= namespaces
    drawn = {box: box if box.group in expanded else Box(box.group) for box in boxes}
    with_domains = drawn | {box: box for box in boxes if box.is_domain}
    if len(set(with_domains.values())) <= MAX_BOXES:
        drawn = with_domains
    edges: dict[tuple[Box, Box], Edge] = {}
    for source, destination, flow in rows:
        key = drawn[source], drawn[destination]
        if key not in edges:
            edges[key] = Edge(*key)
        edges[key].add(flow)
    return Traffic(_split(_ordered(edges.values())), members)


def _box(flow: Flow, end: str) -> Box:
    if pod := getattr(flow, f"{end}_pod_name"):
        return Box(getattr(flow, f"{end}_pod_namespace"), workload_name(pod))
    inside = flow.flow_type in (FlowType.INTRA_NODE, FlowType.INTER_NODE)
    if end == "destination" and not inside and is_domain_name(flow.destination_domain_name):
        return Box(OUTSIDE, flow.destination_domain_name)
    return Box(NODES if inside else OUTSIDE, getattr(flow, f"{end}_ip"))


def _verdict(flow: Flow) -> str:
    if words.denied(flow):
        return "Denied"
    staged = flow.staged_verdict if isinstance(flow, MarkedFlow) else ""
    if flow.outcome in NOT_ESTABLISHED:  # a staged policy would take nothing from it
        return flow.outcome.title()
    actual = "Unconfirmed" if words.unconfirmed(flow) else "Allowed"
    return {WOULD_DROP: "Would drop", MAY_DROP: "May drop"}.get(staged, actual)


def _ordered(edges: Iterable[Edge]) -> list[Edge]:
    """Put failures first, and keep call chains together. Volumes are ignored, so a live map stays still."""
    outgoing: dict[Box, list[Edge]] = defaultdict(list)
    for edge in sorted(edges, key=lambda each: (each.source, each.destination)):
        outgoing[edge.source].append(edge)
    called = {
        edge.destination for some in outgoing.values() for edge in some if edge.source != edge.destination
    }
    stack = sorted(outgoing, key=lambda box: (box in called, box), reverse=True)
    ordered: list[Edge] = []
    while stack:
        some = outgoing.pop(stack.pop(), [])
        ordered += some
        stack += [edge.destination for edge in reversed(some)]
    return sorted(ordered, key=lambda edge: (not edge.reasons, VERDICTS[edge.verdict] != "failed"))


def _split(edges: Iterable[Edge]) -> list[list[Edge]]:
    parts: list[list[Edge]] = []
    boxes: set[Box] = set()
    arrows = 0
    for edge in edges:
        ends = {edge.source, edge.destination}
        boxes |= ends
        arrows += len(ends) - 1  # traffic within a box needs no arrow
        if not parts or len(boxes) > MAX_BOXES or arrows > MAX_EDGES:
            parts.append([])
            boxes, arrows = ends, len(ends) - 1
        parts[-1].append(edge)
    return parts
