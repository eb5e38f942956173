"""Print a Traceflow as a diagram, or as YAML or JSON in upstream's field order without empty fields."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from antctl.errors import CommandError
from antctl.output import text
from antctl.traceflow.drawing import drawn
from antctl.traceflow.ends import end_text
from antctl.traceflow.steps import reason_of, steps_of

DRAWING = "drawing"
STEP = (
    "component", "componentInfo", "action", "pod", "dstMAC", "networkPolicy", "networkPolicyRule", "egress",
    "ttl", "translatedSrcIP", "translatedDstIP", "tunnelDstIP", "egressIP", "egressNode", "srcPodIP", "tier",
)  # fmt: skip
IP_HEADER = ("protocol", "ttl", "flags", "nextHeader", "hopLimit")
# In YAML upstream says all fields of these headers, and has other names for them.
IN_YAML: dict[str, dict[str, tuple[str, int | None]]] = {
    "icmp": {"id": ("id", 0), "sequence": ("sequence", 0)},
    "udp": {"srcport": ("srcPort", 0), "dstport": ("dstPort", 0)},
    "tcp": {"srcport": ("srcPort", 0), "dstport": ("dstPort", 0), "flags": ("flags", None)},
}

Document = dict[str, Any]


def check(form: str) -> None:
    """Validate the output format. Raises CommandError if it is unknown."""
    if form not in (DRAWING, "yaml", "json"):
        raise CommandError("error when outputting result: output types should be yaml or json")


def printed(trace: Document, form: str) -> str:
    if form == DRAWING:
        return drawn(trace)
    spec, status = trace.get("spec", {}), trace.get("status", {})
    reasons = (reason_of(step) for result in status.get("results") or () for step in steps_of(result))
    found = {
        "name": trace["metadata"]["name"],
        "phase": status.get("phase"),
        "reason": status.get("reason"),
        "source": end_text(spec.get("source", {})),
        "destination": end_text(spec.get("destination", {})),
        "results": [_result(result) for result in status.get("results") or ()],
        "capturedPacket": _captured(status.get("capturedPacket") or {}, form),
        "dropReason": next((reason.value for reason in reasons if reason), None),
    }
    found = {key: value for key, value in found.items() if value}
    return text.to_json(found).rstrip("\n") if form == "json" else text.to_ordered_yaml(found)


def _result(result: Document) -> Document:
    steps = [_some(step, STEP) for step in steps_of(result)]
    found = _some(result, ("node", "role", "timestamp"))
    return found | {"observations": steps} if steps else found


def _captured(packet: Document, form: str) -> Document:
    if not packet:
        return {}
    found: Document = {"srcIP": packet.get("srcIP", ""), "dstIP": packet.get("dstIP", "")}
    found["length"] = packet.get("length", 0)
    found |= {name: _some(packet[name], IP_HEADER) for name in ("ipHeader", "ipv6Header") if name in packet}
    transport: Document = packet.get("transportHeader") or {}
    if not transport:
        return found
    if form == "json":
        return found | {"transportHeader": transport}
    named = {
        protocol: {name: header.get(key, default) for name, (key, default) in IN_YAML[protocol].items()}
        for protocol, header in transport.items()
    }
    return found | {"tranportHeader": named}  # as upstream spells it


def _some(document: Document, keys: Iterable[str]) -> Document:
    return {key: document[key] for key in keys if key in document}
