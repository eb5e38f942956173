"""Find out where the packets of a capture that timed out have stopped."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from antctl.api.session import Session
from antctl.connections import question
from antctl.errors import CommandError
from antctl.output.names import end_text
from antctl.output.text import visible

REVIEW_TIMEOUT = 10  # seconds
_PROTOCOLS = {None: "TCP", 1: "ICMP", 6: "TCP", 17: "UDP", 58: "ICMP"}


def diagnose(session: Session, spec: Mapping[str, Any], captured: Mapping[str, int]) -> str:
    """Return where the packets stop, or "" if that is unknown. ``captured`` counts them by capture point."""
    forward = spec["direction"] == "SourceToDestination"
    if not (spec["source"] and spec["destination"]) or (forward and captured.get("Destination")):
        return ""
    source, destination = (end_text(spec[end]) for end in ("source", "destination"))
    if review := _review_spec(spec):
        try:
            status = question.ask(replace(session, timeout=REVIEW_TIMEOUT), review)["status"]
        except CommandError:
            status = {}
        traffic = review["protocol"] + (f" port {review['port']}" if "port" in review else "")
        for side, place in ("egress", f"as they leave {source}"), ("ingress", f"before {destination}"):
            if status.get("verdict") == "Denied" == status[side]["verdict"]:
                reason = visible(status[side]["reason"])
                return f"new connections ({traffic}) stop {place}: {reason}. antctl explain has the details"
    if len(captured) > 1 and any(captured.values()) and not all(captured.values()):
        seen, missed = (source, destination) if captured["Source"] else (destination, source)
        return f"packets were seen at {seen}, but none at {missed}: antctl traceflow shows where they stop"
    return ""


def _review_spec(spec: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the ConnectionReview for a capture's filter, or None if the filter seems to select replies."""
    protocol = _PROTOCOLS[spec["packet"].get("protocol")]
    header = spec["packet"].get("transportHeader", {}).get(protocol.lower(), {})
    review = {"source": spec["source"], "destination": spec["destination"], "protocol": protocol}
    if header.get("dstPort"):
        return review | {"port": header["dstPort"]}
    return None if "srcPort" in header else review
