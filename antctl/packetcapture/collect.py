"""Wait for captures, and merge their packets into one pcapng stream with an interface for each Pod."""

from __future__ import annotations

import heapq
import time
from collections.abc import Iterator, Sequence
from typing import BinaryIO

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.packetcapture.diagnosis import diagnose
from antctl.packetcapture.remote import RemoteCapture
from apis import pcapng
from apis.antrea.packetcaptures import COMPLETE, STARTED
from runtime.interrupts import pause

POLL = 0.3  # seconds
GRACE = 30.0  # seconds for an agent to start a capture, or to report its end
_TOO_FEW = "raise --timeout or lower --number"
_NONE = "no packet matched: check the filter, send traffic during the capture, or try antctl traceflow"


def wait_started(captures: Sequence[RemoteCapture]) -> None:
    """Return when all agents capture. Raises CommandError."""
    for _ in _poll(captures, STARTED, GRACE):
        for capture in captures:
            if (started := capture.status.condition(STARTED)).reason == "NotStarted":
                raise CommandError(f"the capture at {capture.pod} cannot start: {started.message}")
    for capture in captures:
        if not capture.status.is_true(STARTED):
            raise CommandError(
                f"no agent started the capture at {capture.pod} within {GRACE:.0f}s: check that the Pod is "
                "running, and that the feature gate PacketCapture is enabled in antrea-agent.conf"
            )


def wait_complete(captures: Sequence[RemoteCapture], timeout: int, live: BinaryIO | None = None) -> None:
    """Return when all captures have ended or are overdue. Meanwhile, copy new packets to ``live``."""
    for _ in _poll(captures, COMPLETE, timeout + GRACE):
        if live is not None:
            write_packets(captures, live)


def write_header(captures: Sequence[RemoteCapture], output: BinaryIO) -> None:
    output.write(pcapng.header(str(capture.pod) for capture in captures))


def write_packets(captures: Sequence[RemoteCapture], output: BinaryIO) -> None:
    """Append the packets that have not been written yet, in the order of their timestamps."""
    streams = [capture.new_blocks(interface) for interface, capture in enumerate(captures)]
    output.writelines(heapq.merge(*streams, key=pcapng.timestamp))
    output.flush()


def problems(captures: Sequence[RemoteCapture], session: Session | None = None) -> Iterator[str]:
    """Yield a message for each capture that did not get all its packets. ``session`` looks for the cause."""
    timeouts = []
    for capture in captures:
        complete = capture.status.condition(COMPLETE)
        if complete.status != "True":
            yield f"timeout while waiting for PacketCapture to complete on Node {capture.status.node_name}"
        elif complete.reason == "Timeout":
            timeouts.append(f"{complete.message} at {capture.pod}")
        elif complete.reason != "Succeed":
            yield complete.message
    if timeouts:
        captured = {
            capture.spec["capturePoint"]: capture.status.number_captured
            for capture in captures
            if capture.status.condition(COMPLETE).reason in ("Succeed", "Timeout")
        }
        cause = diagnose(session, captures[0].spec, captured) if session else ""
        yield f"{'; '.join(timeouts)}: {cause or (_TOO_FEW if any(captured.values()) else _NONE)}"


def _poll(captures: Sequence[RemoteCapture], condition: str, seconds: float) -> Iterator[None]:
    """Yield after each refresh, until the condition is true for all captures or the time is up."""
    deadline = time.monotonic() + seconds
    while True:
        overdue = time.monotonic() > deadline
        for capture in captures:
            capture.refresh()
        yield
        if overdue or all(capture.status.is_true(condition) for capture in captures):
            return
        pause(POLL)
