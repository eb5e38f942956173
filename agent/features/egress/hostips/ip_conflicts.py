"""Detect another host claiming a local IP, such as its previous owner or a Node whose agent has died."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Collection

from agent.features.egress.hostips.devices import Device
from agent.host.claims import claim, open_claims
from agent.host.netlink import Netlink
from agent.net.model import IPAddress
from runtime import log
from runtime.reading import rearm_reader

logger = log.get(__name__)

_AT_ONCE = 64  # frames read per event-loop iteration

Place = tuple[Device, int]  # from where an address is announced, and its IP version


class IPConflictDetector:
    def __init__(self, netlink: Netlink, heard: Callable[[IPAddress, str], None]) -> None:
        """Create a detector that calls ``heard`` with the IP and MAC whenever another host claims an IP."""
        self._netlink = netlink
        self._heard = heard
        self._sockets: dict[Place, socket.socket] = {}

    async def listen(self, places: Collection[Place]) -> None:
        """Listen on exactly these devices and IP versions. Failures are only logged."""
        for place in self._sockets.keys() - set(places):
            await self._close(self._sockets.pop(place))
        for place in set(places) - self._sockets.keys():
            device, version = place
            try:
                sock = await self._netlink.run(
                    lambda _, device=device, version=version: open_claims(device.name, version)  # type: ignore[misc]
                )
            except (OSError, TimeoutError) as error:
                logger.warning("Failed to listen for IP conflicts on %s: %s", device.name, error)
                continue
            self._sockets[place] = sock
            asyncio.get_running_loop().add_reader(sock.fileno(), self._read, sock)

    async def close(self) -> None:
        await self.listen(())

    async def _close(self, sock: socket.socket) -> None:
        asyncio.get_running_loop().remove_reader(sock.fileno())
        await asyncio.to_thread(sock.close)  # the kernel takes some milliseconds

    def _read(self, sock: socket.socket) -> None:
        for _ in range(_AT_ONCE):
            try:
                found = claim(sock.recv(128))
            except BlockingIOError:
                return
            except OSError:  # the device is down, perhaps for a moment
                rearm_reader(sock, self._read, sock)
                return
            if found is not None:
                self._heard(*found)
