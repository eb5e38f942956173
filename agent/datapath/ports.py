"""Remove bridge ports whose links will be recreated under the same name."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.pipeline import unixctl


async def close_port(bridge: OVSBridge, port: str) -> None:
    """Delete a port and wait until vswitchd has closed it. If vswitchd saw the deletion and re-creation
    together, it would keep reading the old link. Raises DatabaseError, TimeoutError.
    """
    if bridge.port(port) is None:
        return
    await bridge.delete_port(port)
    control = unixctl.socket_of_vswitchd(bridge.database.run_dir)
    with suppress(unixctl.UnixctlError):  # a restarted vswitchd reopens all ports
        async with asyncio.timeout(10):
            while control and f" {port} " in await unixctl.call(control, "dpif/show"):
                await asyncio.sleep(0.05)
