"""The page that maps observed traffic, with a table of the edges that are drawn."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace
from nicegui import ui

from antctl.flows.sentences import size
from antctl.ui.flows.filters import FilteredPage
from antctl.ui.flows.source import read
from antctl.ui.map import drawing
from antctl.ui.map.model import VERDICTS, Edge, Traffic, summarize
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.parts import badge, card, counted, empty, link, loading, notice, table
from apis.flow.query import MAX_LIMIT, FlowQuery
from apis.flow.record import Flow

REFRESH = 10.0  # seconds
SUGGESTIONS = 20


class MapPage(FilteredPage):
    path, title = "/map", "Map"

    def build(self) -> None:
        self._flows: list[Flow] | None = None
        self._truncated = False
        self._summary: tuple[list[Flow], str, Traffic] | None = None
        with ui.element().classes("controls"):
            self.field("focus", "Focus", "namespace/workload", debounce=300).props("list=workloads")
            self.add_filters("namespace", "port", "protocol", "labels", "exclude")
        super().build()

    async def load(self, query: FlowQuery) -> None:
        query = replace(query, top="connections", workloads=True, limit=MAX_LIMIT)
        while True:
            found = await read(self.cluster, query)
            self.failure, self.gap, self._truncated = None, found.problem, found.more
            pending = True
            while pending:
                self._flows, pending = await self.mark(found.items)
                await self.show()
            if self["paused"]:
                return
            await asyncio.sleep(REFRESH)

    async def show(self) -> None:
        flows, focus = self._flows, self["focus"]
        if self.failure or flows is None:
            self.body.show(card("Observed traffic", self.failure or loading(), aside=self.switches()))
            return
        if self._summary is None or self._summary[0] is not flows or self._summary[1] != focus:
            self._summary = flows, focus, await asyncio.to_thread(summarize, flows, focus)
            if flows is not self._flows:
                return  # load() shows the newer ones
        traffic = self._summary[2]
        parts, pager = self.paged(traffic.parts, size=1, what="Part")
        names = sorted({name for box in traffic.members for name in (box.group, str(box)) if focus in name})
        columns = ("From", "To", "Ports", "Connections", "Volume.number", "")
        self.body.show(
            tag("datalist", [tag("option", value=name) for name in names[:SUGGESTIONS]], id="workloads"),
            self.gap_notice(),
            notice("warn", "Rare connections are missing.", "Narrow the filters or the period.")
            if self._truncated
            else None,
            card(
                self.scoped("Observed traffic"),
                tag(
                    "div.body",
                    tag("div.some", self._trail(traffic), pager),
                    [self._drawing(each, traffic) for each in parts],
                ),
                None if parts else self._nothing(),
                aside=self.switches(),
            ),
            self.marks_notice(),
            [card("Connections", table(columns, map(self._row, each))) for each in parts],
        )

    def _nothing(self) -> Node:
        if self._flows:
            return empty("No traffic in focus", "Choose a Namespace or a workload from the suggestions.")
        return self.no_flows()

    def _focus_url(self, focus: object) -> str:
        return self.here(focus=str(focus), page="")

    def _flows_url(self, edge: Edge) -> str:
        return self.with_filters(
            "/flows", source=edge.source.filter, destination=edge.destination.filter, top="connections"
        )

    def _trail(self, traffic: Traffic) -> Node:
        total = counted(sum(box.has_pods for box in traffic.members), "workload")
        group, _, name = self["focus"].partition("/")
        return tag(
            "span",
            link(f"All traffic ({total})", self._focus_url("")),
            group and (" › ", link(group, self._focus_url(group))),
            name and (" › ", name),
        )

    def _drawing(self, edges: list[Edge], traffic: Traffic) -> Content:
        picture = drawing.draw(edges, traffic.members, self["focus"], self._focus_url, self._flows_url)
        return tag("div.scrolls", picture), drawing.legend()

    def _row(self, edge: Edge) -> list[Content]:
        counts = [
            (badge(tone, f"{edge.connections[verdict]:,} {verdict.lower()}"), " ")
            for verdict, tone in VERDICTS.items()
            if verdict in edge.connections
        ]
        return [
            *(
                tag("div.wraps", link(str(box), self._focus_url(box)))
                for box in (edge.source, edge.destination)
            ),
            drawing.ports(edge, 4),
            [counts, [tag("small", reason) for reason in sorted(edge.reasons)[:3]]],
            size(edge.octets),
            link("List flows", self._flows_url(edge)),
        ]
