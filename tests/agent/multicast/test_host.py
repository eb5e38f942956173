"""The kernel's IGMP reports pass the Node's table, except those that an agent's exit causes."""

from __future__ import annotations

import asyncio
import itertools
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.config import parse
from agent.features.multicast import igmp
from agent.features.multicast.filters import ANY_SOURCE, Filter
from agent.features.multicast.host import TABLE, HostForwarding, chains
from agent.features.multicast.sockets import Join, MembershipSockets
from agent.host.netlink import Netlink
from agent.host.nft import Table
from tests.agent.nodes.test_hostrules import CONFIG
from tests.support.multicast import Host, Router, drain, new_group
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually, wait_until

pytestmark = pytest.mark.lab

GROUP, SOURCE, LAST = "232.1.1.1", "192.0.2.9", "239.2.2.2"


def number(address: str) -> int:
    return int.from_bytes(socket.inet_aton(address))


@contextmanager
def network(igmp_version: int = 0) -> Iterator[tuple[Host, Host]]:
    """Enter a Node's namespace, and yield the router's and the Node's end of its link."""
    with Namespace(unique("mcn")) as node, Namespace(unique("mcr")) as outside, inside(node.path):
        node.run("ip", "link", "add", "eth0", "type", "veth", "peer", "eth0", "netns", outside.name)
        node.run("ip", "link", "add", CONFIG.gateway_name, "type", "bridge")
        ends = Host(outside.path, "192.0.2.2"), Host(node.path, "192.0.2.1")
        for namespace, host in zip((outside, node), ends, strict=True):
            namespace.run("sh", "-ec", f"ip address add {host.ip}/24 dev eth0; ip link set eth0 up")
        node.run("sysctl", f"net.ipv4.conf.eth0.force_igmp_version={igmp_version}")
        yield ends


@pytest.mark.parametrize("sources", [(), (SOURCE,)], ids=["any-source", "one-source"])
@pytest.mark.parametrize("removed", [0, 1, 25])
async def test_an_exit_leaves_no_group_behind_the_records_of_removed_groups(
    sources: tuple[str, ...], removed: int
) -> None:
    with network() as ends:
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


async def forwarding(stack: ExitStack, directory: Path, groups: set[int], wanted: Filter) -> HostForwarding:
    netlink = stack.enter_context(closing(Netlink()))
    agent = SimpleNamespace(node=CONFIG, host=netlink, settings=parse("", "agent.conf"))
    host = HostForwarding(agent, directory, groups, lambda _: [wanted])
    stack.callback(host._sockets.retain, set())
    for step in (host._sync_links, host._sync_rules, host._sync_joins):
        await step()
    return host


def wait_for_reports(outside: Host, node: Host) -> None:
    """Wait until a new join arrives. The kernel has then reported all earlier leaves."""
    with ExitStack() as stack:
        routers = []

        def has_arrived() -> bool:
            group = new_group()  # the last one may have been in a discarded report
            routers.append(stack.enter_context(closing(Router(outside, node, group))))
            stack.enter_context(node.join(group))
            return any(each.state()[0] == "exclude" for each in routers[:-1])

        wait_until(has_arrived)


@pytest.mark.parametrize("sources", [(), (SOURCE,)], ids=["any-source", "one-source"])
@pytest.mark.parametrize("exit_after", [1, 2, None], ids=["first-write", "second-write", "no-exit"])
async def test_leaving_many_groups_affects_no_other_group(
    tmp_path: Path, sources: tuple[str, ...], exit_after: int | None
) -> None:
    """The agent can exit after any write of its table, and the kernel can close its sockets in any order."""
    kept, left = number(GROUP), [number(LAST) + each for each in range(100)]
    groups, wanted = {kept, *left}, Filter(tuple(map(number, sources)))
    joined, gone = ("include" if sources else "exclude", set(sources)), ("include", set[str]())
    with network() as ends, ExitStack() as stack:
        router, *others = (
            stack.enter_context(closing(Router(*ends, str(ip_address(each)))))
            for each in (kept, left[0], left[50], left[-1])
        )
        host = await forwarding(stack, tmp_path, groups, wanted)
        sockets, write, writes = host._sockets, host._table.replace, itertools.count(1)
        for each in (router, *others):
            await eventually(each.state, equals=joined)

        async def write_and_exit(text: str) -> None:
            wait_for_reports(*ends)  # like a slow write
            await write(text)
            if next(writes) == exit_after:
                sockets.retain({join for join in sockets.joins if join[1] != kept})
                sockets.retain(set())
                raise asyncio.CancelledError

        host._table.replace = write_and_exit
        groups.difference_update(left)
        with suppress(asyncio.CancelledError):
            await host._sync_rules()
            await host._sync_joins()
        if exit_after is None:
            for each in others:
                await eventually(each.state, equals=gone)
        wait_for_reports(*ends)
        assert router.state() == joined


async def test_an_igmpv2_router_learns_of_many_leaves(tmp_path: Path) -> None:
    everything, messages = {number(LAST) + each for each in range(40)}, set()

    def named(kind: int) -> set[int]:
        messages.update((packet[24], int.from_bytes(packet[28:32])) for packet, _ in drain(router))
        return {group for each, group in messages if each == kind} & everything

    with network(igmp_version=2) as (outside, _), ExitStack() as stack:
        with inside(outside.netns):
            router = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))
            router.bind(("eth0", 0x0800))
        host = await forwarding(stack, tmp_path, groups := set(everything), ANY_SOURCE)
        await eventually(lambda: named(igmp.REPORT_V2), equals=everything)
        groups.clear()
        await host._sync_rules()
        await host._sync_joins()
        await eventually(lambda: named(igmp.LEAVE), equals=everything)
