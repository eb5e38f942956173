"""The page that shows external IPs, their pools, and how they have moved between nodes."""

from __future__ import annotations

from typing import Any

import msgspec
from nicegui import ui

from antctl.ui.egress.holders import Holder, holders
from antctl.ui.policies import words
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import address, ago, card, link, nothing, status, table
from apis.antrea.egresses import ExternalIPPool, Usage


class EgressPage(Page):
    path, title = "/egress", "Egress"
    ages_after = 30

    def build(self) -> None:
        with ui.element().classes("controls"):
            self.field("q", "Search", "name, address, node, pool")
        super().build()

    async def show(self) -> None:
        found = [each for each in holders(self.cluster) if self._matches(" ".join(each))]
        self.body.show(self._addresses(found), self._pools(found), self._history(found))

    def _matches(self, text: str) -> bool:
        return all(word in text.lower() for word in self["q"].lower().split())

    def _filter(self, text: str) -> Content:
        return text and link(text, address(self.path, q=text))

    def _addresses(self, found: list[Holder]) -> Node:
        shown, pager = self.paged(found)
        rows: list[list[Content]] = [
            [
                [tag("span.muted", f"{each.kind} "), self._filter(each.name)],
                each.address,
                self._filter(each.node),
                self._filter(each.pool),
                each.pods,
                [status("warn", "Not assigned"), tag("small", each.problem)]
                if each.problem
                else status("good", "Assigned"),
                each.node and link("Flows", address("/flows", egress=each.name)),
            ]
            for each in shown
        ]
        none = nothing(
            self.cluster.egresses,
            "No Egress matches" if self["q"] else "No Egresses",
            "Pods without one leave the cluster with the address of their Node.",
        )
        return card(
            "Addresses",
            table(("Holder", "Address", "Node", "Pool", "Applies to", "Status", ""), rows) or none,
            aside=pager,
        )

    def _pools(self, found: list[Holder]) -> Node:
        used = {each.pool for each in found}
        pools = [
            each
            for each in self.cluster.pools.values()
            if each.metadata.name in used or self._matches(each.metadata.name)
        ]
        shown, pager = self.paged(pools, "pools", 10)
        none = nothing(
            self.cluster.pools,
            "No pool matches" if self["q"] else "No pools",
            "An address from an ExternalIPPool moves to another Node when its own fails.",
        )
        return card(
            "Pools", table(("Pool", "Ranges", "On", "Used"), map(self._pool, shown)) or none, aside=pager
        )

    def _pool(self, pool: ExternalIPPool) -> list[Content]:
        usage = pool.status.usage if pool.status else Usage()
        return [
            self._filter(pool.metadata.name),
            ", ".join(each.cidr or f"{each.start} – {each.end}" for each in pool.spec.ip_ranges or ()),
            words.selected("Nodes", msgspec.to_builtins(pool.spec.node_selector)),
            [
                f"{usage.used:,} of {usage.total:,}",
                tag(
                    "q-linear-progress",
                    value=usage.used / (usage.total or 1),
                    rounded=True,
                    aria_label="Used",
                ),
            ],
        ]

    def _history(self, found: list[Holder]) -> Node:
        names = {each.name for each in found}
        events = [
            each
            for each in self.cluster.moves.values()
            if each["involvedObject"].get("name") in names or self._matches(each.get("message", ""))
        ]
        shown, pager = self.paged(sorted(events, key=_time, reverse=True), "moves", 15)
        rows = [
            [ago(_time(each)), self._filter(each["involvedObject"].get("name", "")), each.get("message")]
            for each in shown
        ]
        none = nothing(
            self.cluster.egresses if self.cluster.egresses.forbidden else self.cluster.moves,
            "No recent moves",
            "Moves are Events, which Kubernetes keeps for an hour by default.",
        )
        return card("History", table(("When", "Egress", "Event"), rows) or none, aside=pager)


def _time(event: dict[str, Any]) -> str:
    return str(event.get("eventTime") or event.get("lastTimestamp") or event["metadata"]["creationTimestamp"])
