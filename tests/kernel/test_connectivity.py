"""The probes between Nodes take the kernel's tunnels, encryption and routes. GRE carries IPv6 over IPv4."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import yaml

from runtime import yamlwriting
from tests.e2e.handover import MovingEgress
from tests.kernel.encrypted import PATIENCE, Cluster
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


@pytest.mark.parametrize("encryption", ["none", "wireGuard"])
def test_gre_carries_an_ipv6_egress_over_ipv4(cluster: Cluster, encryption: str) -> None:
    cluster.configure(tunnelType="gre", trafficEncryptionMode=encryption)
    with MovingEgress(cluster.lab, f"gre-{encryption.lower()}", ["172.31.0.150", "fd00:31::150"]) as egress:
        egress.create("node-1")
        with egress.connections_survive():
            egress.move_to("node-2")


@pytest.mark.parametrize("tunnel", ["geneve", "gre"])
def test_probes_return_from_egress_ips(cluster: Cluster, tunnel: str) -> None:
    cluster.configure(**SETTINGS["routed"], tunnelType=tunnel)
    with MovingEgress(cluster.lab, f"probed-{tunnel}", ["172.31.0.151", "fd00:31::151"]) as egress:
        egress.create("node-1")
        wait_until_all_pass(cluster.lab, 2, 6)


def test_status_names_the_blocked_wireguard_port(cluster: Cluster) -> None:
    cluster.configure(**SETTINGS["wireguard"])
    with dropping(cluster.lab, u1="udp dport 51820"):
        reasons = wait_until(lambda: status(cluster.lab)[1], timeout=150, interval=5)
    assert "all IPv4 and IPv6 probes are lost in the WireGuard tunnel (UDP port 51820)" in reasons[0]


def test_a_node_with_only_ipv6_refuses_gre(cluster: Cluster) -> None:
    cluster.configure(**SETTINGS["vxlan"])
    path = cluster.lab.directory.node("node-2").agent_config
    settings = yaml.safe_load(path.read_text()) | SETTINGS["gre"]
    settings |= {"transportInterface": "", "transportInterfaceCIDRs": ["fd00:31::/64"]}
    path.write_text(yamlwriting.dump(settings))
    cluster.lab.kill("node-2/antrea-agent")
    wait_until(lambda: "GRE tunnel needs IPv4" in cluster.log("node-2"), timeout=PATIENCE)
    assert cluster.run("node-2", "ovs-vsctl get interface antrea-tun0 type") == "vxlan\n"
