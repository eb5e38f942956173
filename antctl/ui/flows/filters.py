"""The filters, staged-policy marks and error handling that the flow list and the map share."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from antctl.errors import CommandError
from antctl.flows.arguments import with_port
from antctl.flows.staged import StagedMarker, warning
from antctl.repository.kinds import WORDS
from antctl.ui.cluster.catalog import NAMES
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import address, empty, link, notice
from apis.flow import outcome
from apis.flow.query import FlowQuery, unserved
from apis.flow.record import Flow
from client.errors import ApiError, ConnectionFailed

RETRY = 5.0  # seconds
MARK_SECONDS = 1.0  # of reviews between two updates of the page
FIELDS = {
    "source": ("From", "namespace/pod, CIDR"),
    "destination": ("To", "also: outside, domain"),
    "namespace": ("Namespace", "of either end"),
    "policy": ("Policy", "namespace/name"),
    "egress": ("Egress", "name"),
    "port": ("Port", "80, 53/udp"),
    "protocol": ("Protocol", "tcp, udp, icmp"),
    "labels": ("Labels", "app=web"),
    "exclude": ("Exclude", "dns, monitoring/*"),
}
SINCE = {"": "All that is kept", "300": "5 minutes", "3600": "1 hour", "86400": "1 day"}
VERDICTS = {"": "All", "allowed": "Allowed", "denied": "Denied", "staged": "Would drop"}
OUTCOMES = {"": "All", f"{outcome.REFUSED},{outcome.UNANSWERED}": "Refused or unanswered"} | {
    each: each.title() for each in outcome.OUTCOMES
}


class FilteredPage(Page):
    def build(self) -> None:
        self.failure: Node | None = None
        self.gap = ""  # why recent flows may be missing
        self._own = ""  # the Namespace to which the user's rights have narrowed the query
        self._unchecked = ""
        self._marker: tuple[object, StagedMarker] | None = None
        super().build()

    def add_filters(self, *keys: str) -> None:
        for key in keys:
            self.field(key, *FIELDS[key], debounce=300)
        self.choice("outcome", "Outcome", OUTCOMES)
        self.choice("since", "Past", SINCE)

    async def load(self, query: FlowQuery) -> None:
        """Fetch and show flows, and keep them current unless the view is paused."""
        raise NotImplementedError

    async def feed(self) -> None:
        while True:
            try:
                await self.load(self._query())
                return
            except (ApiError, ConnectionFailed, CommandError) as error:
                if getattr(error, "status", 0) == 403 and not self._namespace:
                    self._own = self.cluster.namespaces[0]
                    continue
                self.failure = _failure(error)
            await self.show()
            await asyncio.sleep(RETRY)

    @property
    def _namespace(self) -> str:
        return self["namespace"] or self._own

    @property
    def _filters(self) -> dict[str, str]:
        return {key: self[key] for key in (*FIELDS, "verdict", "outcome", "since") if self[key]}

    def _query(self) -> FlowQuery:
        query = FlowQuery(
            source=self["source"],
            destination=self["destination"],
            namespace=self._namespace,
            policy=self["policy"],
            egress=self["egress"],
            port=self["port"],
            protocol=self["protocol"],
            labels=self["labels"],
            exclude=self["exclude"],
            denied=self["verdict"] == "denied",
            allowed=self["verdict"] in ("allowed", "staged"),
            outcome=self["outcome"],
            since=int(self["since"] or 0),
        )
        return with_port(query)

    async def mark(self, flows: Sequence[Flow]) -> tuple[list[Flow], bool]:
        """Return the flows to show with their staged-policy marks, and whether more marks are pending."""
        version = self._namespace, [self.cluster.inputs[WORDS[kind]].version for kind in NAMES]
        if self._marker is None or self._marker[0] != version:
            self._marker = version, StagedMarker(self.cluster.session, self._namespace)
        marker, only_marked = self._marker[1], self["verdict"] == "staged"
        marked = await asyncio.to_thread(marker.mark, flows, MARK_SECONDS)
        self._unchecked = "Checking staged policies…" if marked.pending else marked.problem
        if only_marked and marker.forbidden:
            self._unchecked = "You may not list stagedpolicies."
        return [each for each in marked.flows if not only_marked or warning(each)], marked.pending

    def with_filters(self, path: str, **changes: str) -> str:
        return address(path, **(self._filters | changes))

    def scoped(self, title: str) -> str:
        return f"{title} of {self._own}" if self._own and not self["namespace"] else title

    def switches(self, live: bool = True) -> Content:
        excluded = [each.strip() for each in self["exclude"].split(",") if each.strip()]
        others = [each for each in excluded if each != "dns"]
        text, toggled = ("Show DNS", others) if "dns" in excluded else ("Hide DNS", [*others, "dns"])
        return (
            link("Clear filters", self.path) if self._filters else None,
            link(text, self.here(exclude=",".join(toggled))),
            self.switch("verdict", VERDICTS),
            self.switch("paused", {"": "Live", "yes": "Paused"}) if live else None,
        )

    def gap_notice(self) -> Content:
        return self.gap and notice("warn", "Recent flows may be missing:", self.gap)

    def marks_notice(self) -> Content:
        return self._unchecked and notice("info", "Marks may be missing:", self._unchecked)

    def no_flows(self) -> Node:
        return empty(
            "No flow matches" if self._filters else "No flows yet",
            "Agents with the FlowExporter on report a connection within a minute or two.",
            self["labels"] and " Labels need recordContents.podLabels in the aggregator.",
        )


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
