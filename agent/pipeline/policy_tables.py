"""The tables in which policies decide, by direction, in the order in which packets go through them."""

from __future__ import annotations

import msgspec

from agent.model import Direction, Precedence
from agent.pipeline import priorities
from agent.pipeline import tables as t
from agent.pipeline.building import HIGH
from agent.pipeline.tables import Layout, Table


class PolicyTables(msgspec.Struct, frozen=True):
    native: Table  # rules of Antrea-native policies
    kubernetes: Table  # what Kubernetes policies allow
    default: Table  # isolation by Kubernetes policies; below it, rules of the baseline tier
    metric: Table  # counters; where packets go on that are decided on

    def of(self, place: Precedence | None) -> Table:
        """Where the rules with this place in the order are."""
        if place is None:
            return self.kubernetes
        return self.default if place.is_baseline else self.native

    def entry(self, layout: Layout) -> tuple[Table, int]:
        """The first of the tables on a node, and the priority there that comes before every rule."""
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
