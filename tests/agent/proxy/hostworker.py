"""python -m tests.agent.proxy.hostworker: HostServices as an agent has it, in the network namespace of this
process. Reads Setup and then Changes from its standard input, each as a line, and says when they are applied.
It ends with its input and leaves everything as it is, as an agent does that is killed.
"""

from __future__ import annotations

import asyncio
import base64
import pickle
import sys
from dataclasses import dataclass
from typing import Any

import uvloop

from agent.core.services.clusterips import ClusterIPs
from agent.features.proxy.health import HealthServers
from agent.features.proxy.host import HostServices, remove_host_services
from agent.features.proxy.model import FrontendType
from agent.host.netlink import Netlink
from agent.net.model import IPAddress, IPNetwork, NodeConfig


@dataclass(frozen=True)
class Setup:
    node: NodeConfig
    proxy_all: bool = True
    node_port_addresses: tuple[IPNetwork, ...] = ()
    untouched: tuple[IPAddress, ...] = ()
    health: tuple[str, int] | None = None
    api_server: tuple[IPAddress, int] | None = None


def encode(something: Any) -> bytes:
    return base64.b64encode(pickle.dumps(something)) + b"\n"


async def receive() -> Any:
    line = await asyncio.to_thread(sys.stdin.buffer.readline)
    return pickle.loads(base64.b64decode(line)) if line else None


async def main() -> None:
    setup: Setup = await receive()
    netlink = Netlink()
    if not setup.proxy_all:
        await remove_host_services(netlink, setup.node.gateway_name)
        print("removed", flush=True)
        return
    cluster_ips = ClusterIPs()
    host = HostServices(
        netlink,
        setup.node,
        health=HealthServers(setup.health) if setup.health is not None else None,
        node_port_addresses=setup.node_port_addresses,
        untouched=lambda: setup.untouched,
        cluster_ips=cluster_ips,
        api_server=setup.api_server,
    )
    running = asyncio.create_task(host.run())
    while (changes := await receive()) is not None:
        frontends = [each for port in changes.values() if port is not None for each in port.frontends]
        cluster_ips.note(each.ip for each in frontends if each.entrance is FrontendType.CLUSTER_IP)
        await host.apply(changes)
        print(*sorted(map(str, host.addresses)), flush=True)
        assert not running.done()
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


if __name__ == "__main__":
    uvloop.run(main())
