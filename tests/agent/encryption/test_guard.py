"""The rules against readable packets; tests/kernel/test_encryption.py sends packets at them."""

from __future__ import annotations

import subprocess
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from agent.core.nodes.objects import NodeFacts
from agent.features.encryption.guard import (
    REMEMBERED,
    TABLE,
    UNENCRYPTED,
    NodeAddresses,
    PodCIDRs,
    Tunnels,
    ruleset,
)
from agent.host.nft import Table
from tests.support.ovs import Namespace, unique

ONE, TWO = ip_network("10.10.1.0/24"), ip_network("fd00:10:10:2::/64")


def test_pods_of_a_node_that_has_left_stay_guarded_for_a_while_and_over_a_restart(tmp_path: Path) -> None:
    path = tmp_path / "cidrs"
    path.write_text("[damaged")
    PodCIDRs(path).update([ONE, TWO], 1.0)
    PodCIDRs(path).update([ONE], 10_000.0)
    assert set(PodCIDRs(path).left) == {ONE, TWO}
    PodCIDRs(path).update([ONE], 10_000.0 + REMEMBERED)
    assert set(PodCIDRs(path).left) == {ONE}


@pytest.mark.lab
def test_a_node_within_the_pod_ranges_is_reached_also_after_a_restart(tmp_path: Path) -> None:
    node = NodeFacts("far", (ip_address("10.10.1.7"),), (), ())
    NodeAddresses(tmp_path / "nodes").update([node], [ONE])
    spared = NodeAddresses(tmp_path / "nodes").spared
    rules = ruleset(Tunnels("gre", 0), UNENCRYPTED["wireguard"], "antrea-gw0", [ONE], spared)
    with Namespace(unique("guard")) as namespace:
        namespace.run("sh", "-ec", "ip link add eth0 up type veth; ip address add 10.10.0.1/16 dev eth0")
        namespace.run("nft", Table(TABLE).text(rules))
        sending = [namespace.command("bash", "-c", f"echo >/dev/udp/10.10.1.{last}/9") for last in (7, 8)]
        assert [subprocess.call(each) for each in sending] == [0, 1]


@pytest.mark.lab
@pytest.mark.parametrize(
    ("kind", "port", "match"),
    [("geneve", 0, "udp dport 6081"), ("vxlan", 4000, "udp dport 4000"), ("gre", 0, "meta l4proto gre")],
)
def test_tunnels_leave_and_arrive_by_one_device_only(kind: str, port: int, match: str) -> None:
    rules = ruleset(Tunnels(kind, port), UNENCRYPTED["wireguard"], "antrea-gw0", [ONE, ONE.supernet(), TWO])
    with Namespace(unique("guard")) as namespace:
        for _ in range(2):
            subprocess.run(
                namespace.command("nft", "-f", "-"), input=Table(TABLE).text(rules), text=True, check=True
            )
        listed = namespace.run("nft", "list", "table", *TABLE.split())
    assert listed.count(f'{match} iifname != {{ "lo", "antrea-wg0" }}') == 1
    assert listed.count(f'{match} oifname != {{ "lo", "antrea-wg0" }}') == 1
