"""List and delete the UDP conntrack entries of Services, in the kernel or in the userspace datapath."""

from __future__ import annotations

import asyncio
import re
import struct
from collections.abc import Callable, Collection, Iterator
from ipaddress import ip_address
from pathlib import Path

from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.registers import SERVICE_MARK, ZONE
from agent.features.proxy.connections import Connection, Place
from agent.host import conntrack
from agent.host.netlink_framing import attribute, attributes

UDP = 17
_PORT = struct.Struct("!H")
_MARK = struct.Struct("!I")


class KernelTracker:
    async def balanced(self, version: int) -> list[Connection]:
        """Return the UDP connections to Services. Raises OSError."""
        return await asyncio.to_thread(lambda: list(_in_kernel(version)))

    async def forget(self, version: int, connections: Collection[Connection]) -> None:
        """Delete these conntrack entries. Raises OSError."""
        await asyncio.to_thread(conntrack.forget, version, [each.handle for each in connections])


def _in_kernel(version: int) -> Iterator[Connection]:
    zone = attribute(conntrack.ZONE, _PORT.pack(ZONE[version]))
    udp = attribute(conntrack.PROTOCOL_NUMBER, bytes((UDP,)))
    for found in conntrack.connections(version, [zone]):
        if udp not in found[conntrack.ORIGINAL]:
            continue
        mark = _MARK.unpack(found.get(conntrack.MARK, bytes(4)))[0]
        if mark & SERVICE_MARK.mask:
            yield Connection(
                _place(found[conntrack.ORIGINAL], conntrack.DESTINATION[version], conntrack.DESTINATION_PORT),
                _place(found[conntrack.REPLY], conntrack.SOURCE[version], conntrack.SOURCE_PORT),
                found,
            )


def _place(side: bytes, address: int, port: int) -> Place:
    parts = attributes(side)
    ip = attributes(parts[conntrack.ADDRESSES])[address]
    return ip_address(ip), _PORT.unpack(attributes(parts[conntrack.PROTOCOL])[port])[0]


_LINE = re.compile(
    r"^udp,orig=\(src=(?P<client>[^,]+),dst=(?P<to>[^,]+),sport=(?P<client_port>\d+),dport=(?P<to_port>\d+)\),"
    r"reply=\(src=(?P<by>[^,]+),dst=[^,]+,sport=(?P<by_port>\d+),.*,mark=(?P<mark>\d+)",
    re.MULTILINE,
)


class SwitchTracker:
    """Accesses the userspace datapath's conntrack table through vswitchd's control socket."""

    def __init__(self, control: Callable[[], Path]) -> None:
        """Create the tracker. ``control`` returns the path of vswitchd's control socket."""
        self._control = control

    async def balanced(self, version: int) -> list[Connection]:
        """Return the UDP connections to Services. Raises OSError."""
        dump = await self._call("dpctl/dump-conntrack", unixctl.USERSPACE, f"zone={ZONE[version]}")
        return await asyncio.to_thread(lambda: list(_in_dump(dump)))

    async def forget(self, version: int, connections: Collection[Connection]) -> None:
        """Delete these conntrack entries. Raises OSError."""
        for connection in connections:
            # Without the datapath's name, which Open vSwitch 3.1 would take for a part of the connection's.
            await self._call("dpctl/flush-conntrack", f"zone={ZONE[version]}", connection.handle)

    async def _call(self, command: str, *arguments: str) -> str:
        try:
            return await unixctl.call(self._control(), command, *arguments)
        except unixctl.UnixctlError as error:
            raise OSError(str(error)) from error


def _in_dump(dump: str) -> Iterator[Connection]:
    for found in _LINE.finditer(dump):
        if int(found["mark"]) & SERVICE_MARK.mask:
            yield Connection(
                (ip_address(found["to"]), int(found["to_port"])),
                (ip_address(found["by"]), int(found["by_port"])),
                _original(found),
            )


def _original(found: re.Match[str]) -> str:
    """Format a connection's original tuple for ``dpctl/flush-conntrack``."""
    source, destination = ("ct_ipv6_src", "ct_ipv6_dst") if ":" in found["to"] else ("ct_nw_src", "ct_nw_dst")
    return (
        f"{source}={found['client']},{destination}={found['to']},ct_nw_proto={UDP},"
        f"ct_tp_src={found['client_port']},ct_tp_dst={found['to_port']}"
    )
