"""The policies page: a list, and a panel for the selected policy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby

from nicegui import ui

from antctl.repository.kinds import WORDS
from antctl.ui.cluster.catalog import KUBERNETES, NAMES, Policy
from antctl.ui.cluster.computed import Reach
from antctl.ui.policies import counters
from antctl.ui.policies.details import details
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import card, counted, empty, link, loading, nothing, notice, panel, status, table


class PoliciesPage(Page):
    path, title = "/policies", "Policies"

    def build(self) -> None:
        self._visible: list[Policy] = []
        self._reach: dict[str, Reach] = {}  # by uid
        with ui.element().classes("controls"):
            self.field("q", "Search", "name, label, tier, port, address").classes("wide")
            self.field("namespace", "Namespace", "all")
            self.choice(
                "kind", "Kind", {"": "All kinds"} | {short: names[0] for short, names in NAMES.items()}
            )
        super().build()

    async def show(self) -> None:
        self._draw()
        uids = [policy.uid for policy in self._visible]
        self._reach = await self.cluster.computed.ask(lambda model: {uid: model.reach(uid) for uid in uids})
        self._draw()

    def _draw(self) -> None:
        cluster = self.cluster
        if not cluster.loaded:
            self.body.show(loading())
            return
        kind, namespace = self["kind"], self["namespace"]
        found = [
            each
            for each in cluster.policies.search(self["q"])
            if kind in ("", each.short) and namespace in ("", each.namespace)
        ]
        chosen = cluster.policies.by_reference.get(self["policy"])
        self._visible = [chosen] if chosen else []
        enforced, staged = (
            [each for each in found if not each.staged],
            [each for each in found if each.staged],
        )
        lists = tag(
            "div.stack",
            self._list("Enforced", enforced, "page", ("Packets allowed", "Dropped")),
            self._list("Staged", staged, "staged", ("Would allow", "Would drop")) if staged else None,
            self._missing_counters(),
        )
        self.body.show(
            cluster.blind_spots and notice("info", "Partial view.", cluster.blind_spots),
            tag("div.split", lists, self["policy"] and self._panel(chosen), key="lists"),
        )

    def _missing_counters(self) -> Content:
        reasons = {counters.why_missing(self.cluster.states, each) for each in self._visible}
        return [tag("small", f"Counters are missing. {reason}") for reason in sorted(reasons) if reason]

    def _list(self, title: str, policies: Sequence[Policy], key: str, numbers: Sequence[str]) -> Node:
        shown, pager = self.paged(policies, key)
        self._visible += shown
        columns = [
            "Policy",
            "Kind.minor",
            "Priority.number",
            "Applies to.minor",
            "Pods.number",
            "Nodes.number.minor",
            "Status",
        ]
        listed = table([*columns, *(f"{each}.number" for each in numbers)], self._rows(shown))
        return card(
            title,
            listed or self._none(),
            aside=pager or tag("small", counted(len(policies), "policy", "policies")),
        )

    def _none(self) -> Node:
        if self["q"] or self["kind"] or self["namespace"]:
            return empty("No enforced policy matches", link("Show all policies", self.path))
        return nothing(
            self.cluster.inputs[WORDS["netpol"]],
            "No policies",
            link("Write one", "/what-if"),
            " and see what it would change before you apply it.",
        )

    def _rows(self, policies: Sequence[Policy]) -> Iterator[list[Content] | Node]:
        for tier, members in groupby(policies, lambda policy: policy.tier):
            remark = "no order: they add up" if tier is KUBERNETES else f"tier, priority {tier.priority}"
            yield tag("span", tag("b", tier.name), tag("span.muted", f" · {remark}"))
            yield from map(self._row, members)

    def _row(self, policy: Policy) -> list[Content]:
        reach, count = self._reach.get(policy.uid), counters.read(self.cluster.states, policy)
        current = "true" if policy.reference == self["policy"] else None
        return [
            tag("a", policy.name, href=self.here(policy=policy.reference), aria_current=current),
            policy.noun,
            "" if policy.priority is None else f"{policy.priority:g}",
            policy.subject,
            f"{len(reach.members):,}" if reach else "",
            f"{len(reach.nodes):,}" if reach else "",
            status(*self.cluster.realization.of(policy)),
            f"{count.allowed:,}" if count else "",
            _dropped(count.dropped) if count else "",
        ]

    def _panel(self, policy: Policy | None) -> Node:
        close = self.here(policy="")
        if policy is None:
            short = self["policy"].partition("/")[0]
            if short in NAMES and (watched := self.cluster.inputs[WORDS[short]]).forbidden:
                return panel(self["policy"], close, nothing(watched, "No such policy"))
            return panel(
                self["policy"], close, empty("No such policy", "It was deleted, or you may not read it.")
            )
        count = counters.read(self.cluster.states, policy)
        return panel(
            policy.name,
            close,
            details(policy, self.cluster.realization.of(policy), self._reach.get(policy.uid), count),
        )


def _dropped(number: int | None) -> Content:
    if number is None:
        return tag("span.muted", "–", title="What a Kubernetes NetworkPolicy drops is not counted: see Flows")
    return tag("span.toned.bad", f"{number:,}") if number else "0"
