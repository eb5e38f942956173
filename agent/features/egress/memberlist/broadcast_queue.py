"""Queue the latest update about each member for a limited number of retransmissions.

The least-sent updates go first, newest first, so a failure does not wait behind a thousand joins.
"""

from __future__ import annotations

from agent.features.egress.memberlist.packets import MOST, cost


class BroadcastQueue:
    def __init__(self) -> None:
        self._by_transmits: list[dict[str, bytes]] = []  # by transmit count: member -> message
        self._times: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._times)

    def add(self, about: str, message: bytes, times: int = 0) -> None:
        """Queue a message, replacing any about the same member. ``times`` is its initial transmit count."""
        known = self._times.pop(about, None)
        if known is not None:
            del self._by_transmits[known][about]
        self._put(about, message, times)

    def _put(self, about: str, message: bytes, times: int) -> None:
        while len(self._by_transmits) <= times:
            self._by_transmits.append({})
        self._by_transmits[times][about] = message
        self._times[about] = times

    def take(self, room: int, limit: int) -> list[bytes]:
        """Return messages that fit in ``room`` bytes. Each leaves the queue after ``limit`` sends."""
        taken: list[tuple[str, bytes, int]] = []
        for times, items in enumerate(self._by_transmits if self._times else ()):
            for about, message in reversed(items.items()):
                room -= cost(message)
                if room < 0 or len(taken) == MOST - 1:
                    break
                taken.append((about, message, times))
            else:
                continue
            break
        for about, message, times in taken:
            del self._by_transmits[times][about], self._times[about]
            if times + 1 < limit:
                self._put(about, message, times + 1)
        return [message for _, message, _ in taken]
