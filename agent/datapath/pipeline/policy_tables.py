"""The policy tables of each direction, in evaluation order."""

from __future__ import annotations

import msgspec

from agent.datapath.pipeline import priorities
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH
from agent.datapath.pipeline.tables import Layout, Table
from agent.net.model import Direction, Precedence


class PolicyTables(msgspec.Struct, frozen=True):
    native: Table  # rules of Antrea-native policies
    kubernetes: Table  # what Kubernetes policies allow
    default: Table  # isolation by Kubernetes policies; below it, rules of the baseline tier
    metric: Table  # counters; packets continue here after a verdict

    def of(self, place: Precedence | None) -> Table:
        """Return the table for rules with this precedence."""
        if place is None:
            return self.kubernetes
        return self.default if place.is_baseline else self.native

    def entry(self, layout: Layout) -> tuple[Table, int]:
        """Return the first policy table in the layout, and a priority above all of its rules."""
        if self.native in layout:
            return self.native, priorities.ESTABLISHED
        return self.kubernetes, HIGH


TABLES = {
    Direction.INGRESS: PolicyTables(
        t.ANTREA_POLICY_INGRESS_RULE, t.INGRESS_RULE, t.INGRESS_DEFAULT_RULE, t.INGRESS_METRIC
    ),
    Direction.EGRESS: PolicyTables(
        t.ANTREA_POLICY_EGRESS_RULE, t.EGRESS_RULE, t.EGRESS_DEFAULT_RULE, t.EGRESS_METRIC
    ),
}
STAGED_TABLES = {
    Direction.EGRESS: PolicyTables(t.STAGED[0], t.STAGED[1], t.STAGED[2], t.STAGED_METRIC),
    Direction.INGRESS: PolicyTables(t.STAGED[3], t.STAGED[4], t.STAGED[5], t.STAGED_METRIC),
}
