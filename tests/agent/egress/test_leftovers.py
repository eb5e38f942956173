"""A node on which Egress has been switched off is as if it had never had it."""

from __future__ import annotations

import pytest

from agent.features.egress import cleanup
from agent.features.egress.hostips import EgressRoutes, HostAddresses
from agent.features.egress.model import LocalIP, Subnet
from agent.features.egress.snat import SourceNAT
from agent.host.mac_mark import MACMark
from agent.host.netlink import Netlink
from tests.agent.hostips.segment import Segment, ip, node_config
from tests.support.nft import without_empty_table
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

NODE = node_config(1)
SUBNET = Subnet(ip("198.51.100.1"), 24)


@pytest.fixture
def host():
    with Segment("aolo") as segment:
        made = segment.add("node", 1)
        made.run("ip", "link", "add", "antrea-gw0", "type", "veth", "peer", "name", "bridge")
        with inside(made.path):
            yield made


@pytest.fixture
def netlink(host):
    made = Netlink()
    yield made
    made.close()


def state(host):
    commands = ("nft list ruleset", "ip -4 -brief address", "ip rule", "ip -4 route show table all")
    return [without_empty_table(host.run(*command.split())) for command in commands]


async def test_addresses_rules_and_routes_go(host, netlink):
    before, crossing = state(host), MACMark(NODE)
    local = LocalIP(ip=ip("198.51.100.7"), mark=1, subnet=SUBNET)
    await HostAddresses(netlink, NODE).apply({local.ip: SUBNET})
    await SourceNAT(NODE, crossing, netlink).apply([local])
    await crossing.apply([1])
    await EgressRoutes(netlink, NODE, crossing.rule_match).apply([local])
    assert all(now != then for now, then in zip(state(host), before, strict=True))
    await cleanup.remove(netlink, NODE)
    assert state(host) == before


async def test_where_there_never_was_one_its_routing_tables_are_left_to_others(host, netlink):
    host.run("ip", "route", "add", "default", "via", "192.0.2.9", "table", "101")
    before = state(host)
    await cleanup.remove(netlink, NODE)
    assert state(host) == before
