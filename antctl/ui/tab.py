"""One tab of a browser: the frame around the pages, and the task that keeps its page up to date."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import suppress
from urllib.parse import parse_qsl, urlsplit

from fastapi import Request
from nicegui import ui

from antctl.ui.cluster.mirror import Cluster
from antctl.ui.egress.page import EgressPage
from antctl.ui.flows.page import FlowsPage
from antctl.ui.latency.page import LatencyPage
from antctl.ui.map.page import MapPage
from antctl.ui.overview.page import OverviewPage
from antctl.ui.policies.page import PoliciesPage
from antctl.ui.reachability.page import ReachabilityPage
from antctl.ui.trace.page import TracePage
from antctl.ui.whatif.page import WhatIfPage
from antctl.ui.widgets.display import STATIC, Display, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import notice, status

PAGES: dict[str, type[Page]] = {
    page.path: page
    for page in (
        OverviewPage,
        PoliciesPage,
        ReachabilityPage,
        WhatIfPage,
        EgressPage,
        TracePage,
        FlowsPage,
        MapPage,
        LatencyPage,
    )
}
PAUSE = 0.5  # seconds between two pictures of a cluster that keeps changing
ECHO = 2.0  # one more picture follows the last change: the controller may have heard of it later than we


def route(cluster: Cluster) -> None:
    async def opened(request: Request) -> None:
        Tab(cluster, str(request.url))
        await asyncio.sleep(0.01)  # what is at hand comes with the first answer

    ui.add_head_html(f"<style>{(STATIC / 'style.css').read_text('utf-8')}</style>", shared=True)
    ui.add_head_html(f"<script type=module>{(STATIC / 'tab.js').read_text('utf-8')}</script>", shared=True)
    for path in PAGES:
        ui.page(path, response_timeout=30)(opened)


class Tab:
    def __init__(self, cluster: Cluster, address: str) -> None:
        self._cluster = cluster
        self._client = ui.context.client
        self._page: Page | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._frame = Display()
        self._main = ui.element("main")
        ui.on("navigate", lambda event: self._open(str(event.args)))
        self._client.on_delete(self._stop)
        self._open(address)

    def _open(self, address: str) -> None:
        parts = urlsplit(address)
        wanted, query = PAGES.get(parts.path, OverviewPage), dict(parse_qsl(parts.query))
        query.pop("token", None)
        if isinstance(self._page, wanted):
            self._page.take(query)
        else:
            self._main.clear()
            with self._main:
                ui.page_title(f"{wanted.title} · Antrea")
                self._page = wanted(self._cluster, query, self._moved)
        self._restart(self._page)

    def _moved(self, page: Page) -> None:
        """Update the browser's URL and refresh the page after the page has changed its query parameters."""
        if page is self._page and not self._client.is_deleted:
            self._client.run_javascript(f"history.replaceState(null, '', {json.dumps(page.here())})")
            self._restart(page)

    def _restart(self, page: Page) -> None:
        self._stop()
        start = self._cluster.tasks.start
        self._tasks = [
            start("frame", lambda: self._keep_frame(page)),
            start("page", lambda: self._keep_page(page)),
            start("page's feed", page.feed),
        ]

    def _stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _keep_page(self, page: Page) -> None:
        patience = ECHO
        while True:
            changed = self._cluster.changes.next()
            try:
                await page.show()
            except Exception:
                page.body.show(
                    notice("bad", "This view has failed.", "The terminal of antctl ui says where.")
                )
                raise
            await asyncio.sleep(PAUSE)
            with suppress(TimeoutError):
                async with asyncio.timeout(patience):
                    await changed.wait()
            patience = ECHO if changed.is_set() else page.ages_after

    async def _keep_frame(self, page: Page) -> None:
        while True:
            changed = self._cluster.changes.next()
            self._frame.show(self._header(page), tag("div.outages", self._outages()))
            await asyncio.sleep(PAUSE)
            await changed.wait()

    def _header(self, page: Page) -> Node:
        cluster = self._cluster
        links = [
            tag("a", each.title, href=path, aria_current="page" if path == page.path else None)
            for path, each in PAGES.items()
        ]
        state = (
            ("bad", "Offline")
            if cluster.outage
            else ("good", "Live")
            if cluster.loaded
            else ("off", "Loading")
        )
        return tag(
            "header",
            tag("b.brand", "Antrea"),
            tag("nav", links, aria_label="Pages"),
            tag("span.cluster", cluster.name, title=cluster.rest.endpoint.url),
            status(*state),
            tag("button", "◐", id="theme", title="Light or dark", aria_label="Light or dark"),
        )

    def _outages(self) -> Iterator[Node]:
        if outage := self._cluster.outage:
            yield notice(
                "bad",
                "The Kubernetes API cannot be read.",
                "You see what was known last; the page catches up by itself.",
                tag("small", outage),
            )
        elif outage := self._cluster.controller_outage:
            yield notice(
                "bad",
                "antrea-controller does not answer.",
                "Nodes enforce what they have; changes wait. See ",
                tag("code", "kubectl -n kube-system get pods -l app=antrea"),
                tag("small", outage),
            )
