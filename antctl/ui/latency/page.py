"""The mesh of round-trip times between Nodes."""

from __future__ import annotations

import asyncio
import time
from http import HTTPStatus

from nicegui import ui

from antctl.ui.latency.mesh import Document, mesh
from antctl.ui.widgets.display import Content, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import card, empty, nothing, notice
from apis.stats.latency import MONITOR_NAME
from client.errors import ApiError, ConnectionFailed
from client.resources import NODE_LATENCY_MONITORS, NODE_LATENCY_STATS

TITLE = "Round-trip times"
PAGE_SIZE = 10  # Nodes in each direction; only the visible rows' reports are read
CACHE_SECONDS = 4


class LatencyPage(Page):
    path, title = "/latency", "Latency"
    ages_after = 5  # NodeLatencyStats cannot be watched

    def build(self) -> None:
        self._cache: dict[str, Document] = {}
        self._cached_at = 0.0
        with ui.element().classes("controls"):
            self.field("from", "From", "Node name")
            self.field("to", "To", "Node name")
        super().build()

    async def show(self) -> None:
        if time.monotonic() - self._cached_at > CACHE_SECONDS:
            self._cache, self._cached_at = {}, time.monotonic()
        try:
            content = await self._content()
        except (ApiError, ConnectionFailed) as error:
            if isinstance(error, ApiError) and error.status == HTTPStatus.FORBIDDEN:
                content = empty("No access", f"This needs cluster-wide rights: {error}")
            else:
                content = notice("bad", "The latencies cannot be read.", str(error))
        self.body.show(card(TITLE, content))

    async def _content(self) -> Content:
        monitor = await self._get(NODE_LATENCY_MONITORS.path(MONITOR_NAME))
        if not monitor:
            return empty(
                "Latency is not monitored",
                "Enable the agents' feature gate NodeLatencyMonitor, and create a NodeLatencyMonitor named ",
                tag("code", MONITOR_NAME),
                ".",
            )
        names = sorted(name for _, name in self.cluster.nodes.objects)
        rows, row_pager = self.paged(
            [name for name in names if self["from"] in name], "rows", PAGE_SIZE, "From"
        )
        columns, column_pager = self.paged(
            [name for name in names if self["to"] in name], "columns", PAGE_SIZE, "To"
        )
        if not rows or not columns:
            return nothing(self.cluster.nodes, "No Node matches")
        reports = await asyncio.gather(*(self._get(NODE_LATENCY_STATS.path(name)) for name in rows))
        interval = monitor.get("spec", {}).get("pingIntervalSeconds", 60)
        matrix = mesh(dict(zip(rows, reports, strict=True)), columns, interval)
        return tag("div.body", matrix, tag("div.some", row_pager, column_pager))

    async def _get(self, path: str) -> Document:
        """Return the object, or an empty document if it does not exist."""
        if path not in self._cache:
            try:
                self._cache[path] = (await self.cluster.rest.request("GET", path)).json()
            except ApiError as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
                self._cache[path] = {}
        return self._cache[path]
