"""The page that shows external IPs, their pools, and how they have moved between nodes."""

from __future__ import annotations

from itertools import groupby
from typing import Any

import msgspec
from nicegui import ui

from antctl.ui.cluster import words
from antctl.ui.egress.holders import Holder, holders
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import address, ago, badge, card, link, nothing, status, table
from apis.antrea.egresses import ExternalIPPool, Usage


class EgressPage(Page):
    path, title = "/egress", "Egress"
    ages_after = 30

    def build(self) -> None:
        with ui.element().classes("controls"):
            self.field("q", "Search", "name, address, node, pool")
        super().build()

    async def show(self) -> None:
        found = [each for each in holders(self.cluster) if self._matches(_search_text(each))]
        self.body.show(self._addresses(found), self._pools(found), self._history(found))

    def _matches(self, text: str) -> bool:
        return all(word in text.lower() for word in self["q"].lower().split())

    def _filter(self, text: str) -> Content:
        return text and link(text, address(self.path, q=text))

    def _addresses(self, found: list[Holder]) -> Node:
        shown, pager = self.paged(found)
        rows: list[list[Content] | Node] = []
        for _, group in groupby(shown, lambda each: (each.kind, each.name)):
            addresses = list(group)
            first = addresses[0]
            flows = any(each.node for each in addresses)
            rows += (self._address(each, each is first, flows) for each in addresses)
            if conflict := self._conflict(first):
                rows.append(tag("small", badge("warn", "Address conflict"), f" {first.name}: {conflict}"))
            if first.overruled:
                tone = "warn" if first.overruled_reason == "OlderEgress" else "info"
                rows.append(tag("small", badge(tone, "Overruled"), f" {first.name}: {first.overruled}"))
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

    def _conflict(self, holder: Holder) -> str:
        egress = self.cluster.egresses.objects.get(("", holder.name))  # a Service's name has a Namespace
        conditions = (egress.status.conditions if egress and egress.status else None) or ()
        return next((each.message for each in conditions if each.type == "IPConflict"), "")

    def _address(self, holder: Holder, first: bool, flows: bool) -> list[Content]:
        """Return a row. Only the ``first`` row of an Egress has the details that all its addresses share."""
        details = (holder.destinations and f"To {holder.destinations}", holder.strict)
        return [
            [tag("span.muted", f"{holder.kind} "), self._filter(holder.name)],
            holder.address,
            self._filter(holder.node),
            self._filter(holder.pool),
            [holder.pods, *(tag("small", text) for text in details if text)] if first else "",
            [
                status(*holder.state),
                *(tag("small", text) for text in (holder.dropping, holder.problem) if text),
            ],
            link("Flows", address("/flows", egress=holder.name)) if first and flows else "",
        ]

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


def _search_text(holder: Holder) -> str:
    # The condition's message is left out, because it names other Egresses.
    return " ".join(holder._replace(overruled=holder.overruled and "Overruled", overruled_reason=""))


def _time(event: dict[str, Any]) -> str:
    return str(event.get("eventTime") or event.get("lastTimestamp") or event["metadata"]["creationTimestamp"])
