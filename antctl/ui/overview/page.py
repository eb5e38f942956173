"""The overview page: overall health, current problems, controllers and agents."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from antctl.health import addons
from antctl.kube.client import Kube
from antctl.status.reporting import Report, run_checks
from antctl.ui.overview import findings
from antctl.ui.overview.findings import Document, Finding, ailment, heartbeat
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.page import Page
from antctl.ui.widgets.parts import ago, badge, card, counted, link, loading, nothing, notice, status, table
from runtime.text import abbreviate

POLL = 10.0  # seconds between checks of the add-ons; the aggregator's findings cannot be watched


class OverviewPage(Page):
    path, title = "/", "Overview"
    ages_after = 30
    _addons: Report | None = None  # until their first check ends

    async def feed(self) -> None:
        while True:
            report = await asyncio.to_thread(run_checks, Kube(self.cluster.session), addons.checks())
            self._addons = None if self.cluster.outage else report
            await self.show()
            await asyncio.sleep(POLL)

    async def show(self) -> None:
        if not self.cluster.loaded:
            self.body.show(loading())
            return
        found = [*findings.findings(self.cluster), *findings.of_report(self._addons or {})]
        self.body.show(
            self._verdict(found),
            tag("div.tiles", self._tiles()),
            self._attention(found),
            self._controllers(),
            self._agents(),
        )

    def _verdict(self, found: list[Finding]) -> Node | None:
        cluster = self.cluster
        if cluster.outage:
            return None
        caveat = " ".join(self._caveats())
        if found:
            tone = "bad" if any(each.tone == "bad" for each in found) else "warn"
            return notice(tone, f"{counted(len(found), 'thing needs', 'things need')} attention.", caveat)
        if cluster.pods.forbidden:
            return notice(
                "info",
                f"You may not read Pods in {', '.join(cluster.namespaces)}.",
                "Name your Namespace: ",
                tag("code", "antctl ui -n NAMESPACE"),
            )
        if cluster.blind_spots or any(
            each.restricted for each in (cluster.agents, cluster.controllers, cluster.egresses)
        ):
            return notice("info", "No problems in what you may see.", cluster.blind_spots)
        if caveat:
            return notice("info", "No problems so far.", caveat)
        return notice(
            "good", "All is well.", "Controller and agents are healthy, and every policy is realized."
        )

    def _caveats(self) -> Iterator[str]:
        """Yield a sentence for each part whose health is unknown."""
        cluster = self.cluster
        if unknown := sum(cluster.realization.of(each).tone == "off" for each in cluster.policies.search()):
            yield f"The status of {counted(unknown, 'policy', 'policies')} is not known yet."
        if joining := findings.joining(cluster):
            yield f"Joining Nodes are not checked: {abbreviate(joining, 3)}."
        if self._addons is None:
            yield "Some checks have not finished."
        for name, each in (self._addons or {}).items():
            if not each.complete:
                yield f"{name}: {each.summary}."

    def _tiles(self) -> Iterator[Node]:
        cluster = self.cluster
        policies = cluster.policies.search()
        staged = sum(policy.staged for policy in policies)
        for title, number, href, hidden in (
            ("Nodes", len(cluster.nodes.objects), None, cluster.nodes.forbidden),
            ("Pods", len(cluster.pods.objects), "/reachability", cluster.pods.forbidden),
            ("Policies", len(policies) - staged, "/policies", False),
            ("Staged", staged, "/policies?q=staged", False),
            ("Egresses", len(cluster.egresses.objects), "/egress", cluster.egresses.forbidden),
        ):
            if not hidden:
                yield tag(
                    "a.card" if href else "div.card", tag("small", title), tag("b", f"{number:,}"), href=href
                )

    def _attention(self, found: list[Finding]) -> Node | None:
        shown, pager = self.paged(found, "findings", 10)
        rows: list[list[Content]] = [
            [link(each.who, each.href) if each.href else each.who, badge(each.tone, each.what), each.why]
            for each in shown
        ]
        return card("Needs attention", table(("Object", "State", "Why"), rows), aside=pager) if rows else None

    def _controllers(self) -> Node:
        """Render the controllers. Only the leader reports; the others are known from the Service's
        endpoints.
        """
        cluster = self.cluster
        listed = table(
            ("Pod", "Health", "Version", "Node", "Agents connected.number", "Last report"),
            map(self._controller, cluster.controllers.values()),
        )
        replicas = []
        for each in findings.replicas(cluster):
            ready = findings.is_ready(each) and not cluster.controller_outage
            replicas.append(
                status(
                    "good" if ready else "bad",
                    f"{findings.replica_name(each)} {'ready' if ready else 'not ready'}",
                )
            )
        aside = tag("div.some", tag("span.muted", "Replicas"), replicas) if len(replicas) > 1 else None
        return card(
            "Controllers", listed or nothing(cluster.controllers, "No controller has reported"), aside=aside
        )

    def _controller(self, info: Document) -> list[Content]:
        conditions, outage = info.get("controllerConditions") or [], self.cluster.controller_outage
        name = info.get("podRef", {}).get("name") or info["metadata"]["name"]
        leads = name in self.cluster.leaders.values() and not outage
        return [
            [name, " ", badge("info", "Leader") if leads else None],
            _health(outage or ailment(conditions)),
            info.get("version"),
            info.get("nodeRef", {}).get("name"),
            f"{info.get('connectedAgentNum', 0):,}",
            ago(heartbeat(conditions)),
        ]

    def _agents(self) -> Node:
        ill_first = sorted(
            findings.agents(self.cluster).items(),
            key=lambda each: not ailment(each[1].get("agentConditions") or []),
        )
        shown, pager = self.paged(ill_first, "agents")
        columns = (
            "Node",
            "Health",
            "Version",
            "Open vSwitch",
            "Subnets",
            "Encryption",
            "Pods.number",
            "Policies.number",
            "Last report",
        )
        joining = set(findings.joining(self.cluster))
        listed = table(columns, [_agent(name, info, name in joining) for name, info in shown])
        return card(
            "Agents",
            listed or nothing(self.cluster.agents, "No agents", "The cluster has no Nodes."),
            aside=pager,
        )


def _health(why_not: str) -> Node:
    return status("bad", "Unhealthy", why_not) if why_not else status("good", "Healthy")


def _agent(name: str, info: Document, is_joining: bool) -> list[Content]:
    conditions = info.get("agentConditions") or []
    if not conditions:
        return [name, status("off", "Joining") if is_joining else _health(ailment(conditions)), *[""] * 7]
    encryption = tag("span.muted", "off")
    for each in conditions:
        if each["type"] == findings.ENCRYPTED:
            mode, _, why = each.get("message", "").partition(": ")
            encryption = (
                status("good", mode, why)
                if each["status"] == "True"
                else status("bad", f"{mode} incomplete", why)
            )
    return [
        name,
        _health(ailment(conditions)),
        info.get("version"),
        info.get("ovsInfo", {}).get("version"),
        ", ".join(info.get("nodeSubnets") or ()),
        encryption,
        f"{info.get('localPodNum', 0):,}",
        f"{info.get('networkPolicyControllerInfo', {}).get('networkPolicyNum', 0):,}",
        ago(heartbeat(conditions)),
    ]
