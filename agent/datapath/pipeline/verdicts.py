"""The action flows for packets that match a rule (Antrea v2.7).

    Allow          commit the connection with the rule's ID in ct_label, and skip the remaining rules
    Allow, layer 7 the same for TCP, with a mark for agent.features.layer7; reject other protocols
    Drop, Reject   mark the packet and send it to the metric table, which drops it
    Pass           continue with the rules of Kubernetes policies

Only ``verdict_actions`` decides whether the agent gets a packet-in.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import KEY_LENGTH, Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import LOW, NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.packet_in_flows import Disposition, Reason, copy_group_id, note
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.tables import Table
from agent.net.model import Action, Direction, NodeConfig
from apis.antrea.drops import DropReason

_SENTINEL = 0xA5C3F00D


def verdict_actions(
    build: Builder,
    action: Action | None,
    decided: Table,
    following: Table | None,
    logged: bool,
    exported: bool = False,
) -> tuple[tuple[bytes, ...], Table | None]:
    """Return the packet-in actions, if any, and the next table for a packet after its verdict.

    ``action`` None means default deny. ``decided`` is the rule's table. ``following`` is the next table if no
    packet-in is needed (None: the packet is dropped, or a ct action forwards it). ``logged``: the rule
    enables logging. ``exported``: report the denied packet to the flow exporter. The rule's ID must be in its
    register.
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
    return (*told, a.group(copy_group_id(following))), None


_DISPOSITIONS = {
    None: Disposition.DROP,
    Action.ALLOW: Disposition.ALLOW,
    Action.DROP: Disposition.DROP,
    Action.REJECT: Disposition.REJECT,
    Action.PASS: Disposition.PASS,
}


class _Template:
    """A pre-encoded flow into which a conjunction ID and a priority are filled."""

    __slots__ = ("_body", "_cookie", "_key", "_offset")

    def __init__(self, flow: Flow, offset: int | None) -> None:
        """Make a template of ``flow``. ``offset`` is added to the rule's priority; None keeps the flow's."""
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
    """Builds the action and metric flows for the rules of one direction."""

    def __init__(self, build: Builder, direction: Direction, node: NodeConfig) -> None:
        ingress = direction is Direction.INGRESS
        self._build = build
        self._stateless_sctp = node.userspace_datapath
        self._multicast_copies = ingress and t.IPV6 in build.layout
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
        """Return the flows for conjunction ID ``number``. ``priority`` is None for Kubernetes policies."""
        templates = self._templates.get((table, action, logged))
        if templates is None:
            made = tuple(self._make(table, action, logged))
            templates = self._templates[table, action, logged] = made
        identity = number.to_bytes(4, "big")
        if priority is None:
            return [template.fill(identity) for template in templates]
        return [template.fill_at(identity, priority) for template in templates]

    def inspected(self, table: Table, logged: bool, number: int, priority: int) -> list[Flow]:
        """Return the action and metric flows of a layer 7 rule."""
        templates = (*self._allow(table, logged, layer7=True), *self._deny(table, Action.REJECT, logged))
        return [template.fill_at(number.to_bytes(4, "big"), priority) for template in templates]

    def isolation(self, logged: bool) -> bytes:
        """Return the body of the default-deny flows for isolated Pods."""
        if logged not in self._isolation:
            do, goto = verdict_actions(self._build, None, self._tables.default, None, logged, self._exported)
            counted = self._build.count_drop(DropReason.POLICY_ISOLATION)
            flow = self._build.flow(self._tables.default, NORMAL, do=(counted, *do), goto=goto)
            self._isolation[logged] = flow.body
        return self._isolation[logged]

    def _make(self, table: Table, action: Action, logged: bool) -> Iterator[_Template]:
        if action is Action.ALLOW:
            yield from self._allow(table, logged)
        elif action is Action.PASS:
            do, goto = verdict_actions(self._build, action, table, self._tables.kubernetes, logged)
            noted = self._register.load(_SENTINEL)
            yield _Template(self._build.flow(table, LOW, m.conj_id(_SENTINEL), do=(noted, *do), goto=goto), 0)
        else:
            yield from self._deny(table, action, logged)

    def _allow(self, table: Table, logged: bool, layer7: bool = False) -> Iterator[_Template]:
        build, metric = self._build, self._tables.metric
        following = build.next(metric)
        label = self._label.match(_SENTINEL)
        do, goto = verdict_actions(build, Action.ALLOW, table, None, logged)
        marks = (self._layer7.load(1) if layer7 else b"") + self._label.load(_SENTINEL)
        for version in self._families:
            commit = build.commit(version, metric, marks)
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
        if self._multicast_copies and not layer7:  # nor for these (see ipv6_multicast)
            do, goto = verdict_actions(build, Action.ALLOW, table, metric, logged)
            copy, noted = (m.conj_id(_SENTINEL), r.IPV6_MULTICAST.match(1)), self._register.load(_SENTINEL)
            yield _Template(build.flow(table, LOW + 1, *copy, do=(noted, *do), goto=goto), 1)

    def _deny(self, table: Table, action: Action, logged: bool) -> Iterator[_Template]:
        build, metric = self._build, self._tables.metric
        do, goto = verdict_actions(build, action, table, metric, logged, self._exported)
        noted = (r.DENIED_CONJUNCTION.load(_SENTINEL), r.DENIED.load(1))
        yield _Template(build.flow(table, LOW, m.conj_id(_SENTINEL), do=(*noted, *do), goto=goto), 0)
        match = (r.DENIED.match(1), r.DENIED_CONJUNCTION.match(_SENTINEL))
        reason = DropReason.POLICY_REJECT if action is Action.REJECT else DropReason.POLICY_DROP
        yield _Template(build.drop(reason, metric, NORMAL, *match), None)
