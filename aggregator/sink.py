"""The interface of destinations for flow records."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from apis.flow.record import Flow


class Sink(Protocol):
    name: str  # its section in the configuration, and its label in metrics
    sent: int
    dropped: int
    problem: str  # why records do not arrive at present; empty while they do

    def take(self, flows: Sequence[Flow]) -> None:
        """Queue records without blocking, and count any overflow as dropped. Sinks must not modify
        records.
        """

    def lags(self) -> bool:
        """Whether the sink works, but will drop records unless it gets more CPU time."""
        return False

    async def run(self) -> None:
        """Deliver the queued records until cancelled, continuing after failures."""
