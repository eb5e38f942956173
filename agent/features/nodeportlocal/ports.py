"""Allocate Node ports, and reserve each with a bound socket.

The socket never listens, so a client that connects before the DNAT rule exists is refused immediately.
"""

from __future__ import annotations

import socket

from agent.features.nodeportlocal.selection import Endpoint

MOST_ATTEMPTS = 1000  # at once: others may have opened thousands of ports of a large range

_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
_KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
_Kind = tuple[int, str]  # version of IP, protocol: each has ports of its own


class Ports:
    """Allocates ports from the range ``numbers``, separately for each IP version and protocol."""

    def __init__(self, numbers: range) -> None:
        self._numbers = numbers
        self._next = 0  # round-robin, to delay the reuse of a port
        self._given: dict[Endpoint, int] = {}
        self._sockets: dict[tuple[_Kind, int], socket.socket] = {}

    def of(self, endpoint: Endpoint) -> int | None:
        return self._given.get(endpoint)

    @property
    def given(self) -> dict[Endpoint, int]:
        return dict(self._given)

    def take(self, endpoint: Endpoint) -> int | None:
        """Allocate the next free port, or return None. The next call resumes the search."""
        for _ in range(min(len(self._numbers), MOST_ATTEMPTS)):
            number = self._numbers[self._next]
            self._next = (self._next + 1) % len(self._numbers)
            if self.claim(endpoint, number):
                return number
        return None

    def claim(self, endpoint: Endpoint, number: int) -> bool:
        """Try to allocate a specific port; return whether it was in range and free."""
        kind = (endpoint.ip.version, endpoint.protocol)
        if number not in self._numbers or (kind, number) in self._sockets:
            return False
        held = _held(kind, number)
        if held is None:
            return False
        self._sockets[kind, number] = held
        self._given[endpoint] = number
        return True

    def move(self, old: Endpoint, new: Endpoint) -> None:
        """Give an endpoint's port to another of the same IP version and protocol."""
        self._given[new] = self._given.pop(old)

    def release(self, endpoint: Endpoint) -> None:
        number = self._given.pop(endpoint)
        self._sockets.pop(((endpoint.ip.version, endpoint.protocol), number)).close()

    def close(self) -> None:
        for endpoint in self.given:
            self.release(endpoint)


def _held(kind: _Kind, number: int) -> socket.socket | None:
    version, protocol = kind
    made = socket.socket(_FAMILIES[version], _KINDS[protocol])
    try:
        if version == 6:
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        made.bind(("", number))
    except OSError:
        made.close()
        return None
    return made
