"""Detect other hosts that answer for an Egress IP, on a real Ethernet segment."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_network

import pytest

from agent.features.egress.conflicts import CONFIRMATIONS, MISSES, ConflictMonitor
from agent.features.egress.hostips import HostAddresses
from agent.features.egress.inputs import read_egress
from agent.net.model import IPAddress
from client.informer import Informer
from tests.agent.egress.world import raw
from tests.agent.hostips.segment import Segment, addresses_of, ip, mac_of, netlink_in, node_config, wanted
from tests.support.ovs import Namespace

pytestmark = pytest.mark.lab

V4, V6, ROUTED, CLOUD = "192.0.2.100", "2001:db8::100", "198.51.100.1", "192.0.2.101"


@dataclass
class Bed:
    host: HostAddresses
    other: Namespace
    monitor: ConflictMonitor = field(init=False)
    conflicts: Mapping[IPAddress, str] = field(default_factory=dict)

    def claim(self, verb: str, *addresses: str) -> None:
        for address in addresses:
            self.other.run("ip", "address", verb, address, "dev", "eth0", *["nodad"] * (":" in address))

    async def probe(self, rounds: int) -> Mapping[IPAddress, str]:
        for _ in range(rounds):
            await self.monitor.probe()
        return self.conflicts


@pytest.fixture
async def bed() -> AsyncIterator[Bed]:
    subnets = ip_network("192.0.2.0/24"), ip_network("2001:db8::/64")
    node = replace(node_config(1), transport_subnets=subnets)
    egresses = Informer("Egress", read_egress)
    in_cloud = {"conditions": [{"type": "CloudIPAssigned", "status": "True"}]}
    await egresses.list_page(
        [
            raw({"metadata": {"name": name}, "spec": {"egressIP": address}, "status": status})
            for name, address, status in (
                ("a", V4, {}),
                ("b", V6, {}),
                ("c", ROUTED, {}),
                ("d", CLOUD, in_cloud),
            )
        ]
    )
    with Segment("conf") as segment:
        own, other = segment.add("a", 1), segment.add("b", 2)
        netlink = await netlink_in(own)
        async with addresses_of(own, node) as host:
            await host.apply(wanted(V4, V6, ROUTED, CLOUD))
            bed = Bed(host, other)
            bed.monitor = ConflictMonitor(
                netlink,
                node.transport_ips,
                host.on_link,
                egresses,
                lambda new: setattr(bed, "conflicts", new),
            )
            yield bed
        await asyncio.to_thread(netlink.close)


async def test_lasting_claim_is_reported_until_it_ends(bed: Bed) -> None:
    """A shorter one is a handover, or the rest of a dead agent's lease."""
    mac = mac_of(bed.other).hex(":")
    bed.claim("add", V4, V6)
    assert await bed.probe(CONFIRMATIONS - 1) == {}
    assert await bed.probe(1) == {ip(V4): mac, ip(V6): mac}
    [finding] = bed.monitor.findings()
    assert finding.severity == "warning"
    assert f"The host {mac} also answers for {V6}, the IP of Egress b." in finding.cause
    bed.claim("del", V4, V6)
    assert len(await bed.probe(MISSES - 1)) == 2
    assert await bed.probe(1) == {}
    assert not list(bed.monitor.findings())


async def test_routed_cloud_and_departing_ips_have_no_conflicts(bed: Bed) -> None:
    bed.claim("add", V4, ROUTED, CLOUD)
    bed.host.silence([ip(V4)])
    assert await bed.probe(CONFIRMATIONS) == {}


async def test_proxy_that_answers_for_all_addresses_is_no_conflict(bed: Bed) -> None:
    """It stands for a cloud's network. Once it answers only for the Egress IP, it is one."""
    bed.other.run("ip", "route", "add", "local", "192.0.2.0/24", "dev", "lo")
    assert await bed.probe(CONFIRMATIONS) == {}
    bed.other.run("ip", "route", "add", "local", V4, "dev", "lo")
    bed.other.run("ip", "route", "del", "local", "192.0.2.0/24", "dev", "lo")
    assert await bed.probe(CONFIRMATIONS) == {ip(V4): mac_of(bed.other).hex(":")}
