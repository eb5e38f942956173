"""Egress with noEncap and hybrid, through the kernel's tunnels."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e import routedegress
from tests.kernel.encrypted import Cluster
from tests.support.lab import running_lab

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with running_lab("routed", nodes=3, family="dual", datapath="kernel", traffic_mode="noEncap") as lab:
        made = Cluster(lab)
        made.underlay.socket.close()
        yield made


def test_egress_serves_old_and_new_pods_and_moves(cluster: Cluster) -> None:
    cluster.configure(featureGates={"Egress": False})
    assert routedegress.route_mtu(cluster.a) == routedegress.MTU
    routedegress.check_egress(cluster.lab, cluster.configure)


@pytest.mark.parametrize("mode", ["hybrid", "noEncap"])
def test_errors_and_resets_of_the_egress_node_reach_a_pod_behind_kube_proxy(
    cluster: Cluster, mode: str
) -> None:
    cluster.configure(trafficEncapMode=mode)
    routedegress.check_packets_of_the_egress_node(cluster.lab)


def test_node_without_a_tunnel_runs_and_leaves_egresses_to_others(cluster: Cluster) -> None:
    routedegress.check_node_without_tunnel(cluster.lab, "Open vSwitch cannot open the port antrea-tun0")
