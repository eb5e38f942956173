"""An answer as lines for people. What comes from the cluster is text: it cannot move the cursor."""

from __future__ import annotations

from typing import Any

from antctl.commands.networkpolicy import source
from antctl.explain.flows import Flows
from antctl.output.table import render
from antctl.output.terminal import wrapped
from antctl.output.text import visible

Document = dict[str, Any]

HEADER = ("ASKED", "RULE", "TIER", "PRIORITY", "ACTION", "ANSWER")
ANSWERS = {
    "Fits": "fits",
    "MayFit": "may fit: it depends on what is not known",
    "OtherPeer": "is about others",
    "OtherTraffic": "is about other ports",
}
STATES = {
    "InForce": "in force",
    "Pending": "not in force yet",
    "Failed": "not in force",
    "Unknown": "nobody can say whether it is in force",
}
SIDES = (("egress", "what leaves"), ("ingress", "what reaches"))


def lines(
    title: str, review: Document, ends: dict[str, str], flows: dict[str, Flows], notes: list[str]
) -> str:
    """``ends`` and ``flows`` by direction (egress, ingress)."""
    status = review["status"]
    found = [wrapped(f"{title}: {status['verdict']}"), *(wrapped(f"({note})") for note in notes)]
    for direction, words in SIDES:
        found += ["", *_side(f"{words} {ends[direction]}", status[direction], flows.get(direction))]
    if staged := status.get("staged"):
        found += ["", f"if the staged policies were enforced: {staged['verdict']}"]
        for direction, words in SIDES:
            if staged[direction] != status[direction]:
                answer = {**staged[direction], "enforcement": None}
                found += ["", *_side(f"{words} {ends[direction]}", answer, None)]
    return visible("\n".join(found)) + "\n"


def _side(head: str, answer: Document, flows: Flows | None) -> list[str]:
    found = [wrapped(f"{head}: {answer['verdict']}, {answer['reason']}")]
    if answer.get("rules"):
        table = render(HEADER, [_row(rule) for rule in answer["rules"]], indent=2)
        found += [f"  {line}".rstrip() for line in table.splitlines()]
    enforcement = answer.get("enforcement")
    if enforcement:
        where = f" on Node {enforcement['node']}" if enforcement.get("node") else ""
        found.append(f"  {STATES.get(enforcement['state'], enforcement['state'])}{where}")
        found += [f"    {message}" for message in enforcement.get("messages") or ()]
    if flows is not None and flows.flows:
        found.append(f"  enforced by, with {flows.packets} packets so far:")
        found += [f"    {flow}" for flow in flows.flows]
    elif flows is not None and flows.unknown:
        found.append(f"  flow not known: {flows.unknown}")
    return found


def _row(rule: Document) -> tuple[str, ...]:
    tier, priority = rule.get("tierPriority"), rule.get("priority")
    return (
        source(rule["policy"]) + (" (staged)" if rule.get("staged") else ""),
        str(rule["rule"]),
        "-" if tier is None else str(tier),
        "-" if priority is None else f"{priority:g}",
        str(rule.get("action", "isolates")),
        str(ANSWERS.get(rule["answer"], rule["answer"])),
    )
