"""The failover of an Egress IP that BGP advertises."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agent.features.egress.ring import Ring
from lab.addressing import OUTSIDE
from tests.e2e.test_bgp import ONE, ROUTER, TWO, Site, policy, reply, running_site, site
from tests.e2e.test_egress import pool_and_egress
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.failover, pytest.mark.timeout(600)]

__all__ = ["site"]


@pytest.fixture(scope="module")
def running() -> Iterator[Site]:
    with running_site(failover=True) as site:
        yield site


def test_bfd_withdraws_a_dead_nodes_routes_and_its_egress_moves(site: Site) -> None:
    ring = Ring.of({"node-1", "node-2"})
    address = next(ip for n in range(100, 200) if ring.owner(ip := f"198.18.0.{n}") == "node-2")
    peer = ROUTER | {"holdTimeSeconds": 240, "bfd": {"enabled": True, "detectionMultiplier": 10}}
    site.apply(policy(advertisements={"egress": {}}, bgpPeers=[peer]), *pool_and_egress("web", address))
    wait_until(site.routes, equals={address: {TWO}}, timeout=90)
    wait_until(lambda: reply(site.pod.netns, OUTSIDE[4]), equals=address, timeout=90)
    wait_until(lambda: site.router("show bfd sessions").count(" Up "), equals=2, timeout=90)
    site.lab.run_on_node("node-2", ["ip", "link", "set", "eth0", "down"])
    try:
        wait_until(site.routes, equals={address: {ONE}}, timeout=90)
        wait_until(lambda: reply(site.pod.netns, OUTSIDE[4]), equals=address, timeout=90)
    finally:
        site.lab.run_on_node("node-2", ["ip", "link", "set", "eth0", "up"])
