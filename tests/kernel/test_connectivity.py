"""The probes between Nodes take the kernel's tunnels, encryption and routes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.kernel.encrypted import Cluster
from tests.support.connectivity import dropping, probed_nodes, status, wait_until_all_pass
from tests.support.lab import running_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]

SETTINGS = {
    "ipsec": {},
    "ipsec-gre": {"tunnelType": "gre"},
    "vxlan": {"trafficEncryptionMode": "none", "tunnelType": "vxlan"},
    "gre": {"trafficEncryptionMode": "none", "tunnelType": "gre"},
    "routed": {"trafficEncryptionMode": "none", "trafficEncapMode": "noEncap"},
    "wireguard": {"trafficEncryptionMode": "wireGuard"},
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with running_lab("probes", family="dual", datapath="kernel", encryption="ipsec") as lab:
        made = Cluster(lab)
        made.underlay.socket.close()
        yield made


@pytest.mark.parametrize("name", SETTINGS)
def test_probes_return(cluster: Cluster, name: str) -> None:
    cluster.configure(**SETTINGS[name])
    wait_until(lambda: probed_nodes(cluster.lab, "node-1"), equals={"reachable": 1}, timeout=90, interval=1)
    wait_until_all_pass(cluster.lab, 2, 4)


def test_status_names_the_blocked_wireguard_port(cluster: Cluster) -> None:
    cluster.configure(**SETTINGS["wireguard"])
    with dropping(cluster.lab, u1="udp dport 51820"):
        reasons = wait_until(lambda: status(cluster.lab)[1], timeout=150, interval=5)
    assert "all IPv4 and IPv6 probes are lost in the WireGuard tunnel (UDP port 51820)" in reasons[0]
