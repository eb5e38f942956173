"""Format an explanation for the terminal, escaping control characters and line breaks in names."""

from __future__ import annotations

from typing import Any

from antctl.connections.ends import End
from antctl.explain.flows import Flows
from antctl.output.names import end_text, policy_text
from antctl.output.table import render
from antctl.output.terminal import wrapped
from antctl.output.text import inline, visible

Document = dict[str, Any]

HEADER = ("ASKED", "RULE", "TIER", "PRIORITY", "ACTION", "ANSWER")
ANSWERS = {
    "Fits": "fits",
    "MayFit": "may fit: it depends on what is not known",
    "OtherPeer": "peer differs",
    "OtherTraffic": "port differs",
}
VERBS = {"Allow": "allows", "Drop": "drops", "Reject": "rejects", "Pass": "passes"}
STATES = {
    "InForce": "in force",
    "Pending": "not in force yet",
    "Failed": "not in force",
    "Unknown": "it is not known whether it is in force",
}
SIDES = (("egress", "what leaves"), ("ingress", "what reaches"))


def reached(status: Document, spec: Document) -> tuple[Document, int | str | None]:
    """Return the destination and port that the status describes, after any load balancing."""
    for path in status.get("paths", ())[:1]:
        if "destination" in path:
            return path["destination"], path.get("port")
    if spec.get("destination"):
        return spec["destination"], spec.get("port")
    return {"service": spec["service"]}, spec["frontend"].get("port") or spec["frontend"].get("portName")


def notes(source: End, target: End, status: Document) -> list[str]:
    """Return notes on how the arguments were resolved, followed by the path's load balancing and
    NAT steps.
    """
    steps = status["paths"][0]["steps"] if "paths" in status else []
    superseded = target.service and steps  # the controller has chosen the endpoints
    return [*source.notes, *([] if superseded else target.notes), *steps]


def differing_paths(status: Document) -> list[str]:
    """Return the reason and a line for each listed path, if the paths have different verdicts."""
    if "reason" not in status:
        return []
    found = [status["reason"]]
    for path in status.get("paths", ()):
        where = f" to {end_text(path['destination'])}" if "destination" in path else ""
        found.append(f"{path['verdict']}{where}: {'; '.join(path['steps'])}")
    return found


def explanation(review: Document, receiver: str, flows: dict[str, Flows], notes: list[str]) -> str:
    """Return the explanation of a review under its title. ``receiver`` is the DST:PORT argument."""
    spec, status = review["spec"], review["status"]
    destination, port = reached(status, spec)
    ends = {"egress": end_text(spec["source"]), "ingress": end_text(destination)}
    for direction, address in ends.items():
        if entity := status[direction].get("externalEntity"):
            ends[direction] = f"{entity} ({address})"
    if cluster := status["ingress"].get("cluster"):
        ends["ingress"] += f" in cluster {cluster}"
    traffic = spec["protocol"] + (f" port {port}" if port is not None else ", any port")
    title = f"{ends['egress']} → {ends['ingress']}, {traffic}"
    if status.get("pathCount", 1) > 1:
        title = f"{ends['egress']} → {receiver}, {status['pathCount']} paths"
    return lines(title, review, ends, flows, notes)


def lines(
    title: str, review: Document, ends: dict[str, str], flows: dict[str, Flows], notes: list[str]
) -> str:
    """Return the whole explanation. ``ends`` and ``flows`` are by direction (egress, ingress)."""
    title, review, ends, notes = _escaped([title, review, ends, notes])
    status = review["status"]
    found = [wrapped(f"{title}: {status['verdict']}"), *(wrapped(f"({note})") for note in notes)]
    found += [wrapped(f"warning: {warning}") for warning in status.get("warnings", ())]
    if differing := differing_paths(status):
        found += ["", *map(wrapped, differing)]
    for direction, words in SIDES:
        found += ["", *_side(f"{words} {ends[direction]}", status[direction], flows.get(direction))]
    if staged := status.get("staged"):
        found += ["", f"if the staged policies were enforced: {staged['verdict']}"]
        for direction, words in SIDES:
            if staged[direction] != status[direction]:
                answer = {**staged[direction], "enforcement": None}
                subject = ends[direction]
                if direction == "ingress" and staged.get("pathCount", 1) > 1:
                    subject = end_text(reached(staged, review["spec"])[0])
                found += ["", *_side(f"{words} {subject}", answer, None)]
    return visible("\n".join(found)) + "\n"


def _escaped(value: Any) -> Any:
    """Return JSON data in which no string has a line break."""
    if isinstance(value, dict):
        return {key: _escaped(each) for key, each in value.items()}
    if isinstance(value, list):
        return list(map(_escaped, value))
    return inline(value) if isinstance(value, str) else value


def written_rules(answer: Document) -> list[Document]:
    """Return a direction's rules, without the placeholder of a policy that has none."""
    return [rule for rule in answer.get("rules") or () if "action" in rule or rule["answer"] != "OtherPeer"]


def mismatches(rules: list[Document]) -> list[str]:
    """Return a sentence for each rule that does not match the connection."""
    return [
        f"{rule['rule']} of {policy_text(rule['policy'])} {VERBS.get(rule['action'], 'matches')} "
        f"{rule['matches']}, but {rule['mismatch']}"
        for rule in rules
        if "mismatch" in rule
    ]


def _side(head: str, answer: Document, flows: Flows | None) -> list[str]:
    found = [wrapped(f"{head}: {answer['verdict']}, {answer['reason']}")]
    if "dropReason" in answer:
        found.append(f"  drop reason: {answer['dropReason']}")
    if rules := written_rules(answer):
        table = render(HEADER, [_row(rule) for rule in rules], indent=2)
        found += [f"  {line}".rstrip() for line in table.splitlines()]
    found += [wrapped(f"  {line}") for line in mismatches(rules)]
    if location := answer.get("decisive", {}).get("location"):
        found.append(f"  decided by the rule at {location}")
    found += [
        f"  isolated by the policy at {each['location']}"
        for each in answer.get("isolating", ())
        if "location" in each
    ]
    if "remedy" in answer:
        found.append(wrapped(f"  to allow it: {answer['remedy']}"))
    enforcement = answer.get("enforcement")
    if enforcement:
        where = f" on Node {enforcement['node']}" if enforcement.get("node") else ""
        found.append(f"  {STATES.get(enforcement['state'], enforcement['state'])}{where}")
        found += [f"    {message}" for message in enforcement.get("messages") or ()]
    if flows is not None and flows.flows:
        found.append(f"  enforced by, with {flows.packets} packets so far:")
        found += [f"    {inline(flow)}" for flow in flows.flows]
    elif flows is not None and flows.unknown:
        found.append(f"  flow not known: {inline(flows.unknown)}")
    return found


def _row(rule: Document) -> tuple[str, ...]:
    tier, priority = rule.get("tierPriority"), rule.get("priority")
    return (
        policy_text(rule["policy"]) + (" (staged)" if rule.get("staged") else ""),
        str(rule["rule"]),
        "-" if tier is None else str(tier),
        "-" if priority is None else f"{priority:g}",
        str(rule.get("action", "isolates")),
        str(ANSWERS.get(rule["answer"], rule["answer"])),
    )
