"""Measure one real agent in a cluster of 5,000 Nodes (root, Open vSwitch).

    python -m benchmarks.scale.node [--only ROW] [--json FILE] [--nodes N] [--seconds S]

Each row has a lab with one node. The other Nodes are API objects, which are added while the agent is stopped.
*start* lasts from its exec until it has synchronized the switch and has all routes and peers.

- **alone**, **routes**: without the other Nodes and with them. Egress is disabled, so there is no gossip.
- **gossip**: with Egress and an ExternalIPPool. The other Nodes respond (`benchmarks.scale.members`).
- **WireGuard**, **IPsec**: as *routes*, on the kernel datapath. The other Nodes complete no handshake.
"""

from __future__ import annotations

import asyncio
import json
import random
import time
from base64 import b64decode, b64encode
from contextlib import AsyncExitStack
from ipaddress import ip_address, ip_network

from agent.core.nodes.objects import WIREGUARD_ANNOTATION
from benchmarks import common, guest
from benchmarks.footprint import AGENT, PATIENCE, Footprint
from benchmarks.node import NODE
from benchmarks.scale import members
from client import resources
from controller.features.egress.externalips import gossip_key
from lab.handle import Lab
from lab.nodes import netns
from tests.support.lab import command, running_lab

ENCRYPTION = {"WireGuard": "wireGuard", "IPsec": "ipsec"}
ROWS = ("alone", "routes", "gossip", *ENCRYPTION)
COLUMNS = ("row", "Nodes", "start s", "start CPU s", "idle CPU %", "MB", "flows", "vswitchd MB")
ADDRESSES = ip_network("172.20.0.0/16")  # of the other Nodes, behind the lab's router
POD_RANGES = ip_address("10.128.0.0")


class Bench(Footprint):
    async def add_nodes(self, count: int) -> dict[str, str]:
        """Create Nodes, and return their addresses by name."""
        # Otherwise the controller would create an object for each Node during the measurement.
        infos = f"{resources.AGENT_INFOS.plural}.{resources.AGENT_INFOS.group}"
        await self.client.delete(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{infos}")
        addresses = {f"peer-{number}": str(ADDRESSES[number + 1]) for number in range(count)}
        for number, (name, address) in enumerate(addresses.items()):
            cidr, key = f"{POD_RANGES + 256 * number}/24", b64encode(random.randbytes(32)).decode()
            node = {
                "apiVersion": "v1",
                "kind": "Node",
                "metadata": {
                    "name": name,
                    "labels": {"kubernetes.io/os": "linux", "kubernetes.io/hostname": name},
                    "annotations": {WIREGUARD_ANNOTATION: key},
                },
                "spec": {"podCIDR": cidr, "podCIDRs": [cidr]},
                "status": {"addresses": [{"type": "InternalIP", "address": address}]},
            }
            await self.client.create(resources.NODES.path(), node)
        return addresses

    async def enable_gossip(self) -> bytes:
        """Create an ExternalIPPool, which turns on fast failure detection, and return the gossip key."""
        pool = {
            "apiVersion": resources.EXTERNAL_IP_POOLS.api_version,
            "kind": "ExternalIPPool",
            "metadata": {"name": "pool"},
            "spec": {"ipRanges": [{"cidr": "172.31.200.0/24"}], "nodeSelector": {}},
        }
        await self.client.create(resources.EXTERNAL_IP_POOLS.path(), pool)
        secret = json.loads(await self.client.get(resources.SECRETS.path(gossip_key.SECRET, "kube-system")))
        return b64decode(b64decode(secret["data"][gossip_key.FIELD]))

    async def wait_for_peers(self, row: str, count: int) -> None:
        argv, mark = {
            "gossip": ([command("antctl"), "get", "memberlist"], "Alive"),
            "WireGuard": (["wg", "show", "antrea-wg0", "peers"], "="),
            "IPsec": (["ovs-appctl", "dpif/show"], "remote_ip=172.20."),
        }.get(row, (["ip", "route"], "onlink"))
        while (await asyncio.to_thread(self.lab.run_on_node, NODE, argv, PATIENCE)).stdout.count(
            mark
        ) < count:
            await asyncio.sleep(0.5)


async def _measure(lab: Lab, row: str, nodes: int, seconds: float) -> common.Row:
    async with (
        common.waiting_for(f"the row {row!r}", PATIENCE),
        lab.client() as client,
        AsyncExitStack() as stack,
    ):
        bench, router = Bench(lab, client), lab.directory.control_netns
        await asyncio.to_thread(lab.stop_process, AGENT)
        addresses = await bench.add_nodes(nodes - 1)
        await netns.batch(router, f"route add local {ADDRESSES} dev lo\n")
        if row == "gossip":
            key = await bench.enable_gossip()
            await stack.enter_async_context(members.simulated(str(netns.path_of(router)), addresses, key))
        began = time.monotonic()
        await bench.start_again()
        await bench.wait_for_peers(row, nodes - 1)
        pid = lab.process(AGENT)["pid"]
        figures = {
            "Nodes": nodes,
            "start s": time.monotonic() - began,
            "start CPU s": bench.cpu() / 1000,
            "idle CPU %": await bench.idle(seconds) / 10,
            **bench.memory(AGENT),
            "flows": await bench.flows(),
            "vswitchd MB": bench.memory(f"{NODE}/ovs-vswitchd")["MB"],
        }
        if (agent := lab.process(AGENT))["pid"] != pid or not figures["MB"]:
            raise RuntimeError(f"The agent exited during the row {row}: {agent['lastExit']}")
        return figures


def measure(row: str, nodes: int, seconds: float) -> common.Row:
    with running_lab(
        "bench-peers",
        nodes=1,
        failover=True,  # the default periods determine the idle CPU use
        datapath="kernel" if row in ENCRYPTION else "userspace",
        encryption=ENCRYPTION.get(row, "none"),
        feature_gates={"Egress": row == "gossip", "ServiceExternalIP": False},
    ) as lab:
        return asyncio.run(_measure(lab, row, 1 if row == "alone" else nodes, seconds))


def main() -> None:
    parser = common.parser("One real agent in a large cluster.", ROWS)
    parser.add_argument("--nodes", type=int, default=5000, help="in the cluster (default 5,000)")
    parser.add_argument(
        "--seconds", type=common.duration, default=60, help="of the idle measurement (default 60)"
    )
    arguments = parser.parse_args()
    if not 2 <= arguments.nodes <= 10_000:
        parser.error("--nodes must be between 2 and 10000")

    def one(row: str, progress: common.Progress) -> common.Row:
        if row in ENCRYPTION:
            return dict(guest.on_kernel_datapath(measure, row, arguments.nodes, arguments.seconds))
        return measure(row, arguments.nodes, arguments.seconds)

    title = f"One agent; encryption in {guest.kernel_name()}; {common.conditions()}"
    common.run(title, COLUMNS, ROWS, one, arguments)


if __name__ == "__main__":
    main()
