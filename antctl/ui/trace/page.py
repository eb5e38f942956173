"""The Traceflow page: a form to start a trace, the packet's path, and earlier traces."""

from __future__ import annotations

from nicegui import ui

from antctl.errors import CommandError
from antctl.ui.trace import drawing, running
from antctl.ui.widgets.display import Content, tag
from antctl.ui.widgets.page import Page, command
from antctl.ui.widgets.parts import ago, card, empty, link, notice, status, table
from client.errors import ApiError, ConnectionFailed


class TracePage(Page):
    path, title = "/trace", "Trace"
    ages_after = 30

    def build(self) -> None:
        self._refusal = ""
        with ui.element().classes("controls"):
            for field in (
                self.pod_field("source", "Source", "namespace/pod").classes("wide"),
                self.pod_field(
                    "destination", "Destination", "namespace/pod, namespace/service, address"
                ).classes("wide"),
                self.field("port", "Port", "icmp; or 80, 53/udp"),
            ):
                field.on("keydown.enter", self._start, args=[])
            self.choice(
                "mode", "Packet", {"": "Send one", "live": "Next real one", "dropped": "Next dropped one"}
            )
            command("Start trace", self._start, primary=True)
        super().build()

    async def _start(self) -> None:
        name = self._refusal = ""
        try:
            name = await running.start(
                self.cluster, self["source"], self["destination"], self["port"], self["mode"]
            )
        except ApiError as error:
            self._refusal = error.message
        except (CommandError, ConnectionFailed) as error:
            self._refusal = str(error)
        self.move(name=name)

    async def show(self) -> None:
        traces = {key[1]: each for key, each in self.cluster.traces.objects.items()} | self.cluster.own_traces
        if self._refusal and not self["name"]:
            result = notice("bad", "The trace did not start.", self._refusal)
        elif trace := traces.get(self["name"]):
            result = card(drawing.title(trace), tag("div.body", drawing.drawn(trace)))
        elif self["name"]:
            result = card("Path", empty("This trace is not kept here", "Start it again."))
        else:
            result = card(
                "Path",
                empty(
                    "Follow a packet",
                    "Name its two ends. You see each Node that it passes, and the rule that stops it.",
                    " Without cluster-wide rights, trace a Pod of your Namespace, and name a peer in another "
                    "Namespace by its Service or IP address."
                    if self.cluster.traces.forbidden
                    else None,
                ),
            )
        ordered = sorted(traces.values(), key=lambda each: each["metadata"]["creationTimestamp"])
        shown, pager = self.paged(ordered[::-1], size=10)
        rows: list[list[Content]] = [
            [
                link(drawing.title(each), self.here(name=each["metadata"]["name"])),
                status(*drawing.outcome(each)),
                ago(each["metadata"]["creationTimestamp"]),
            ]
            for each in shown
        ]
        self.body.show(
            result,
            card("Recent traces", table(("Packet", "Result", "Started"), rows), aside=pager)
            if rows
            else None,
        )
