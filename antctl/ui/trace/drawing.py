"""Draw a packet's path: a box for each node, with a line through its steps."""

from __future__ import annotations

from collections.abc import Iterator

from antctl.traceflow.drawing import ARRIVED, MARKS, STOPPED, Document, packet_text, step_text
from antctl.traceflow.ends import end_text
from antctl.traceflow.steps import steps_of
from antctl.ui.cluster.catalog import SHORT
from antctl.ui.widgets.display import Content, Node, tag
from antctl.ui.widgets.parts import address, card, link, notice

TONES = {STOPPED: "bad", ARRIVED: "good"}


def title(trace: Document) -> str:
    spec = trace.get("spec", {})
    ends = " → ".join(end_text(spec.get(end, {})) or "any" for end in ("source", "destination"))
    headers = spec.get("packet", {}).get("transportHeader", {})
    return ", ".join(
        [ends, *(f"{name.upper()} {each['dstPort']}" for name, each in headers.items() if "dstPort" in each)]
    )


def outcome(trace: Document) -> tuple[str, str]:
    """Return the color tone and the label for a Traceflow's outcome."""
    status = trace.get("status", {})
    if status.get("phase") == "Failed":
        return "warn", "Failed"
    if status.get("phase") != "Succeeded":
        return "info", "Waiting for a packet" if trace.get("spec", {}).get("liveTraffic") else "Running"
    for result in status.get("results") or ():
        for step in steps_of(result):
            if mark := MARKS.get(step.get("action", "")):
                return TONES[mark], step["action"].replace("ForwardedOutOfNetwork", "Left the pod network")
    return "good", "Succeeded"


def drawn(trace: Document) -> Iterator[Content]:
    status = trace.get("status", {})
    tone, word = outcome(trace)
    yield notice(tone, word, status.get("reason", "").removeprefix(word))
    if packet := status.get("capturedPacket"):
        yield tag("small", f"Captured: {packet_text(packet)}")
    source = end_text(trace.get("spec", {}).get("source", {})) or "any"
    boxes: list[Node] = []
    for result in status.get("results") or ():
        steps = tag("q-timeline", [_step(step, source) for step in steps_of(result)])
        boxes += tag("span.arrow", "→", aria_hidden="true"), card(result.get("node", ""), steps)
    yield tag("div.path", boxes[1:])


def _step(step: Document, source: str) -> Node:
    text, policy = step_text(step, source), step.get("networkPolicy", "")
    kind, _, name = policy.partition(":")
    content: Content = text
    if kind in SHORT and policy in text:
        before, _, after = text.rpartition(policy)
        content = (
            before,
            link(policy, address("/policies", policy=f"{SHORT[kind]}/{name.lstrip('/')}")),
            after,
        )
    tone = TONES.get(MARKS.get(step.get("action", ""), ""), "off")
    return tag(f"q-timeline-entry.{tone}", content, subtitle=step.get("component"))
