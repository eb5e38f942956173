"""An Egress with a bandwidth limit and a subnet of its own."""

from __future__ import annotations

import re

import pytest

from apis.antrea.drops import DropReason
from lab.addressing import OUTSIDE
from lab.handle import Lab
from tests.e2e.handover import UDP, MovingEgress, deliver
from tests.support.drops import counted
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4-alpha"), pytest.mark.timeout(600)]


@pytest.mark.packets("Egress", "EgressSeparateSubnet", "EgressTrafficShaping")
def test_moved_connections_keep_their_bandwidth_limit_and_route(lab: Lab) -> None:
    """Given that the server sends first, so that the new node's switch takes it for the client."""

    def run(*words: str) -> str:
        return lab.run_on_node("node-2", words).stdout

    def dropped_by_meters() -> int:
        stats = run("ovs-ofctl", "-O", "OpenFlow15", "meter-stats", "br-int")
        return sum(map(int, re.findall(r"0: packet_count:(\d+)", stats)))

    def metric() -> int:
        return counted(lab, "node-2")[DropReason.EGRESS_BANDWIDTH]

    counted_before, dropped_before = metric(), dropped_by_meters()
    with MovingEgress(lab, "limited", ["10.21.0.11"]) as egress:
        subnet = {"gateway": "10.21.0.1", "prefixLength": 24}
        egress.create("node-1", subnet, bandwidth={"rate": "100k", "burst": "100k"})
        pairs = egress.connect(UDP)
        egress.move_to("node-2")
        only_by_gateway = f"ip daddr {OUTSIDE[4]} rt ip nexthop != 10.21.0.1 drop"
        run(
            "nft",
            f"table ip test {{ chain c {{ type filter hook forward priority 0; {only_by_gateway}; }}; }}",
        )
        egress.callback(run, "nft", "delete table ip test")
        for client, server in pairs:
            deliver(server, client)
            deliver(client, server)
            before = dropped_by_meters()
            for _ in range(60):
                client.send(bytes(1200))
            wait_until(lambda before=before: dropped_by_meters() > before, timeout=120)
        wait_until(
            lambda: metric() - counted_before == dropped_by_meters() - dropped_before, "all are counted"
        )
