"""Render one policy's rules and targets."""

from __future__ import annotations

from collections.abc import Iterator

from antctl.ui.cluster.catalog import KUBERNETES, Policy
from antctl.ui.cluster.computed import Reach
from antctl.ui.cluster.realization import Standing
from antctl.ui.cluster.words import Rule
from antctl.ui.policies.counters import Counters
from antctl.ui.widgets.display import Content, tag
from antctl.ui.widgets.parts import action, address, button, link, notice, some, status, table

NAMED = 40  # pods, and nodes
LONGEST = 2000  # characters of a rule's peers


def details(
    policy: Policy, standing: Standing, reach: Reach | None, counters: Counters | None
) -> Iterator[Content]:
    if policy.staged:
        yield notice("info", "Staged.", "It counts what it would do, and decides nothing.")
    facts: dict[str, Content] = {
        "Kind": policy.noun,
        "Tier": None if policy.tier is KUBERNETES else f"{policy.tier.name} ({policy.tier.priority})",
        "Priority": None if policy.priority is None else f"{policy.priority:g}",
        "Applies to": policy.subject,
        "Status": [status(*standing), tag("small", standing.why)],
    }
    yield tag("dl", [(tag("dt", name), tag("dd", fact)) for name, fact in facts.items() if fact])
    yield tag(
        "div.controls",
        button("Enforce…", address("/what-if", enforce=policy.reference), True) if policy.staged else None,
        button("Edit…", address("/what-if", edit=policy.reference)),
        button("Delete…", address("/what-if", delete=policy.reference)),
        button("Flows", address("/flows", policy=policy.name)),
    )
    columns = ("Action", "Traffic", "Ports", "Connections.number" if policy.staged else "Packets.number")
    for direction in ("ingress", "egress"):
        if rules := table(
            columns, [_row(rule, counters) for rule in policy.rules if rule.direction == direction]
        ):
            yield tag("h3", f"{direction.title()} rules"), rules
    if reach is None:
        return
    if not reach.members:
        yield notice("warn", "It applies to nothing.", "Nothing that runs matches its selectors.")
        return
    yield tag("h3", f"Applied to ({len(reach.members):,})")
    yield some([_member(name) for name in sorted(reach.members)[:NAMED]], len(reach.members))
    yield tag("h3", f"Nodes ({len(reach.nodes):,})")
    yield some([tag("span", name) for name in sorted(reach.nodes)[:NAMED]], len(reach.nodes))


def _row(rule: Rule, counters: Counters | None) -> list[Content]:
    remark = rule.name + (f", for {rule.applied_to}" if rule.applied_to else "")
    peers = rule.peers if len(rule.peers) <= LONGEST else f"{rule.peers[:LONGEST]}… (Edit shows all)"
    number = (
        f"{counters.rules.get(rule.name, 0):,}" if counters and rule.name and rule.action != "Pass" else ""
    )
    return [action(rule.action), [peers, tag("small", remark)], rule.traffic, number]


def _member(name: str) -> Content:
    if name.count("/") != 1 or name.startswith("node/"):
        return tag("span", name)
    return link(name, address("/reachability", level="pods", destinations=name))
