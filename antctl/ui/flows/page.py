"""The page that lists past and live flows. Clicking a name filters by it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import aclosing

from msgspec.structs import replace
from nicegui import ui

from antctl.flows import sentences
from antctl.flows.staged import warning
from antctl.ui.cluster.words import port_word
from antctl.ui.flows.filters import FIELDS, FilteredPage
from antctl.ui.flows.source import flows
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.parts import address, badge, card, link, loading, table
from apis.flow import words
from apis.flow.outcome import CONNECTING, REFUSED, UNANSWERED
from apis.flow.query import MAX_LIMIT, TOP, FlowQuery
from apis.flow.record import Flow
from computation.reachability.ends import Traffic

KEPT = 500
_OUTCOMES = {REFUSED: "failed", UNANSWERED: "failed", CONNECTING: "off"}  # the tones of those that are shown


def _outcome(flow: Flow, conjunction: str) -> Content:
    tone = _OUTCOMES.get(flow.outcome)
    return tone and (tag("span.muted", f" {conjunction} "), badge(tone, flow.outcome.title()))


class FlowsPage(FilteredPage):
    path, title = "/flows", "Flows"
    ages_after = 10  # staged-policy marks expire

    def build(self) -> None:
        self._flows: list[Flow] | None = None
        with ui.element().classes("controls"):
            self.add_filters(*FIELDS)
            self.choice("top", "Order", {"": "Newest"} | {each: f"Most {each}" for each in TOP})
        super().build()

    async def load(self, query: FlowQuery) -> None:
        query = replace(query, top=self["top"], limit=MAX_LIMIT if self["verdict"] == "staged" else KEPT)
        live = not (query.top or self["paused"])
        async with aclosing(flows(self.cluster, query, live, self._report_gap)) as states:
            self._flows, self.failure = await anext(states), None
            await self.show()
            async for found in states:
                self._flows = found
                self.cluster.changes.tell()

    def _report_gap(self, gap: str) -> None:
        self.gap = gap
        self.cluster.changes.tell()

    async def show(self) -> None:
        current = self._flows
        marked, pending = await self.mark([] if self.failure else current or [])
        if pending or current is not self._flows:
            self.cluster.changes.tell()
        shown, pager = self.paged(marked)
        listed = table(("Time", "From", "To", "Port", "Verdict", "Traffic", ""), map(self._row, shown))
        sums = self.switch("top", {"": "Each", self["top"] or "connections": "Summed"})
        self.body.show(
            self.gap_notice(),
            card(
                self.scoped("Flows"),
                self.failure or listed or (loading() if current is None else self.no_flows()),
                aside=(pager, self.switches(live=not self["top"]), sums),
            ),
            self.marks_notice(),
        )

    def _filter(self, text: str, key: str, value: str = "") -> Node:
        return link(text, self.here(page="", **{key: value or text}))

    def _row(self, flow: Flow) -> list[Content]:
        source, destination, service = words.source(flow), words.destination(flow), words.service(flow)
        numbered = flow.protocol_identifier in words.WITH_PORTS
        port = (
            port_word(Traffic(words.PROTOCOLS[flow.protocol_identifier], flow.destination_transport_port))
            if numbered
            else "icmp"
        )
        why = address("/reachability", level="pods", source=source, destination=destination, on=port)
        return [
            tag("time", sentences.moment(flow)),
            self._filter(source, "source"),
            [
                self._filter(destination, "destination"),
                flow.destination_domain_name
                and tag("small.wraps", self._filter(flow.destination_domain_name, "destination")),
                service
                and tag("small", "via Service ", self._filter(service, "destination", f"service/{service}")),
                flow.egress_name
                and tag(
                    "small",
                    "via Egress ",
                    self._filter(flow.egress_name, "egress"),
                    flow.egress_ip and f" as {flow.egress_ip}",
                ),
            ],
            self._filter(words.port(flow), "port", port)
            if numbered and flow.destination_transport_port
            else words.port(flow),
            [self._verdict(flow), warning(flow) and tag("small.toned.warn", "⚠ ", warning(flow))],
            [
                ", ".join(sentences.amounts(flow)),
                *(tag("small", words.printable(each)) for each in sentences.requests(flow)),
            ],
            link("Why?", why) if numbered or flow.protocol_identifier in (1, 58) else None,
        ]

    def _verdict(self, flow: Flow) -> Iterator[Content]:
        denied = words.denied(flow)
        if not denied and words.unconfirmed(flow):
            yield badge("warn", "Unconfirmed"), _outcome(flow, "and")
            yield tag("small", "The destination's Node has not reported it.")
            return
        tone = "bad" if denied else "off" if flow.outcome in _OUTCOMES else "good"
        yield badge(tone, words.verdict(flow).split()[0].title())
        for each in words.decisions(flow):
            if each.name and each.stops == denied:
                yield (
                    tag("span.muted", " by "),
                    self._filter(f"{each.namespace}/{each.name}".lstrip("/"), "policy"),
                )
                yield each.rule_name and tag("span.muted", f" rule {each.rule_name}")
            elif each.reason_without_policy:
                yield tag("span.muted", f" by {each}")
            elif each.stops:
                yield tag("span.muted", f" {each.direction}: no NetworkPolicy allows it")
        yield _outcome(flow, "but")
