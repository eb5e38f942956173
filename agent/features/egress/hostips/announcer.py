"""Send repeated gratuitous ARP and neighbor advertisements for external IPs.

A frame may be lost, or two Nodes may briefly hold the same IP; neighbors then cache the old MAC for 30 s or
more. So each announcement is repeated after PAUSES, with a conflict probe, and continues during a conflict.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from agent.features.egress.hostips.devices import Device
from agent.features.egress.hostips.ip_conflicts import IPConflictDetector, send_frames
from agent.host.netlink import Netlink
from agent.net.model import IPAddress
from agent.net.neighbors import announcement, question
from runtime import log
from runtime.timeouts import wait_for_event

logger = log.get(__name__)

PAUSES = (0.3, 0.3, 1.0, 2.0, 4.0, 8.0, 16.0)
AGAIN = 1.0  # seconds until the next announcement after a conflict
DISPUTE = 120.0  # seconds to defend an IP; longer than a dead agent's address lease
_AT_ONCE = 2  # announcements before the first probe


@dataclass(frozen=True, slots=True)
class _Due:
    device: Device
    at: float  # the event loop's time
    since: float  # time of the first announcement
    done: int = 0
    rival: str = ""  # MAC of a conflicting host


class Announcer:
    def __init__(self, netlink: Netlink, own: Collection[IPAddress] = ()) -> None:
        """Create the announcer. ``own`` has the Node's IPs, which IPv6 conflict probes use as their
        source.
        """
        self._netlink = netlink
        self._own: dict[int, bytes] = {ip.version: ip.packed for ip in own} | {4: bytes(4)}
        self._due: dict[IPAddress, _Due] = {}
        self.silenced: frozenset[IPAddress] = frozenset()  # IPs whose announcements are skipped
        self._wake = asyncio.Event()
        self._rivals = IPConflictDetector(netlink, self._claimed)

    def announce(self, places: Mapping[IPAddress, Device], delay: float = 0) -> None:
        """Schedule announcements of these IPs, starting in ``delay`` seconds."""
        at = asyncio.get_running_loop().time() + delay
        self._due.update({ip: _Due(device, at, at) for ip, device in places.items()})
        self._wake.set()

    def keep(self, ips: Collection[IPAddress]) -> None:
        """Stop announcing all IPs except ``ips``."""
        for ip in self._due.keys() - set(ips):
            del self._due[ip]

    def _claimed(self, ip: IPAddress, mac: str) -> None:
        due, now = self._due.get(ip), asyncio.get_running_loop().time()
        if due is None or not due.done or mac == due.device.mac.hex(":") or now > due.since + DISPUTE:
            return
        if mac != due.rival:
            logger.info("%s claims %s, which is assigned to this Node; announcing it again", mac, ip)
        at = due.at if now < due.at < now + AGAIN else now + AGAIN
        self._due[ip] = replace(due, at=at, done=_AT_ONCE, rival=mac)
        self._wake.set()

    async def run(self) -> None:
        """Send the scheduled announcements until cancelled."""
        loop = asyncio.get_running_loop()
        try:
            while True:
                next_one = min((due.at for due in self._due.values()), default=None)
                await wait_for_event(self._wake, next_one)
                self._wake.clear()
                now = loop.time()
                ready = {ip: due for ip, due in self._due.items() if due.at <= now}
                await self._send({ip: due for ip, due in ready.items() if ip not in self.silenced})
                for ip, due in ready.items():
                    if self._due.get(ip) is not due:
                        continue  # removed or rescheduled meanwhile
                    if due.done < len(PAUSES):
                        self._due[ip] = replace(due, at=now + PAUSES[due.done], done=due.done + 1)
                    else:
                        del self._due[ip]
                await self._rivals.listen({(due.device, ip.version) for ip, due in self._due.items()})
        finally:
            await self._rivals.close()

    async def _send(self, ready: Mapping[IPAddress, _Due]) -> None:
        """Send the due announcements and probes. If that fails, normal resolution still works."""
        frames: dict[Device, list[bytes]] = {}
        for ip, due in ready.items():
            mac = due.device.mac
            some = frames.setdefault(due.device, [])
            some.append(announcement(mac, ip.packed))
            if due.done >= _AT_ONCE and (own := self._own.get(ip.version)):
                some.append(question(mac, ip.packed, own))
        for device, some in frames.items():
            await send_frames(self._netlink, device, some)
