"""The table that blocks a booting machine passes only the traffic that bypasses policies."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from agent.config.externalnode import BypassRule
from agent.features.externalnode import boot
from agent.features.externalnode.redirect import BOOT_TABLE
from agent.host.nft import Table
from tests.agent.nodepolicies.test_open_connections import PORT, UDP, Connections, assert_open
from tests.agent.nodepolicies.test_packets import ADDRESSES, IN, TUNNEL, connect, ping
from tests.agent.nodepolicies.test_packets import hosts as hosts
from tests.agent.nodepolicies.test_saved import node as node

pytestmark = pytest.mark.lab


@pytest.mark.parametrize("version", [4, 6])
async def test_bypass_rules_of_each_protocol_pass_with_their_replies(node, hosts, version):
    peer = ADDRESSES["other"][version == 6] + ("/128" if version == 6 else "/32")

    async def block(*rules, device="eth0"):
        bypass = [BypassRule(direction=way, protocol=name, cidr=peer, port=port) for way, name, port in rules]
        await Table(BOOT_TABLE).replace(boot.chains(device, bypass))

    await block(("ingress", "udp", TUNNEL), ("ingress", "udp", PORT), ("ingress", "icmp", 0))
    with ExitStack() as stack:
        assert_open(Connections(hosts, version, stack).open(IN, UDP))
    assert ping(hosts, version)
    assert connect(hosts, "node", "other", 80, version) == "dropped"
    assert connect(hosts, "node", "node", 80, version) == "connected"

    await block(("ingress", "tcp", 80), ("egress", "ip", 0))
    assert node.delivers("other", ADDRESSES["node"][0], 67, 68), "DHCP"
    assert [connect(hosts, "other", "node", port, version) for port in (80, 81)] == ["connected", "dropped"]
    assert connect(hosts, "node", "other", 81, version) == "connected"

    await block(device="not-there-yet")
    assert connect(hosts, "other", "node", 81, version) == "connected"
