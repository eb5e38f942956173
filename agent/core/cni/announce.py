"""Send gratuitous ARP or unsolicited neighbor advertisements for a new Pod, to refresh neighbor caches.

They are sent three times, 50 ms apart, from the Pod's interface and addresses, so they pass SpoofGuard.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from agent.host.netlink import Netlink
from agent.host.sockets import sender
from agent.net.model import IPInterface
from agent.net.neighbors import announcement

_TIMES = 3
_PAUSE = 0.05


async def announce(
    netlink: Netlink,
    netns: str,
    ifname: str,
    mac: str,
    addresses: Sequence[IPInterface],
    on_sent: Callable[[], None] = lambda: None,
) -> None:
    """Send gratuitous ARP or neighbor advertisements for a Pod's addresses, which takes 100 ms.

    ``on_sent`` is called after each turn. Raises if the Pod's network namespace is gone.
    Send errors are ignored.
    """
    source = bytes.fromhex(mac.replace(":", ""))
    frames = [announcement(source, address.ip.packed) for address in addresses]
    async with sender(netlink, ifname, netns) as sock:
        for turn in range(_TIMES):
            if turn:
                await asyncio.sleep(_PAUSE)
            for frame in frames:
                with suppress(OSError):
                    sock.send(frame)
            on_sent()
