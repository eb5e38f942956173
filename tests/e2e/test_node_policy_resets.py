"""The agent gets a reset to the idle ends of the connections that a policy for Nodes ends."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from tests.e2e.connections import END, NODE_1, SERVERS, Cluster, assert_reset, exchange
from tests.e2e.handover import TCP
from tests.support.lab import running_lab
from tests.support.ports import fresh_port

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("node-policy-resets"), pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def lab():
    with running_lab("idle", nodes=1, family="dual", feature_gates={"NodeNetworkPolicy": True}) as made:
        yield made


@pytest.mark.parametrize("agent", ["running", "stopped"])
def test_idle_clients_and_servers_get_a_reset(lab, agent):
    with Cluster(lab, f"idle{fresh_port()}") as cluster:
        [pod] = cluster.add_pods(peer="node-1")
        ways = [
            *(("outside", "node-1", ip) for ip in NODE_1),
            *((pod, "node-1", ip) for ip in NODE_1),
            *(("node-1", "outside", ip) for ip in SERVERS),
            *(("node-1", pod, pod.ip(version)) for version in (4, 6)),
        ]
        ports = [fresh_port() for _ in ways]
        denied = [cluster.open(*way, TCP, port) for way, port in zip(ways, ports, strict=True)]
        valid = [cluster.open(*way, TCP) for way in ways]
        rules = [{"action": "Drop", "ports": [{"protocol": "TCP", "port": port} for port in ports]}]
        spec = {"priority": 5, "appliedTo": [{"nodeSelector": {}}], "ingress": rules, "egress": rules}

        with cluster.without_agent("node-1") if agent == "stopped" else nullcontext():
            cluster.policy("ClusterNetworkPolicy", cluster.name, END, **spec)
        for pair in denied:
            for end in pair:
                assert_reset(end)
        exchange(valid)
