"""The rules against readable packets; tests/kernel/test_encryption.py sends packets at them."""

from __future__ import annotations

import subprocess
from ipaddress import ip_network
from pathlib import Path

import pytest

from agent.encryption.guard import REMEMBERED, TABLE, UNENCRYPTED, PodCIDRs, Tunnels, ruleset
from agent.nodes.nft import Table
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
