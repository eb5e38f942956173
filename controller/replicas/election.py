"""Which replica leads: the rules, without a clock and without I/O.

All of them want to be the holder of one Lease. The holder renews it; whoever sees it unchanged for as long as
it says takes it over. Each write names the version that it replaces, so of several only one succeeds.

    candidate    |--- sees a renewal ------------- its seconds ------|- claims
    holder     |- begins to renew - may write for its seconds, less a margin -|

A holder counts from before its write and the others from after they have heard of it: it has stopped before
anybody else may begin. No two clocks are compared; they only have to run at about the same speed.

While the Kubernetes API is slow, leases get longer: else nobody could renew one in time.
"""

from __future__ import annotations

import math
import random
from typing import Final

import msgspec

SECONDS: Final = 3  # of a lease; a dead holder is replaced after that
LONGEST: Final = 60
RENEWALS: Final = 3  # within a lease: one write a second
MARGIN: Final = 0.1  # the part of a lease at its end in which its holder writes no more
SPREAD: Final = 0.2  # seconds within which candidates that wait for the same moment come one after another
AGAIN: Final = 0.25  # seconds after a claim that failed
MOST_TRANSITIONS: Final = (1 << 31) - 1  # the API refuses a Lease with more, whoever has written so many

NEVER: Final = -math.inf


class Claim(msgspec.Struct, frozen=True):
    """What to write into the Lease. ``instead``: the version that it replaces, 0 where there is no Lease."""

    holder: str
    seconds: int
    transitions: int
    instead: int


class Election:
    """One candidate's view. ``now`` and ``began`` are seconds of its own monotonic clock.

    ``name`` is POD_SOMETHING, with something that no other process has. Who finds its own Pod's name at its
    start follows a process that is dead, and need not wait."""

    def __init__(self, name: str, spread: float | None = None) -> None:
        self.name = name
        self.holder = ""  # by the newest word
        self._spread = random.uniform(0, SPREAD) if spread is None else spread
        self._version = 0
        self._seconds = SECONDS  # of the other holder's lease
        self._transitions = 0
        self._until = NEVER  # this one may write until then
        self._due = NEVER  # when it is to claim the Lease, or renew it, by what is known of that
        self._again = NEVER  # not before this, after a failure
        self._heard = False
        self._slowest = 0.0  # seconds that writes of the Lease have taken of late

    # --- what follows ---

    @property
    def leads(self) -> bool:
        """Nobody else has led since this one was elected. Whether it may write just now is for `left`."""
        return self._until != NEVER

    def left(self, now: float) -> float:
        """For how many seconds this one may write without another renewal."""
        return max(0.0, self._until - now)

    def wait(self, now: float) -> float:
        """Seconds until `claim` may have something to say, if nothing is heard until then."""
        return max(0.0, self._due - now, self._again - now) if self._heard else math.inf

    def claim(self, now: float) -> Claim | None:
        """What is to be written now, if anything. Whoever asks writes it: it may be shorter than the lease
        before, and count although no answer comes."""
        if self.wait(now) > 0:
            return None
        seconds = self._lease()
        self._until = min(self._until, now + seconds * (1 - MARGIN))
        transitions = self._transitions + (self.holder != self.name)
        return Claim(self.name, seconds, min(transitions, MOST_TRANSITIONS), self._version)

    def release(self) -> Claim | None:
        """What lets others take over at once. Call it when this one writes nothing more."""
        if not self.leads:
            return None
        self._until = NEVER
        return Claim("", 1, self._transitions, self._version)

    # --- what has happened ---

    def heard(
        self, version: int, holder: str, seconds: int, transitions: int, now: float, listed: bool = False
    ) -> None:
        """What the Lease says; version 0: there is none. News of a watch may be older than the answer to an
        own write, and then means nothing; a list (``listed``) counts whatever its version is."""
        if self._heard and (version == self._version or (0 < version < self._version and not listed)):
            return
        first, before = not self._heard, self.holder
        self._version, self._heard = version, True
        if not version and self.leads:  # somebody has deleted it
            self._due = now
            return
        self.holder, self._transitions = holder, transitions
        if holder == self.name:  # written by this one, which has not been answered
            self._due = now
            return
        self._until = NEVER
        if not version and before:
            self._due = now + self._seconds + self._spread  # whoever had it may not know yet
        elif not holder or (first and holder.rpartition("_")[0] == self.name.rpartition("_")[0]):
            self._due = now
        else:
            self._seconds = min(max(seconds, 1), LONGEST)
            self._due = now + self._seconds + self._spread

    def won(self, claim: Claim, version: int, began: float, now: float) -> None:
        """The claim has been written."""
        self._slowest = max(now - began, self._slowest / 2)
        if version < self._version:
            return  # somebody else has written since, and was heard before the answer
        self.holder, self._version, self._transitions = claim.holder, version, claim.transitions
        if claim.holder == self.name:
            self._until = began + claim.seconds * (1 - MARGIN)
            self._due = max(now, began + claim.seconds / RENEWALS)

    def failed(self, began: float, now: float, in_time: bool = True) -> None:
        """The claim has been refused, or nobody knows what has become of it. Not ``in_time``: because there
        was no answer for too long."""
        if not in_time:
            self._slowest = max(2 * (now - began), self._slowest)
        self._again = now + AGAIN + self._spread

    # --- how long ---

    @property
    def patience(self) -> float:
        """Seconds to wait for the answer to a claim."""
        return self._lease() / 2

    def _lease(self) -> int:
        return min(max(SECONDS, math.ceil(RENEWALS * self._slowest)), LONGEST)
