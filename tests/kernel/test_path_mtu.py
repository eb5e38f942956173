"""antctl status measures the MTU through the kernel's tunnels and encryption."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from lab.nodes.topology import SWITCHES
from tests.kernel.encrypted import Cluster, answers, connect
from tests.support.lab import running_lab
from tests.support.pathmtu import narrowed, wait_for_status

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]

SETTINGS = {
    "ipsec-geneve": {},
    "ipsec-gre": {"tunnelType": "gre"},
    "wireguard": {"trafficEncryptionMode": "wireGuard"},
    "vxlan": {"trafficEncryptionMode": "none", "tunnelType": "vxlan"},
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with running_lab("mtu", family="dual", datapath="kernel", encryption="ipsec") as lab:
        made = Cluster(lab)
        made.underlay.socket.close()
        yield made


@pytest.mark.parametrize("name", SETTINGS)
def test_advised_mtu_fits_a_link_that_drops_large_packets_silently(cluster: Cluster, name: str) -> None:
    cluster.configure(**SETTINGS[name])
    wait_for_status(cluster.lab, r"\w+ full-size packets pass on 4/4")
    with narrowed(cluster.lab, "u2", 1500):
        cluster.restart_agents("node-1", "node-2")  # instead of waiting for the next measurement
        advice = wait_for_status(cluster.lab, r"Problem [^;]* 0/4 [^;]* defaultMTU to (\d+)")
        cluster.configure(**SETTINGS[name], defaultMTU=int(advice[1]))
        wait_for_status(cluster.lab, r"\w+ full-size packets pass on 4/4")
        [client] = cluster.pods(**{name: "node-1"})
        for address in cluster.b.ips:
            with connect(client, address) as connection:
                assert answers(connection)


def test_router_that_sends_icmp_errors_is_narrow_unless_it_may_fragment() -> None:
    with running_lab("router", datapath="kernel", traffic_mode="hybrid") as lab:
        cluster = Cluster(lab)
        with cluster.underlay.socket, narrowed(lab, SWITCHES[1], 1400):
            cluster.configure(trafficEncapMode="encap")
            wait_for_status(lab, "Problem .* defaultMTU to 1350 ")
            cluster.configure(
                trafficEncapMode="encap", trafficEncryptionMode="wireGuard", podCIDRs="10.10.0.0/16"
            )
            wait_for_status(lab, r"\w+ full-size packets pass on 2/2")
            with connect(cluster.pods(client="node-1")[0], cluster.b.ips[0]) as connection:
                assert answers(connection)
