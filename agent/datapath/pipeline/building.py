"""Build flows from named tables, matches and actions.

build.flow(CLASSIFIER, 190, in_port(3), do=(PKT_SOURCE.load(FROM_POD),), goto=SPOOF_GUARD)
build.drop(DropReason.INVALID_STATE, CONNTRACK_STATE, 200, ct_state("+inv+trk"))
"""

from __future__ import annotations

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.cookies import Category, cookie
from agent.datapath.pipeline.tables import DROPPED, TRAFFIC_CONTROL, Feature, Layout, Stage, Table
from apis.antrea.drops import DropReason

HIGH, NORMAL, LOW, MISS = 210, 200, 190, 0
# The action of a flow that outputs nothing but loses no packet, because it ends a lookup or discards a copy.
NO_DROP = r.DROP_REASON.load(0)


class Builder:
    """Builds one feature's flows, filling in table numbers and the feature's cookie."""

    def __init__(self, layout: Layout, round_number: int, category: Category) -> None:
        self.layout = layout
        self.cookie = cookie(round_number, category)

    def flow(
        self,
        table: Table,
        priority: int,
        *match: bytes,
        do: tuple[bytes, ...] = (),
        goto: Table | Stage | None = None,
    ) -> Flow:
        """Build a flow with ``do``, ``goto`` or both. A stage as ``goto`` means its first table."""
        target = self.layout.first(goto) if isinstance(goto, Stage) else goto
        number = None if target is None else self.layout.number(target)
        body = a.instructions(*do, goto_table=number)
        return Flow.of(self.layout.number(table), priority, m.match(*match), body, self.cookie)

    def drop(self, reason: DropReason, table: Table, priority: int, *match: bytes) -> Flow:
        """Build a flow that drops packets, and counts them under ``reason``."""
        return self.flow(table, priority, *match, do=(self.count_drop(reason),))

    def count_drop(self, reason: DropReason) -> bytes:
        """Return the actions that count a packet as dropped, for a flow that also sends it to the agent.

        One flow in the table Dropped counts each reason, so the count outlives the flows that drop.
        """
        return r.DROP_REASON.load(reason.code) + a.resubmit(self.layout.number(DROPPED))

    def key(self, table: Table, priority: int, *match: bytes) -> bytes:
        """Return the key of a flow."""
        return Flow.of(self.layout.number(table), priority, m.match(*match)).key

    def deliver(self, port: int | None = None) -> bytes:
        """Return the actions that output a packet to ``port``, by default TARGET_PORT.

        Use them for all traffic to Pods: a plain output action would bypass the Pod's TrafficControl.
        """
        if TRAFFIC_CONTROL not in self.layout:
            return a.output_field(r.TARGET_PORT.field) if port is None else a.output(port)
        target = b"" if port is None else r.TARGET_PORT.load(port)
        return target + r.DELIVERING.load(1) + a.resubmit(self.layout.number(TRAFFIC_CONTROL))

    def commit(self, version: int, table: Table | None, execute: bytes) -> bytes:
        """Return the action that commits a connection, runs ``execute`` and continues in any ``table``.

        A client may use one source port for a Service and for its endpoint. The replies of both connections
        would look the same, so the second one fails unless conntrack may change its port.
        """
        nat = a.nat_on_collision() if Feature.PORT_TRANSLATION in self.layout.features else b""
        number = a.NO_TABLE if table is None else self.layout.number(table)
        return a.ct(r.ZONE[version], table=number, commit=True, nat=nat, execute=execute)

    def next(self, table: Table) -> Table:
        """The table that follows. Raises LookupError after the last one."""
        following = self.layout.next(table)
        if following is None:
            raise LookupError(f"{table.name} is the last table of its pipeline")
        return following
