"""Detect with ARP probes (RFC 5227) that another host uses an IPv4 address."""

from __future__ import annotations

import asyncio
import struct
from contextlib import suppress

from agent.host.sockets import listen_for_arp_from, open_device
from agent.net.model import IPAddress
from agent.net.neighbors import question

PROBES = 2
INTERVAL = 0.008  # seconds; a Pod's start waits for this, and hosts on a LAN reply within a millisecond
_ALL_PROTOCOLS = 3  # ETH_P_ALL: also receives on a port of a bridge


async def answers_arp(device: str, ip: IPAddress, vlan: int = 0) -> bool:
    """Return whether a host behind ``device`` replies for ``ip``. False for IPv6. Raises OSError."""
    if ip.version != 4:
        return False
    sock = open_device(device, _ALL_PROTOCOLS)
    try:
        listen_for_arp_from(sock, ip.packed)
        probe = question(sock.getsockname()[4], ip.packed, bytes(4))
        if vlan:
            probe = probe[:12] + struct.pack("!HH", 0x8100, vlan) + probe[12:]
        for _ in range(PROBES):
            sock.send(probe)
            await asyncio.sleep(INTERVAL)
            with suppress(BlockingIOError):
                return bool(sock.recv(64))
        return False
    finally:
        asyncio.get_running_loop().run_in_executor(None, sock.close)  # closing takes 10 ms
