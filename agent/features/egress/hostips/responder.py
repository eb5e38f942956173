"""Reply to ARP and NDP where the kernel does not: for IPv4 with arp_ignore (set by kube-proxy in IPVS mode),
for IPv6 addresses on antrea-egress0, and for Service IPs, which are on no link.

To withstand floods, a socket filter passes only requests for these IPs, and replies are rate-limited.
Neighbors retry dropped requests.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Mapping
from contextlib import suppress

from agent.datapath.openflow.codec.fields import ETH_ARP, ETH_IPV6
from agent.features.egress.hostips.devices import Device
from agent.host.netlink import Netlink
from agent.host.sockets import listen_for, open_device
from agent.net.model import IPAddress
from agent.net.neighbors import answer, read_question, solicited_node
from runtime.reading import rearm_reader

_AT_ONCE = 50
_REST = 0.02  # seconds to pause after a full batch
_LONGEST = 256  # bytes read of each request


class Responders:
    """Maintains one ``Responder`` for each device that needs one."""

    def __init__(self, netlink: Netlink) -> None:
        self._netlink = netlink
        self._responders: dict[Device, Responder] = {}

    async def apply(self, wanted: Mapping[Device, frozenset[IPAddress]]) -> None:
        """Respond for exactly these IPs. Raises OSError or TimeoutError after trying every device."""
        for device in [device for device in self._responders if not wanted.get(device)]:
            await self._end(self._responders.pop(device))
        failure = None
        for device, ips in wanted.items():
            try:
                if ips:
                    await self._answer_for(device, ips)
            except OSError as error:
                failure = error
        if failure is not None:
            raise failure

    async def _answer_for(self, device: Device, ips: frozenset[IPAddress]) -> None:
        if device not in self._responders:
            self._responders[device] = await self._netlink.call(lambda: Responder(device))
            self._responders[device].start()
        responder = self._responders[device]
        if responder.ips != ips:
            await self._netlink.call(lambda: responder.answer_for(ips))

    async def close(self) -> None:
        while self._responders:
            await self._end(self._responders.popitem()[1])

    async def _end(self, responder: Responder) -> None:
        responder.stop()
        await asyncio.to_thread(responder.close)  # the kernel takes some milliseconds


class Responder:
    """The ARP and NDP responder of one device. Call ``start`` and ``stop`` on the event loop, and the other
    methods, which may block, in the netlink thread.
    """

    def __init__(self, device: Device) -> None:
        self.ips: frozenset[IPAddress] = frozenset()
        self._device = device
        self._targets: frozenset[bytes] = frozenset()
        self._groups: set[bytes] = set()
        self._sockets: dict[int, socket.socket] = {}  # by EtherType
        self._members: socket.socket | None = None
        self._resting: dict[int, asyncio.TimerHandle] = {}
        try:
            for ethertype in (ETH_ARP, ETH_IPV6):
                self._sockets[ethertype] = open_device(device.name, ethertype)
        except OSError:
            self.close()
            raise

    def answer_for(self, ips: frozenset[IPAddress]) -> None:
        """Set the IPs to respond for. On OSError, ``self.ips`` stays empty so that the caller retries."""
        self.ips = frozenset()
        self._targets = frozenset(ip.packed for ip in ips)
        for ethertype, size in ((ETH_ARP, 4), (ETH_IPV6, 16)):
            targets = [target for target in self._targets if len(target) == size]
            listen_for(self._sockets[ethertype], ethertype, targets)
        self._join({solicited_node(target) for target in self._targets if len(target) == 16})
        self.ips = ips

    def _join(self, groups: set[bytes]) -> None:
        """Join exactly these solicited-node multicast groups, which switches and NICs may filter."""
        if self._members is None:
            if not groups:
                return
            self._members = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        index, failure = struct.pack("@i", self._device.index), ""
        for group in self._groups - groups:
            with suppress(OSError):  # the kernel does not have it any more
                self._members.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_LEAVE_GROUP, group + index)
        self._groups &= groups
        for group in sorted(groups - self._groups):
            try:
                self._members.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group + index)
                self._groups.add(group)
            except OSError as error:
                name = socket.inet_ntop(socket.AF_INET6, group)
                failure = (
                    f"the multicast group {name} cannot be joined on {self._device.name}: {error.strerror}"
                )
        if failure:
            raise OSError(failure)

    def start(self) -> None:
        for sock in self._sockets.values():
            self._listen(sock)

    def stop(self) -> None:
        for sock in self._sockets.values():
            asyncio.get_running_loop().remove_reader(sock.fileno())
        for timer in self._resting.values():
            timer.cancel()

    def close(self) -> None:
        for sock in self._sockets.values():
            sock.close()
        if self._members is not None:
            self._members.close()

    def _listen(self, sock: socket.socket) -> None:
        asyncio.get_running_loop().add_reader(sock.fileno(), self._read, sock)

    def _read(self, sock: socket.socket) -> None:
        for _ in range(_AT_ONCE):
            try:
                question = read_question(sock.recv(_LONGEST))
            except BlockingIOError:
                return
            except OSError:  # the device is down, perhaps for a moment
                rearm_reader(sock, self._read, sock)
                return
            if question is not None and question.target in self._targets:
                with suppress(OSError):
                    sock.send(answer(question, self._device.mac))
        loop = asyncio.get_running_loop()
        loop.remove_reader(sock.fileno())
        self._resting[sock.fileno()] = loop.call_later(_REST, self._listen, sock)
