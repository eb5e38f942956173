"""Where flow records go."""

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
        """Never blocks; what a bounded queue cannot hold counts as dropped. Sinks share the records, and
        nobody changes them any more."""

    def lags(self) -> bool:
        """Whether it works, but needs more of the processors lest it drop records."""
        return False

    async def run(self) -> None:
        """Deliver until cancelled, through failures too."""
