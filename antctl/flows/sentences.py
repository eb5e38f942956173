"""Describe a flow in a sentence: its source, destination, Service, verdicts and volume."""

from __future__ import annotations

import json
import re
import textwrap
from datetime import datetime

from antctl.flows.staged import warning
from apis.flow import words
from apis.flow.query import FlowSum
from apis.flow.record import Flow

REQUESTS = 3  # of a connection are shown
LONGEST_REQUEST = 120  # characters
INDENT = " " * 4


def sentence(flow: Flow) -> str:
    """Describe the flow in one line that is safe for a terminal."""
    return " ".join(_phrases(flow))


def lines(flow: Flow, width: int | None) -> str:
    """Return the flow's time and description, wrapped between phrases at ``width``."""
    first, *others = _phrases(flow)
    made = [f"{moment(flow)} {first}"]
    for phrase in others:
        if width is None or len(made[-1]) + 1 + len(phrase) <= width:
            made[-1] += " " + phrase
        else:
            made.append(INDENT + phrase)
    if width is not None:
        made = [textwrap.fill(each, width, subsequent_indent=INDENT, break_on_hyphens=False) for each in made]
    return "\n".join(made) + "\n"


def moment(flow: Flow) -> str:
    """Return when the flow was last seen, in local time."""
    try:
        return f"{datetime.fromtimestamp(flow.flow_end_seconds):%H:%M:%S}"
    except (ValueError, OverflowError, OSError):
        return "??:??:??"


def size(count: float) -> str:
    for unit in ("B", "kB", "MB", "GB"):
        if count < 999.5:
            return f"{count:.3g} {unit}"
        count /= 1000
    return f"{count:,.1f} TB"


def _phrases(flow: Flow) -> list[str]:
    said = [words.source(flow), f"→ {words.destination_with_domain(flow)} {words.port(flow)}"]
    if service := words.service(flow):
        said.append(f"via Service {service}")
    if flow.egress_name:
        said.append(f"via Egress {flow.egress_name}" + (f" as {flow.egress_ip}" if flow.egress_ip else ""))
    said[-1] += ":"
    outcome = words.outcome(flow)
    if outcome and not words.unconfirmed(flow):
        outcome = f"but {outcome}"
    facts = [words.verdict(flow), outcome, warning(flow), *amounts(flow), *requests(flow)]
    if reason := words.drop_reason(flow):
        facts.append(f"drop reason: {reason}")
    *details, last = filter(None, facts)
    said += [*(f"{detail}," for detail in details), last]
    return [part for each in said for part in re.split(" (?=and )", words.printable(each))]


def amounts(flow: Flow) -> list[str]:
    connections = flow.connections if isinstance(flow, FlowSum) else 0
    packets = flow.packet_total_count + flow.reverse_packet_total_count
    said = [_counted(connections, "connection")] if connections else []
    if packets and (connections or words.denied(flow)):
        said.append(_counted(packets, "packet"))
    if flow.octet_total_count + flow.reverse_octet_total_count and not words.denied(flow):
        said.append(f"{size(flow.octet_total_count)} sent, {size(flow.reverse_octet_total_count)} back")
    return said


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def requests(flow: Flow) -> list[str]:
    try:
        seen = list(json.loads(flow.http_vals or "{}").values())
        said = [_request(each) for each in seen[:REQUESTS]]
    except (ValueError, AttributeError, RecursionError):
        return ["HTTP that cannot be read"]
    return [*said, _counted(len(seen) - REQUESTS, "more request")] if len(seen) > REQUESTS else said


def _request(request: dict[str, object]) -> str:
    text = f"{request.get('http_method', '')} {request.get('hostname', '')}{request.get('url', '')}"
    if len(text) > LONGEST_REQUEST:
        text = text[:LONGEST_REQUEST] + "…"
    return f"{text} ({request['status']!s:.3})" if request.get("status") else text
