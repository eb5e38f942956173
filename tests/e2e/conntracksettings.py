"""Conntrack's timeouts and table size without kube-proxy, for a dual-stack lab with proxyAll."""

from __future__ import annotations

import asyncio
import os
import re
import socket
from contextlib import ExitStack

from pyroute2 import Conntrack

from agent.features.conntracksettings.sysctls import table_size
from lab.addressing import OUTSIDE
from tests.e2e.flowlab import outside
from tests.e2e.requests import run
from tests.e2e.servicelab import ServiceLab
from tests.e2e.test_restarts import kill_and_wait
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import eventually

TIMEOUT = 60.0
NETFILTER = "net.netfilter.nf_conntrack"


def _seconds_left(world: ServiceLab, family: int, port: int) -> list[int]:
    """Return the lifetimes of the entries with this client port, in the kernel and in OVS."""
    with inside(str(world.lab.node_netns("node-1"))), Conntrack(nfgen_family=family) as table:
        entries = [(each.tuple_orig, each.timeout) for each in table.dump_entries()]
    left = [seconds for key, seconds in entries if (key.proto, key.sport) == (socket.IPPROTO_TCP, port)]
    if "netdev@" in world.lab.run_on_node("node-1", ["ovs-appctl", "dpif/dump-dps"]).stdout:
        dump = ["ovs-appctl", "dpctl/dump-conntrack", "-s", "netdev@ovs-netdev"]
        left += re.findall(rf"sport={port},.*timeout=(\d+)", world.lab.run_on_node("node-1", dump).stdout)
    return list(map(int, left))


async def assert_half_closed_connections_last_an_hour(world: ServiceLab) -> None:
    """The host tracks a connection to the outside, and so does OVS."""
    for address in OUTSIDE.values():
        family, port = socket.AF_INET6 if ":" in address else socket.AF_INET, fresh_port()
        with ExitStack() as stack:
            with outside(world.lab):
                listener = stack.enter_context(socket.create_server((address, 0), family=family))
            with inside(world.namespace("client")):
                client = socket.create_connection(listener.getsockname()[:2], TIMEOUT, ("", port))
            stack.enter_context(client).shutdown(socket.SHUT_WR)
            stack.enter_context(listener.accept()[0])
            await eventually(
                lambda key=(family, port): [3000 < left <= 3600 for left in _seconds_left(world, *key)],
                equals=[True, True],
                in_thread=True,
                timeout=TIMEOUT,
            )


async def test_half_closed_connections_are_tracked_for_an_hour(world: ServiceLab) -> None:
    await assert_half_closed_connections_last_an_hour(world)


async def test_restarted_agent_raises_conntrack_timeouts_and_lowers_none(world: ServiceLab) -> None:
    node = str(world.lab.node_netns("node-2"))
    established, close_wait = (f"{NETFILTER}_tcp_timeout_{state}" for state in ("established", "close_wait"))
    run(node, f"sysctl {established}=600 {close_wait}=7200")
    async with world.new_agent("node-2"):
        await asyncio.to_thread(kill_and_wait, world.lab, "node-2/antrea-agent")
    await eventually(
        lambda: run(node, f"sysctl -n {established} {close_wait}"), equals="86400\n7200\n", timeout=TIMEOUT
    )


async def test_userspace_conntrack_settings_are_only_raised_and_outlive_vswitchd(world: ServiceLab) -> None:
    lab, size = world.lab, table_size(os.cpu_count() or 1)

    def ovs(command: str) -> str:
        return lab.run_on_node("node-1", command.split()).stdout

    ovs("ovs-vsctl del-zone-tp netdev zone=65521")
    ovs("ovs-vsctl add-zone-tp netdev zone=65521 tcp_established=600 tcp_fin_wait=7200 udp_first=90")
    for before, after in ((1000, size), (size + 1, size + 1)):
        ovs(f"ovs-appctl dpctl/ct-set-maxconns netdev@ovs-netdev {before}")
        async with world.new_agent("node-1"):
            await asyncio.to_thread(kill_and_wait, lab, "node-1/antrea-agent")
        await eventually(lambda: int(ovs("ovs-appctl dpctl/ct-get-maxconns netdev@ovs-netdev")), equals=after)
    assert "tcp_established=86400 tcp_fin_wait=7200 udp_first=90" in ovs("ovs-vsctl list-zone-tp netdev")
    await asyncio.to_thread(kill_and_wait, lab, "node-1/ovs-vswitchd")
    await assert_half_closed_connections_last_an_hour(world)
