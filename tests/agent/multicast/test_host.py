"""The kernel's IGMP reports pass the Node's table, except those that an agent's exit causes."""

from __future__ import annotations

import socket
import time
from contextlib import closing

import pytest

from agent.features.multicast.filters import Filter
from agent.features.multicast.host import TABLE, chains
from agent.features.multicast.sockets import Join, MembershipSockets
from agent.host.nft import Table
from tests.agent.nodes.test_hostrules import CONFIG
from tests.support.multicast import Host, Router
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

GROUP, SOURCE, LAST = "232.1.1.1", "192.0.2.9", "239.2.2.2"


def number(address: str) -> int:
    return int.from_bytes(socket.inet_aton(address))


@pytest.mark.parametrize("sources", [(), (SOURCE,)], ids=["any-source", "one-source"])
@pytest.mark.parametrize("removed", [0, 1, 25])
async def test_an_exit_leaves_no_group_behind_the_records_of_removed_groups(
    sources: tuple[str, ...], removed: int
) -> None:
    with Namespace(unique("mcn")) as node, Namespace(unique("mcr")) as outside, inside(node.path):
        node.run("ip", "link", "add", "eth0", "type", "veth", "peer", "eth0", "netns", outside.name)
        node.run("ip", "link", "add", CONFIG.gateway_name, "type", "bridge")
        ends = Host(outside.path, "192.0.2.2"), Host(node.path, "192.0.2.1")
        for namespace, host in zip((outside, node), ends, strict=True):
            namespace.run("sh", "-ec", f"ip address add {host.ip}/24 dev eth0; ip link set eth0 up")
        index, group, included = socket.if_nametoindex("eth0"), number(GROUP), tuple(map(number, sources))
        pairs = [(group, source) for source in included]
        await Table(TABLE).replace(chains(CONFIG, "eth0", ["eth0"], ["eth0"], [group], pairs))

        sockets = MembershipSockets()
        others: set[Join] = {(index, number("239.1.1.1") + each) for each in range(removed)}
        with closing(Router(*ends, GROUP)) as router, closing(Router(*ends, LAST)) as later:
            sockets.join(others | {(index, group, Filter(included))})
            joined = ("include" if sources else "exclude", set(sources))
            wait_until(router.state, equals=joined)
            sockets.retain(others)  # the kernel reports the last group to be left first
            sockets.retain(set())

            def joins_and_leaves_pass() -> bool:
                """A discarded report takes other changes with it, so this may need several attempts."""
                with ends[1].join(LAST):
                    time.sleep(0.05)
                time.sleep(0.05)
                return later.state() == ("include", set()) and ("exclude", set()) in later.history

            wait_until(joins_and_leaves_pass)
            assert router.state() == joined
