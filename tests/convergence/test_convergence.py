"""After any sequence of changes, a node has the state of a node that started fresh."""

from __future__ import annotations

import os

import pytest

from tests.convergence import state
from tests.convergence.cluster import running_cluster
from tests.convergence.scenario import NODE, SHORT, SOAK, Scenario

pytestmark = pytest.mark.lab

SEEDS = [Scenario(int(seed)) for seed in os.environ.get("CONVERGENCE_SEEDS", "").split()]
LEFTOVERS = {
    "flow": "ovs-ofctl -O OpenFlow15 add-flow br-int priority=9,conj_id=9999,actions=drop",
    "group": "ovs-ofctl -O OpenFlow15 add-group br-int group_id=9999,type=select",
    "meter": "ovs-ofctl -O OpenFlow15 add-meter br-int meter=999,pktps,band=type=drop,rate=1",
    "bridge": "ovs-vsctl set Bridge br-int other_config:left=over",
    "link": "ip link add left type veth peer name over",
    "port": "ovs-vsctl add-port br-int left",
    "interface": "ovs-vsctl set Interface left options:left=over",
    "address": "ip address add 192.0.2.1/32 dev over",
    "neighbor": "ip neighbor add 192.0.2.2 lladdr 02:00:00:00:00:01 dev antrea-gw0",
    "route": "ip route add blackhole 192.0.2.0/24 table 77",
    "rule": "ip rule add fwmark 77 table 77",
    "nftables": "nft add table inet leftover",
}


async def test_changed_node_equals_fresh_node_until_leftovers_are_planted() -> None:
    async with running_cluster(SHORT) as cluster:
        await cluster.run(SHORT)

        cluster.lab.stop_process(f"{NODE}/antrea-agent")  # it would remove some of them
        clean = await cluster.settled(quiet=0)
        for command in LEFTOVERS.values():
            cluster.lab.run_on_node(NODE, command.split())
        difference = state.difference(clean, await cluster.settled(quiet=0))
        assert [kind for kind in (*state.COMMANDS, "address") if f"+ {kind}:" not in difference] == []


@pytest.mark.soak("test_changed_node_equals_fresh_node_until_leftovers_are_planted")
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("scenario", SEEDS or SOAK, ids=str)
async def test_changed_node_equals_fresh_node(scenario: Scenario) -> None:
    async with running_cluster(scenario) as cluster:
        await cluster.run(scenario)
