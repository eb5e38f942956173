"""The leader election state machine, without clocks or I/O.

The leader renews a Lease. A candidate that sees it unchanged for the lease duration claims it. Writes carry
the resourceVersion, so only one claim succeeds.

    candidate    |--- sees a renewal ---------- lease duration ----------|- claims
    holder     |- begins to renew - may write for the duration minus a margin -|

The holder counts from before its write and candidates from after they observe it, so terms never overlap.
Clocks need only run at similar rates. The duration grows while the Kubernetes API is slow, so that renewals
still succeed. It is also longer in a large cluster, whose agents can keep the leader busy for seconds.
Candidates wait for the duration that the holder wrote, so replicas may be configured differently.
"""

from __future__ import annotations

import math
import random
from typing import Final

import msgspec

from runtime.clustersize import period_factor

SECONDS: Final = 3  # default lease duration, after which a dead holder is replaced
LARGE_CLUSTER_SECONDS: Final = 15  # the most that the number of Nodes extends it to
LONGEST: Final = 60  # released versions wait no longer for a holder, so a longer term could overlap theirs
RENEWALS: Final = 3  # per lease duration: one write a second
MARGIN: Final = 0.1  # final fraction of a lease in which the holder stops writing
SPREAD: Final = 0.2  # maximum jitter between candidates, in seconds
AGAIN: Final = 0.25  # seconds before retrying a failed claim
MOST_TRANSITIONS: Final = (1 << 31) - 1  # the API rejects larger values

NEVER: Final = -math.inf


class Claim(msgspec.Struct, frozen=True):
    """A Lease update. ``instead`` is the resourceVersion that it replaces, or 0 to create the Lease."""

    holder: str
    seconds: int
    transitions: int
    instead: int


class Election:
    """One candidate's election state. ``now`` and ``began`` are seconds on its monotonic clock.

    ``name`` is POD_SUFFIX, with a suffix unique to the process. If the Lease names the same Pod at startup,
    that holder is dead and the Lease is claimed immediately. ``lease_seconds`` is the minimum duration of
    this candidate's own terms.
    """

    def __init__(self, name: str, spread: float | None = None, lease_seconds: int = SECONDS) -> None:
        self.name = name
        self.holder = ""  # as last observed
        self.cluster_size = 0  # Nodes
        self._spread = random.uniform(0, SPREAD) if spread is None else spread
        self._lease_seconds = lease_seconds
        self._version = 0
        self._seconds = SECONDS  # of the other holder's lease
        self._transitions = 0
        self._until = NEVER  # deadline for this replica's writes
        self._due = NEVER  # time of the next claim or renewal
        self._again = NEVER  # earliest retry after a failure
        self._heard = False
        self._slowest = 0.0  # recent Lease write latency, in seconds

    # --- decisions ---

    @property
    def leads(self) -> bool:
        """Whether this replica was elected and has seen no successor. Check `left` before writing."""
        return self._until != NEVER

    def left(self, now: float) -> float:
        """Return how many seconds this replica may write without another renewal."""
        return max(0.0, self._until - now)

    def wait(self, now: float) -> float:
        """Return the seconds until the Lease should next be renewed or acquired, unless it changes first."""
        return max(0.0, self._due - now, self._again - now) if self._heard else math.inf

    def claim(self, now: float) -> Claim | None:
        """Return the Lease update that is due, if any. The caller must write it.

        A shorter duration takes effect immediately, because the write may succeed without a response.
        """
        if self.wait(now) > 0:
            return None
        seconds = self._lease()
        self._until = min(self._until, now + seconds * (1 - MARGIN))
        transitions = self._transitions + (self.holder != self.name)
        return Claim(self.name, seconds, min(transitions, MOST_TRANSITIONS), self._version)

    def release(self) -> Claim | None:
        """Stop leading, and return the update that frees the Lease. Call it after all writes have ended."""
        if not self.leads:
            return None
        self._until = NEVER
        return Claim("", 1, self._transitions, self._version)

    # --- events ---

    def heard(
        self, version: int, holder: str, seconds: int, transitions: int, now: float, listed: bool = False
    ) -> None:
        """Record an observed Lease; version 0 means that it does not exist.

        Watch events older than the known version are ignored. An older list result (``listed``) is accepted.
        """
        if self._heard and (version == self._version or (0 < version < self._version and not listed)):
            return
        first, before = not self._heard, self.holder
        self._version, self._heard = version, True
        if not version and self.leads:  # the Lease was deleted
            self._due = now
            return
        self.holder, self._transitions = holder, transitions
        if holder == self.name:  # this replica's write, seen before its response
            self._due = now
            return
        self._until = NEVER
        if not version and before:
            self._due = now + self._seconds + self._spread  # the holder may not have noticed the deletion
        elif not holder or (first and holder.rpartition("_")[0] == self.name.rpartition("_")[0]):
            self._due = now
        else:
            self._seconds = min(max(seconds, 1), LONGEST)
            self._due = now + self._seconds + self._spread

    def won(self, claim: Claim, version: int, began: float, now: float) -> None:
        """Record a successful Lease write."""
        self._slowest = max(now - began, self._slowest / 2)
        if version < self._version:
            return  # a later write by another replica was already observed
        self.holder, self._version, self._transitions = claim.holder, version, claim.transitions
        if claim.holder == self.name:
            self._until = began + claim.seconds * (1 - MARGIN)
            self._due = max(now, began + claim.seconds / RENEWALS)

    def failed(self, began: float, now: float, in_time: bool = True) -> None:
        """Record a Lease write that was rejected or has an unknown result. ``in_time`` is false for a
        timeout.
        """
        if not in_time:
            self._slowest = max(2 * (now - began), self._slowest)
        self._again = now + AGAIN + self._spread

    # --- durations ---

    @property
    def patience(self) -> float:
        """The timeout for a Lease write, in seconds."""
        return self._lease() / 2

    def _lease(self) -> int:
        shortest = min(SECONDS * period_factor(self.cluster_size), LARGE_CLUSTER_SECONDS)
        return min(max(self._lease_seconds, shortest, math.ceil(RENEWALS * self._slowest)), LONGEST)
