"""Probe requests and results."""

from __future__ import annotations

import enum
from dataclasses import dataclass

PROTOCOLS = ("TCP", "UDP", "SCTP")


class Outcome(enum.Enum):
    ALLOWED = "allowed"  # the expected pod answered with its name
    STRANGER = "answered by another"  # a different Pod replied
    MUTE = "connected without an answer"  # the TCP handshake completed, but no data came back
    REFUSED = "refused"  # closed port or policy Reject (RST, port unreachable, ABORT)
    UNREACHABLE = "unreachable"  # no route, or ICMP unreachable from a router or policy
    TIMEOUT = "timeout"  # what a dropped packet looks like
    FAILED = "failed"  # the probe could not be sent: says nothing about policy


# Outcomes in which packets passed in both directions. A denied pair must never have one.
PASSED = frozenset({Outcome.ALLOWED, Outcome.STRANGER, Outcome.MUTE})


@dataclass(frozen=True, slots=True)
class Probe:
    source: str  # "ns/pod", for display and source port allocation
    netns: str  # path of the source's network namespace
    address: str
    port: int
    protocol: str = "TCP"  # TCP, UDP, SCTP
    expect: str | None = None  # the name that should answer; None: any
    listening: bool = False  # the port is known to be open, so a refusal means a policy Reject
    destination: str = ""  # for display, if it differs from ``expect``

    def __str__(self) -> str:
        host = f"[{self.address}]" if ":" in self.address else self.address
        return f"{self.source} → {self.destination or self.expect or host}:{self.port}/{self.protocol}"


@dataclass(frozen=True, slots=True)
class Result:
    probe: Probe
    outcome: Outcome
    sent_at: float  # time.monotonic() when the first packet left
    ended_at: float
    answer: str = ""
    detail: str = ""

    @property
    def allowed(self) -> bool:
        return self.outcome is Outcome.ALLOWED

    @property
    def rejected(self) -> bool:
        """Whether an open port refused the probe, which indicates a policy Reject."""
        return self.outcome is Outcome.REFUSED and self.probe.listening

    @property
    def passed(self) -> bool:
        """Whether packets passed in both directions, even if the probe was not ``allowed``."""
        return self.outcome in PASSED

    @property
    def seconds(self) -> float:
        return self.ended_at - self.sent_at
