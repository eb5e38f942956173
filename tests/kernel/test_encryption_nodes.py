"""Nodes come and go in clusters of one IP family, and nothing of a pod is readable meanwhile."""

from __future__ import annotations

import pytest

from agent.features.encryption.ipsec.ports import port_name
from tests.kernel import encrypted
from tests.kernel.encrypted import reaches, talking
from tests.kernel.test_encryption import carries_whole_packets
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]


def has_keys_for(cluster: encrypted.Cluster, peer: str) -> bool:
    """Check by peer, not by SPI: if both Nodes initiate, strongSwan later replaces the duplicate SAs."""
    states = (cluster.run("node-1", f"ip xfrm state list nokeys {end} {peer}") for end in ("src", "dst"))
    return any("spi 0xc" in each for each in states)


@pytest.mark.parametrize(("mode", "kind"), [("ipsec", "ESP"), ("wireGuard", "WireGuard")])
def test_a_node_comes_and_goes_over_ipv6(mode: str, kind: str) -> None:
    with encrypted.cluster(mode, "ipv6") as cluster, talking((cluster.a, "fd00:10:10:3::2")):
        carries_whole_packets(cluster, kind)
        cluster.lab.add_node("node-3")
        (pod,) = cluster.pods(c="node-3")
        wait_until(lambda: reaches(cluster.a, pod.ips[0]), timeout=180)
        cluster.reports("node-1", "encrypted with node-2, node-3")
        assert has_keys_for(cluster, "fd00:31::3") == (mode == "ipsec")
        cluster.lab.remove_node("node-3")
        wait_until(lambda: cluster.condition("node-1").endswith(": encrypted with node-2"), timeout=180)
        wait_until(lambda: not has_keys_for(cluster, "fd00:31::3"), timeout=180)
        assert has_keys_for(cluster, "fd00:31::2") == (mode == "ipsec")
        assert port_name("node-3") not in cluster.run("node-1", "ovs-vsctl list-ports br-int")
        assert "fd00:31::3" not in cluster.run("node-1", "wg show all endpoints")
        assert cluster.underlay.seen() == {kind}
