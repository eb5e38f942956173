"""What happens to a packet for which a rule holds, by the rule's action (Antrea v2.7).

    Allow          the connection is committed with the rule's id in its label, and goes on behind policies
    Allow, layer 7 the same for TCP, with a mark that agent.layer7 goes by; all else is rejected
    Drop, Reject   the packet is marked and goes to the counters, which drop it
    Pass           the packet goes on to the rules of Kubernetes policies

``onward`` is the one place that says whether the agent gets to see a packet on its way.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.model import Action, Direction, NodeConfig
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import KEY_LENGTH, Flow
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import LOW, NORMAL, Builder
from agent.pipeline.entry import families
from agent.pipeline.policy_tables import TABLES
from agent.pipeline.tables import Table
from agent.pipeline.telling import Disposition, Reason, group_before, note

_SENTINEL = 0xA5C3F00D


def onward(
    build: Builder,
    action: Action | None,
    decided: Table,
    following: Table | None,
    logged: bool,
    exported: bool = False,
) -> tuple[tuple[bytes, ...], Table | None]:
    """The last actions for a packet that is decided on, and the table in which it goes on.

    ``action`` None: nothing lets the packet into or out of an isolated pod. ``decided`` is the table of the
    rule, ``following`` where the packet goes when the agent has no part in it (None: nowhere, or connection
    tracking takes it there). ``logged``: the rule asks for a log entry. The rule's id is in its register.
    ``exported``: the packet is denied, and the flow exporter wants to know.
    """
    reason = (Reason.LOG if logged else Reason(0)) | (Reason.REJECT if action is Action.REJECT else Reason(0))
    if exported:
        reason |= Reason.STORE_DENIED
    if not reason:
        return (), following
    disposition = _DISPOSITIONS[action] if logged else None
    told = note(build.layout.number(decided), reason, disposition, alone=following is None)
    if following is None:
        return told, t.OUTPUT
    return (*told, a.group(group_before(following))), None


_DISPOSITIONS = {
    None: Disposition.DROP,
    Action.ALLOW: Disposition.ALLOW,
    Action.DROP: Disposition.DROP,
    Action.REJECT: Disposition.REJECT,
    Action.PASS: Disposition.PASS,
}


class _Template:
    """A flow that depends on a conjunction id and a priority only: its bytes, cut where the id stands."""

    __slots__ = ("_body", "_cookie", "_key", "_offset")

    def __init__(self, flow: Flow, offset: int | None) -> None:
        """``offset``: how far the flow is above the rule's priority; None: it has a priority of its own."""
        mark = _SENTINEL.to_bytes(4, "big")
        self._key = flow.key.split(mark)
        self._body = flow.body.split(mark)
        self._cookie = flow.cookie
        self._offset = offset

    def fill(self, number: bytes) -> Flow:
        return Flow(number.join(self._key), self._cookie, number.join(self._body))

    def fill_at(self, number: bytes, priority: int) -> Flow:
        flow = self.fill(number)
        if self._offset is not None:
            head = flow.key[:1] + (priority + self._offset).to_bytes(2, "big")
            return Flow(head + flow.key[KEY_LENGTH:], flow.cookie, flow.body)
        return flow


