"""Detect another host claiming a local IP, such as its previous owner or a Node whose agent has died."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial

from agent.features.egress.hostips.devices import Device
from agent.host.claims import claim, open_claims
from agent.host.netlink import Netlink
from agent.host.sockets import sender
from agent.net.model import IPAddress
from agent.net.neighbors import question
from runtime import log
from runtime.reading import rearm_reader

logger = log.get(__name__)

REPLY_TIMEOUT = 1.0  # seconds; Linux delays a proxy's reply by up to 0.8 s
_AT_ONCE = 64  # frames read per event-loop iteration
_MAX_CLAIMS = 16  # MAC addresses kept for one IP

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
                sock = await self._netlink.call(partial(open_claims, device.name, version))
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


async def send_frames(netlink: Netlink, device: Device, frames: Iterable[bytes]) -> None:
    """Send announcements or probes. Failures are only logged."""
    try:
        async with sender(netlink, device.name) as sock:
            for frame in frames:
                with suppress(BlockingIOError):
                    sock.send(frame)
    except OSError as error:
        logger.warning("Failed to send ARP or NDP packets from %s: %s", device.name, error)


async def find_claims(
    netlink: Netlink, asked: Mapping[Device, Collection[IPAddress]], own: Mapping[int, IPAddress]
) -> dict[IPAddress, set[str]]:
    """Probe for these IPs once, and return the MAC addresses that claim each. Failures are only logged.

    ``own`` has the Node's address by IP version, which is the source of IPv6 probes.
    """
    claims: dict[IPAddress, set[str]] = {ip: set() for ips in asked.values() for ip in ips}
    if not claims:
        return claims
    sources = {version: ip.packed for version, ip in own.items()} | {4: bytes(4)}

    def heard(ip: IPAddress, mac: str) -> None:
        if ip in claims and len(claims[ip]) < _MAX_CLAIMS:
            claims[ip].add(mac)

    detector = IPConflictDetector(netlink, heard)
    try:
        await detector.listen({(device, ip.version) for device, ips in asked.items() for ip in ips})
        for device, ips in asked.items():
            # The Node's address goes first, because a proxy may drop the end of a burst.
            ordered = sorted(ips, key=lambda ip: ip != own[ip.version])
            probes = (question(device.mac, ip.packed, sources[ip.version]) for ip in ordered)
            await send_frames(netlink, device, probes)
        await asyncio.sleep(REPLY_TIMEOUT)
    finally:
        await detector.close()
    return claims
