"""python -m tests.agent.hostips.restless: as an agent to which addresses come and go without end.

On the event loop of the real agent; whoever started it kills it.
"""

from __future__ import annotations

import asyncio
import itertools

import uvloop

from agent.features.egress.hostips import EgressRoutes, HostAddresses
from agent.features.egress.model import LocalIP, Subnet
from agent.host.netlink import Netlink
from tests.agent.hostips.segment import ip, node_config
from tests.agent.hostips.test_routes import fwmark

SUBNET = Subnet(ip("203.0.113.1"), 24)
SERVICE = "2001:db8::80"  # stays


async def main() -> None:
    netlink = Netlink()
    host, routes = HostAddresses(netlink, node_config(1)), EgressRoutes(netlink, node_config(1), fwmark)
    running = asyncio.create_task(host.run())
    await host.answer_for([ip(SERVICE)])
    for turn in itertools.count():
        ips = [ip(f"203.0.113.{10 + (turn + number) % 7}") for number in range(4)]
        others = [ip(f"2001:db8::{100 + (turn + number) % 7}") for number in range(4)]
        await host.apply({**dict.fromkeys(ips, SUBNET if turn % 3 else None), **dict.fromkeys(others)})
        await routes.apply([LocalIP(each, mark, SUBNET) for mark, each in enumerate(ips, 1 + turn % 5)])
        if turn == 0:
            print("begun", flush=True)
        assert not running.done()


if __name__ == "__main__":
    uvloop.run(main())