class Verdicts:
    """The flows that carry out what rules of one direction decide."""

    def __init__(self, build: Builder, direction: Direction, node: NodeConfig) -> None:
        ingress = direction is Direction.INGRESS
        self._build = build
        self._stateless_sctp = node.userspace_datapath
        self._exported = node.flow_export
        self._tables = TABLES[direction]
        self._register = r.INGRESS_CONJUNCTION if ingress else r.EGRESS_CONJUNCTION
        self._label = r.INGRESS_LABEL if ingress else r.EGRESS_LABEL
        self._layer7 = r.L7_INGRESS_MARK if ingress else r.L7_EGRESS_MARK
        self._families = families(build.layout)
        self._templates: dict[tuple[Table, Action, bool], tuple[_Template, ...]] = {}
        self._isolation: dict[bool, bytes] = {}

    def flows(
        self, table: Table, action: Action, logged: bool, number: int, priority: int | None = None
    ) -> list[Flow]:
        """For the rule with this conjunction id in this table; ``priority`` None for Kubernetes policies."""
        templates = self._templates.get((table, action, logged))
        if templates is None:
            made = tuple(self._make(table, action, logged))
            templates = self._templates[table, action, logged] = made
        identity = number.to_bytes(4, "big")
        if priority is None:
            return [template.fill(identity) for template in templates]
        return [template.fill_at(identity, priority) for template in templates]

    def inspected(self, table: Table, logged: bool, number: int, priority: int) -> list[Flow]:
        """``flows`` for a layer 7 rule."""
        templates = (*self._allow(table, logged, layer7=True), *self._deny(table, Action.REJECT, logged))
        return [template.fill_at(number.to_bytes(4, "big"), priority) for template in templates]

    def isolation(self, logged: bool) -> bytes:
        """The body of flows that keep out of an isolated pod, or in it, what no rule has let through."""
        if logged not in self._isolation:
            do, goto = onward(self._build, None, self._tables.default, None, logged, self._exported)
            flow = self._build.flow(self._tables.default, NORMAL, do=do, goto=goto)
            self._isolation[logged] = flow.body
        return self._isolation[logged]

    def _make(self, table: Table, action: Action, logged: bool) -> Iterator[_Template]:
        if action is Action.ALLOW:
            yield from self._allow(table, logged)
        elif action is Action.PASS:
            do, goto = onward(self._build, action, table, self._tables.kubernetes, logged)
            noted = self._register.load(_SENTINEL)
            yield _Template(self._build.flow(table, LOW, m.conj_id(_SENTINEL), do=(noted, *do), goto=goto), 0)
        else:
            yield from self._deny(table, action, logged)

    def _allow(self, table: Table, logged: bool, layer7: bool = False) -> Iterator[_Template]:
        build, metric = self._build, self._tables.metric
        following = build.next(metric)
        label = self._label.match(_SENTINEL)
        do, goto = onward(build, Action.ALLOW, table, None, logged)
        for version in self._families:
            commit = a.ct(
                r.ZONE[version],
                table=build.layout.number(metric),
                commit=True,
                execute=(self._layer7.load(1) if layer7 else b"") + self._label.load(_SENTINEL),
            )
            noted = self._register.load(_SENTINEL)
            match = (m.conj_id(_SENTINEL), m.protocol(f.PROTO_TCP, version) if layer7 else m.ip(version))
            yield _Template(build.flow(table, LOW, *match, do=(noted, commit, *do), goto=goto), int(layer7))
        for version in self._families:
            for state in ("+new", "-new"):  # sessions, and packets that follow
                counted = (m.ip(version), m.ct_state(state), label)
                yield _Template(build.flow(metric, NORMAL, *counted, goto=following), None)
        if self._stateless_sctp and not layer7:  # nothing to commit
            for version in self._families:
                sctp = m.protocol(f.PROTO_SCTP, version)
                yield _Template(build.flow(table, LOW + 1, m.conj_id(_SENTINEL), sctp, goto=metric), 1)

    def _deny(self, table: Table, action: Action, logged: bool) -> Iterator[_Template]:
        build, metric = self._build, self._tables.metric
        do, goto = onward(build, action, table, metric, logged, self._exported)
        noted = (r.DENIED_CONJUNCTION.load(_SENTINEL), r.DENIED.load(1))
        yield _Template(build.flow(table, LOW, m.conj_id(_SENTINEL), do=(*noted, *do), goto=goto), 0)
        match = (r.DENIED.match(1), r.DENIED_CONJUNCTION.match(_SENTINEL))
        yield _Template(build.flow(metric, NORMAL, *match), None)
