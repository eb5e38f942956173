"""Policy routing for addresses of other subnets: which table, which rules, and what a restart changes."""

from __future__ import annotations

import json
import socket
import struct
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.features.egress.hostips import EgressRoutes
from agent.features.egress.hostips.routes import TABLES, assign_tables, routes_of
from agent.features.egress.model import LocalIP, Subnet
from tests.agent.hostips.segment import Segment, ip, netlink_in, node_config
from tests.support.ovs import Namespace
from tests.support.podnet import inside

FIRST, SECOND = Subnet(ip("198.51.100.1"), 24), Subnet(ip("203.0.113.1"), 25)
SIXTH = Subnet(ip("2001:db8:6::1"), 64)
SUBNETS = [Subnet(ip(f"10.{number}.0.1"), 16) for number in range(30)]


def fwmark(mark: int) -> dict[str, Any]:
    return {"fwmark": mark, "fwmask": 0xFF}


@given(
    st.lists(st.sampled_from(SUBNETS), unique=True),
    st.dictionaries(st.sampled_from(TABLES), st.sampled_from(SUBNETS)),
)
def test_tables_are_kept_and_none_is_given_twice(wanted: list[Subnet], present: dict[int, Subnet]) -> None:
    routes = {subnet: routes_of(subnet, 2) for subnet in wanted}
    found = assign_tables(routes, {(4, table): routes_of(subnet, 2) for table, subnet in present.items()})
    assert len(found) == min(len(wanted), len(TABLES))
    assert len(set(found.values())) == len(found)
    for subnet in set(wanted) & set(present.values()):
        assert present[found[subnet]] == subnet
    if len(set(present) | set(found.values())) < len(TABLES):  # there was room beside what goes
        assert not {present.get(table, subnet) for subnet, table in found.items()} - set(wanted)


def test_a_table_holds_the_subnet_and_its_gateway() -> None:
    found = {(str(route.destination), str(route.via)) for route in routes_of(SECOND, 2)}
    assert found == {("203.0.113.0/25", "None"), ("0.0.0.0/0", "203.0.113.1")}


@pytest.fixture
def node() -> Iterator[Namespace]:
    with Segment("aohr") as segment:
        yield segment.add("node", 1)


@asynccontextmanager
async def routes_in(namespace: Namespace) -> AsyncIterator[EgressRoutes]:
    netlink = await netlink_in(namespace)
    try:
        yield EgressRoutes(netlink, node_config(1), fwmark)
    finally:
        netlink.close()


def way(node: Namespace, target: str, mark: int) -> tuple[str | None, int | None]:
    """The gateway and the table by which the kernel sends packets with a mark."""
    (route,) = json.loads(node.run("ip", "-j", "route", "get", target, "mark", str(mark)))
    table = route.get("table")
    return route.get("gateway"), int(table) if table else None


def rules(node: Namespace) -> set[tuple[str, str]]:
    found = set()
    for family in ("-4", "-6"):
        for rule in json.loads(node.run("ip", "-j", family, "rule", "show")):
            if rule["table"].isdigit():
                found.add((rule.get("fwmark", ""), rule["table"]))
    return found


@pytest.mark.lab
async def test_marked_packets_take_the_gateway_of_their_subnet(node: Namespace) -> None:
    node.run("ip", "route", "add", "default", "via", "192.0.2.254")
    ips = [
        LocalIP(ip("198.51.100.10"), 1, FIRST),
        LocalIP(ip("198.51.100.11"), 2, FIRST),
        LocalIP(ip("203.0.113.10"), 3, SECOND),
        LocalIP(ip("2001:db8:6::10"), 4, SIXTH),
        LocalIP(ip("192.0.2.100"), 5),
    ]
    async with routes_in(node) as routes:
        await routes.apply(ips)
        assert way(node, "192.0.2.77", 1) == ("198.51.100.1", 101)
        assert way(node, "8.8.8.8", 2) == ("198.51.100.1", 101)
        assert way(node, "198.51.100.77", 2) == (None, 101)
        assert way(node, "8.8.8.8", 3) == ("203.0.113.1", 102)
        assert way(node, "2001:db8:7::1", 4) == ("2001:db8:6::1", 103)
        for mark in (0, 5):
            assert way(node, "8.8.8.8", mark) == ("192.0.2.254", None)

        await routes.apply(ips[1:2])
        assert rules(node) == {("0x2", "101")}
        assert way(node, "8.8.8.8", 1) == ("192.0.2.254", None)
        for table in ("102", "103"):
            assert node.run("ip", "route", "show", "table", table, check=False) == ""
            assert node.run("ip", "-6", "route", "show", "table", table, check=False) == ""
        await routes.apply([])
        assert rules(node) == set()


@pytest.mark.lab
async def test_a_restart_changes_only_what_differs(node: Namespace) -> None:
    node.run("ip", "rule", "add", "fwmark", "0x100", "table", "200")
    ips = [LocalIP(ip("198.51.100.10"), 1, FIRST), LocalIP(ip("203.0.113.10"), 3, SECOND)]
    async with routes_in(node) as routes:
        await routes.apply(ips)
    node.run("ip", "rule", "add", "from", "10.0.0.0/8", "table", "103")  # in tables that are Antrea's
    node.run("ip", "route", "add", "10.1.0.0/16", "dev", "eth0", "table", "103")
    with Changes(node) as changes:
        async with routes_in(node) as routes:
            await routes.apply(ips[1:])
            assert changes.since() == {"deleted rule": 2, "deleted route": 3}
            await routes.apply(ips[1:])
            assert changes.since() == {}
    assert rules(node) == {("0x100", "200"), ("0x3", "102")}
    assert way(node, "8.8.8.8", 3) == ("203.0.113.1", 102)


@pytest.mark.lab
async def test_one_subnet_too_many_costs_the_others_nothing(
    node: Namespace, caplog: pytest.LogCaptureFixture
) -> None:
    ips = [LocalIP(subnet.gateway + 9, mark, subnet) for mark, subnet in enumerate(SUBNETS[:21], 1)]
    async with routes_in(node) as routes:
        await routes.apply(ips)
        assert len(rules(node)) == 20
        assert "The subnet with gateway 10.20.0.1/16 has no routes" in caplog.text
        await routes.apply(ips[1:])
        assert way(node, "8.8.8.8", 21) == ("10.20.0.1", 101)


class Changes:
    """How many routes and rules of IPv4 come and go meanwhile, as the kernel tells it."""

    NAMES = {24: "new route", 25: "deleted route", 32: "new rule", 33: "deleted rule"}

    def __init__(self, namespace: Namespace) -> None:
        with inside(namespace.path):
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._socket.bind((0, 0x40 | 0x80))  # RTMGRP_IPV4_ROUTE, RTMGRP_IPV4_RULE
        self._socket.setblocking(False)

    def __enter__(self) -> Changes:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def since(self) -> Counter[str]:
        """Since the last call."""
        found: Counter[str] = Counter()
        with suppress(BlockingIOError):
            while True:
                (kind,) = struct.unpack_from("=4xH", self._socket.recv(1 << 16))
                found[self.NAMES[kind]] += 1
        return found
