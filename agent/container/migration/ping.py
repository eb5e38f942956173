"""Check that a Node reaches its own Pods, which no network policy can prevent."""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import closing, suppress

from agent.container.links import ip
from agent.core.probing.icmp import NONCE_SIZE, EchoSocket
from agent.net.model import IPAddress

_ATTEMPTS = 25
_INTERVAL = 0.2  # seconds


def unreachable(addresses: Collection[IPAddress]) -> list[str]:
    """Return the addresses that do not respond. Raises OSError or SubprocessError.

    A Pod's own firewall may drop pings, so an answer to ARP or neighbor discovery counts too.
    """
    silent = [address for version in (4, 6) for address in _silent(addresses, version)]
    for address in silent:
        ip("neighbour", "flush", "to", address)
    still = [
        each for version in (4, 6) for each in _silent([a for a in addresses if str(a) in silent], version)
    ]
    reachable = {each["dst"] for each in ip("neighbour", "show", "nud", "reachable")}
    return [address for address in still if address not in reachable]


def _silent(addresses: Collection[IPAddress], version: int) -> list[str]:
    if not (left := {str(address) for address in addresses if address.version == version}):
        return []
    with closing(EchoSocket(version, timestamps=False)) as echo:
        for attempt in range(_ATTEMPTS):
            for address in left:
                with suppress(OSError):  # there is no route
                    echo.send(address, echo.request(attempt, bytes(NONCE_SIZE)))
            time.sleep(_INTERVAL)
            if not (left := left - {reply.source for reply in echo.replies()}):
                break
    return sorted(left)
