"""The reachability page, which drills down from Namespaces to Pods to one connection."""

from __future__ import annotations

from functools import partial

from nicegui import ui

from antctl.errors import CommandError
from antctl.ui.reachability import drawing
from antctl.ui.reachability.explanation import explanation
from antctl.ui.reachability.grid import Grid, declared, grid, parties, port_words, traffic_of
from antctl.ui.widgets.display import Content, Display, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import address, empty, link, loading, nothing, notice, panel
from computation.reachability.matrix import Cell

SIDE = 20  # rows, and columns


class ReachabilityPage(Page):
    path, title = "/reachability", "Reachability"

    def build(self) -> None:
        with ui.element().classes("controls"):
            self.field("sources", "From", "namespace/, name or label=value")
            self.field("destinations", "To", "namespace/, name or label=value")
            self.field("port", "Port", "those that Pods declare; or 80, 53/udp")
        self._notices = Display()
        with ui.element().classes("split"):
            with ui.element("section").classes("card") as self._card:
                self.body = Display()
            self._panel = Display()
        self._chart: ui.echart | None = None
        self._drawn: object = None
        self._explained = ""  # the address of the view that the panel is of
        self.body.show(loading())

    async def show(self) -> None:
        cluster = self.cluster
        if not cluster.loaded:
            return
        self._notices.show(cluster.blind_spots and notice("info", "Partial view.", cluster.blind_spots))
        if (wanted := (self.here(), cluster.computed.version)) != self._drawn:
            try:
                await self._show_grid()
            except CommandError as error:
                self.body.show(empty("Which port?", str(error)))
                self._show_graph(None)
            self._drawn = wanted
        self._panel.show(await self._connection() if self["source"] and self["destination"] else None)

    async def _show_grid(self) -> None:
        ask, single, traffic = self.cluster.computed.ask, self["level"] == "pods", traffic_of(self["port"])
        senders, receivers = await ask(
            lambda model: [parties(model, self[side], single) for side in ("sources", "destinations")]
        )
        sources, down = self.paged(senders, "rows", SIDE, "From")
        destinations, across = self.paged(receivers, "columns", SIDE, "To")
        found = await ask(lambda model: grid(model, sources, destinations, traffic))
        filtered = self["sources"] or self["destinations"]
        head = tag(
            "div.head",
            tag("h2", "Who reaches whom"),
            filtered and link("Show all", address(self.path, view=self["view"], port=self["port"])),
            down,
            across,
            self.switch("level", {"": "Namespaces", "pods": "Pods"}),
            self.switch("view", {"": "Matrix", "graph": "Graph"}),
        )
        hint = "to see why." if single else "to see its Pods."
        content: Content
        if not (sources and destinations):
            content = nothing(
                self.cluster.pods,
                "No Pod matches" if filtered else "No Pods",
                "Only running Pods with an address of their own are shown.",
            )
        elif self["view"] == "graph":
            content = tag("small", f"An arrow is open, a dashed one partly open. Choose one {hint}")
        else:
            chosen = self["source"], self["destination"]
            content = (
                drawing.matrix(found, self._target, chosen),
                drawing.legend(),
                tag("small", f"Choose a cell {hint}"),
            )
        self.body.show(head, tag("div.body", content))
        self._show_graph(found if self["view"] == "graph" and sources and destinations else None)

    def _show_graph(self, found: Grid | None) -> None:
        """Show the graph, loading ECharts on first use."""
        if found is None:
            if self._chart is not None:
                self._chart.delete()
            self._chart = None
            return
        options = drawing.graph(found, self._target, self._towards)
        if self._chart is None:
            with self._card:
                self._chart = ui.echart(options, renderer="svg")
            self._chart.on("chart:click", js_handler="(event) => follow(event.data.href)")
        elif options != self._chart.options:
            self._chart.options.update(options)

    def _towards(self, name: str) -> str:
        return self.here(
            level="pods", sources="", destinations=name if "/" in name else f"{name}/", rows="", columns=""
        )

    def _target(self, source: str, destination: str, cell: Cell) -> str:
        if self["level"] != "pods":
            return address(
                self.path,
                level="pods",
                sources=f"{source}/",
                destinations=f"{destination}/",
                port=self["port"],
                view=self["view"],
            )
        # A user who clicks is most interested in the denied traffic.
        port = "" if self["port"] else next(iter(port_words(cell.stops or cell.passes)), "")
        return self.here(source=source, destination=destination, on=port)

    async def _connection(self) -> Content:
        source, destination = self["source"], self["destination"]
        namespace, _, name = destination.partition("/")
        pod = self.cluster.pods.objects.get((namespace, name))
        ports = port_words(declared(pod)) if pod and not self["port"] else []
        framed = partial(
            panel,
            f"{source} → {destination}",
            self.here(source="", destination="", on=""),
            self.switch("on", {port: f"Port {port}" for port in ports}) if len(ports) > 1 else None,
        )
        if self._explained != self.here():
            self._explained = self.here()
            self._panel.show(framed(loading()))
        return framed(await explanation(self.cluster, source, destination, self["port"] or self["on"]))
