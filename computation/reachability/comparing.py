"""The kinds of change that what-if reports, and a change on one port between Pods."""

from __future__ import annotations

from typing import Final, NamedTuple

from computation.reachability.ends import Traffic
from computation.reachability.state import Key as Key

OPENS: Final = "Opens"
CLOSES: Final = "Closes"
MAY_OPEN: Final = "MayOpen"  # the verdict depends on missing information
MAY_CLOSE: Final = "MayClose"


class Difference(NamedTuple):
    """A change of verdict for connections from all sources to all destinations, for IPv4, IPv6 or both."""

    change: str
    sources: tuple[Key, ...]
    destinations: tuple[Key, ...]
    traffic: Traffic
    versions: tuple[int, ...]

    @property
    def example(self) -> tuple[Key, Key]:
        """Return one source Pod and a different destination Pod."""
        return next(
            (source, destination)
            for destination in self.destinations
            for source in self.sources
            if source != destination
        )

    @property
    def connections(self) -> int:
        """The number of pairs of different Pods."""
        both = len(set(self.sources) & set(self.destinations))
        return len(self.sources) * len(self.destinations) - both
