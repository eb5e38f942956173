"""Past and live flows. Each name in them is a filter."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import aclosing

from nicegui import ui

from antctl.errors import CommandError
from antctl.flows import sentences
from antctl.ui.flows.source import flows
from antctl.ui.reachability.grid import port_word
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import address, badge, card, empty, link, loading, notice, table
from apis.flow import words
from apis.flow.query import TOP, FlowQuery, unserved
from apis.flow.record import Flow
from client.errors import ApiError, ConnectionFailed
from computation.reachability.ends import Traffic

KEPT = 500
RETRY = 5.0  # seconds
FIELDS = {
    "source": ("From", "namespace/pod, CIDR"),
    "destination": ("To", "also: outside"),
    "namespace": ("Namespace", "of either end"),
    "policy": ("Policy", "namespace/name"),
    "egress": ("Egress", "name"),
}
SINCE = {"": "All that is kept", "300": "5 minutes", "3600": "1 hour", "86400": "1 day"}


class FlowsPage(Page):
    path, title = "/flows", "Flows"

    def build(self) -> None:
        self._flows: list[Flow] | None = None
        self._failure: Node | None = None
        self._gap = ""
        self._own = ""  # the Namespace to which the user's rights have narrowed the question
        with ui.element().classes("controls"):
            for key, (label, example) in FIELDS.items():
                self.field(key, label, example, debounce=300)
            self.choice("since", "Past", SINCE)
            self.choice("top", "Order", {"": "Newest"} | {each: f"Most {each}" for each in TOP})
        super().build()

    async def feed(self) -> None:
        while True:
            query = FlowQuery(
                source=self["source"],
                destination=self["destination"],
                namespace=self["namespace"] or self._own,
                policy=self["policy"],
                egress=self["egress"],
                denied=self["verdict"] == "denied",
                allowed=self["verdict"] == "allowed",
                since=int(self["since"] or 0),
                top=self["top"],
                limit=KEPT,
            )
            try:
                await self._follow(query)
                return
            except (ApiError, ConnectionFailed, CommandError) as error:
                if getattr(error, "status", 0) == 403 and not query.namespace:
                    self._own = self.cluster.namespaces[0]
                    continue
                self._flows, self._failure = None, _failure(error)
            await self.show()
            await asyncio.sleep(RETRY)

    async def _follow(self, query: FlowQuery) -> None:
        live = not (query.top or self["paused"])
        async with aclosing(flows(self.cluster, query, live, self._told)) as states:
            self._flows, self._failure = await anext(states), None
            await self.show()
            async for found in states:
                self._flows = found
                self.cluster.changes.tell()

    def _told(self, gap: str) -> None:
        self._gap = gap
        self.cluster.changes.tell()

    async def show(self) -> None:
        shown, pager = self.paged(self._flows or [])
        filtered = any(self[key] for key in (*FIELDS, "verdict", "since"))
        listed = table(("Time", "From", "To", "Port", "Verdict", "Traffic", ""), map(self._row, shown))
        none = empty(
            "No flow matches" if filtered else "No flows yet",
            "Agents with the FlowExporter on report a connection within a minute or two.",
        )
        controls = (
            link("Clear filters", self.path) if filtered else None,
            pager,
            self.switch("verdict", {"": "All", "allowed": "Allowed", "denied": "Denied"}),
            None if self["top"] else self.switch("paused", {"": "Live", "yes": "Paused"}),
        )
        title = f"Flows of {self._own}" if self._own and not self["namespace"] else "Flows"
        self.body.show(
            self._gap and notice("warn", "Recent flows may be missing:", self._gap),
            card(
                title, self._failure or listed or (loading() if self._flows is None else none), aside=controls
            ),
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
                service
                and tag("small", "via Service ", self._filter(service, "destination", f"service/{service}")),
                flow.egress_name
                and tag(
                    "small", "via Egress ", self._filter(flow.egress_name, "egress"), f" as {flow.egress_ip}"
                ),
            ],
            words.port(flow),
            self._verdict(flow),
            [
                ", ".join(sentences.amounts(flow)),
                *(tag("small", words.printable(each)) for each in sentences.requests(flow)),
            ],
            link("Why?", why) if numbered or flow.protocol_identifier in (1, 58) else None,
        ]

    def _verdict(self, flow: Flow) -> Iterator[Content]:
        denied = words.denied(flow)
        if not denied and words.unconfirmed(flow):
            yield badge("warn", "Unconfirmed"), tag("small", "The destination's Node has not reported it.")
            return
        yield badge("bad" if denied else "good", words.verdict(flow).split()[0].title())
        for each in words.decisions(flow):
            if each.name and each.stops == denied:
                yield (
                    tag("span.muted", " by "),
                    self._filter(f"{each.namespace}/{each.name}".lstrip("/"), "policy"),
                )
                yield each.rule_name and tag("span.muted", f" rule {each.rule_name}")
            elif each.stops:
                yield tag("span.muted", f" {each.direction}: no NetworkPolicy allows it")


def _failure(error: Exception) -> Node:
    if not isinstance(error, ApiError):
        return empty("Flows cannot be read", str(error))
    if error.status == 403:
        return empty(
            "No access",
            "You may not list and watch ",
            tag("code", "flows.flow.antrea.io"),
            " here. Try another Namespace.",
        )
    head = {400: "The filter is not understood", 404: "No flow aggregator"}.get(
        error.status, "Flows cannot be read"
    )
    text = unserved(error.status, error.message)
    return empty(head, text[:1].upper() + text[1:])
