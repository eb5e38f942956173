"""Ports of the bridge whose links are made again under the same name."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agent.ovs.bridge import OVSBridge
from agent.pipeline import unixctl


async def close_port(bridge: OVSBridge, port: str) -> None:
    """Its link is gone. A vswitchd that hears of the port's end and return at once would go on listening
    to that link. Raises DatabaseError and TimeoutError."""
    if bridge.port(port) is None:
        return
    await bridge.delete_port(port)
    control = unixctl.socket_of_vswitchd(bridge.database.run_dir)
    with suppress(unixctl.UnixctlError):  # the next vswitchd opens all ports anew
        async with asyncio.timeout(10):
            while control and f" {port} " in await unixctl.call(control, "dpif/show"):
                await asyncio.sleep(0.05)
