"""Upstream Antrea's state on the host: found, left in force until it is removed, and spared by a rollback."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

import pytest

from agent.container import upstream
from agent.host.upstream import find_leftovers, remove_leftovers
from tests.agent.hostnetwork.network import (
    ALLOWED,
    NODE,
    Network,
    connects,
    create_ipsets,
    running_network,
    shell,
)
from tests.agent.upstream.state import DENIED_NODE_PORT, NODE_POLICY, RECORDED_IPTABLES, restore_command
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

# proxyAll, Egress in hybrid mode, hostNetworkAcceleration and NodePortLocal.
OPTIONAL_FEATURES = """
ip route add 169.254.0.253 dev antrea-gw0 scope link
ip route add 10.96.0.0/21 via 169.254.0.253 dev antrea-gw0
ip -6 route add fc01::aabb:ccdd:eeff dev antrea-gw0
ip -6 route add fd00:96::/112 via fc01::aabb:ccdd:eeff dev antrea-gw0
ip -6 neighbor add fc01::aabb:ccdd:eefd lladdr aa:bb:cc:dd:ee:ff dev antrea-gw0
ip -6 route add default via fc01::aabb:ccdd:eefd dev antrea-gw0 onlink table 141
for family in -4 -6; do ip $family rule add fwmark 0x40000000/0x40000000 table 141; done
nft 'add table ip antrea; add table ip6 antrea'
ip6tables-nft -t nat -N ANTREA-NODE-PORT-LOCAL
ip6tables-nft -t nat -A PREROUTING -m addrtype --dst-type LOCAL -j ANTREA-NODE-PORT-LOCAL
"""
SHOW = """for family in -4 -6; do
    ip $family rule; ip $family neighbor show nud permanent
    ip $family route show table all | grep -v 'proto kernel' || true
done
nft list tables | grep antrea || true
for program in iptables-nft iptables-legacy ip6tables-nft; do $program-save | grep ANTREA || true; done"""


@pytest.fixture
def net() -> Iterator[Network]:
    with running_network() as network:
        yield network


def reaches_denied_port(net: Network, expected: bool) -> bool:
    return connects(net.outside.path, net.node.path, NODE[0], DENIED_NODE_PORT, expected=expected)


@pytest.mark.parametrize("program", ["iptables-nft", "iptables-legacy"])
def test_leftovers_are_found_and_removed(net: Network, tmp_path: Path, program: str) -> None:
    own = "nft add table inet antrea; ip rule add fwmark 0x20000000/0x20000000 table 141 priority 32000"
    shell(net.node, f"{own}; ip route add 10.9.0.0/16 via 192.0.2.2")
    (tmp_path / "conf.db").touch()
    before = shell(net.node, SHOW)
    with inside(net.node.path):
        assert find_leftovers(tmp_path) == []

    create_ipsets(net.node.path, "ANTREA-POD-IP", "CLUSTER-NODE-IP")
    shell(net.node, restore_command(program, RECORDED_IPTABLES + NODE_POLICY) + OPTIONAL_FEATURES)
    for name in ("conf.db.backup8.5.0-4040946650", "node-1-0123456789.key"):
        (tmp_path / name).touch()
    with inside(net.node.path):
        assert find_leftovers(tmp_path) == [
            "iptables chains ANTREA-NODE-PORT-LOCAL, ANTREA-OUTPUT, ANTREA-POL-INGRESS-RULES and 3 more",
            "IP sets ANTREA-POD-IP, CLUSTER-NODE-IP",
            "nftables tables ip antrea, ip6 antrea",
            "routes to 10.96.0.0/21, 169.254.0.253/32, ::/0 and 2 more",
            "IP rules for table 141",
            "files conf.db.backup8.5.0-4040946650, node-1-0123456789.key",
        ]
        for _ in range(2):
            remove_leftovers(tmp_path)
            assert find_leftovers(tmp_path) == []
    assert shell(net.node, SHOW) == before
    assert [path.name for path in tmp_path.iterdir()] == ["conf.db"]


def test_upstreams_node_policies_apply_until_they_are_removed(net: Network, tmp_path: Path) -> None:
    create_ipsets(net.node.path, "ANTREA-POD-IP")
    shell(net.node, restore_command("iptables-nft", RECORDED_IPTABLES + NODE_POLICY))
    shell(net.node, "iptables-nft -P FORWARD DROP")
    for allowed in (None, ALLOWED):
        net.reconcile(allowed)
        assert not reaches_denied_port(net, False)
    with inside(net.node.path):
        remove_leftovers(tmp_path)
    assert reaches_denied_port(net, True)
    net.assert_forwards(True)  # the chain that the firewall needs has stayed


def test_leftovers_stay_while_no_agent_runs(net: Network, tmp_path: Path) -> None:
    shell(net.node, restore_command("iptables-nft", NODE_POLICY))
    with inside(net.node.path), pytest.raises(OSError, match="it is not running"):
        upstream.remove_upstream_state(tmp_path, 0)
    assert not reaches_denied_port(net, False)


def test_only_the_named_egress_ips_are_released(net: Network) -> None:
    shell(net.node, "ip link add antrea-egress0 type bridge; ip link add antrea-ext.10 type bridge")
    shell(
        net.node,
        "ip addr add 192.0.2.100/32 dev antrea-egress0; ip addr add fd00:9::1/128 dev antrea-egress0",
    )
    shell(net.node, "for n in 1 2; do ip addr add 198.51.100.$n/24 dev antrea-ext.10; done")
    released = ["192.0.2.100", "fd00:9::1", "198.51.100.1"]
    with inside(net.node.path):
        upstream.release_egress_ips({ip_address(ip) for ip in (*released, NODE[0])}, 0)
        upstream.release_egress_ips({ip_address(ip) for ip in released}, 3600)
    addresses = shell(net.node, "ip -brief address")
    kept = [NODE[0], "198.51.100.2"]
    assert [ip for ip in released + kept if f" {ip}/" in addresses] == kept


def test_hand_back_keeps_forwarding_and_node_policies(net: Network, tmp_path: Path) -> None:
    drop = f"type filter hook input priority 0; tcp dport {DENIED_NODE_PORT} drop;"
    net.node.run("nft", f"table inet antrea-policies {{ chain ingress {{ {drop} }}; }}")
    shell(net.node, "nft add table inet antrea; nft add table inet antrea-egress")
    shell(net.node, "iptables-legacy -w -P FORWARD DROP; iptables-nft -P OUTPUT DROP")
    shell(net.node, "ip route add 10.9.0.0/16 via 192.0.2.2 proto 97; ip link add antrea-ext.10 type bridge")
    net.reconcile()
    shell(net.node, "iptables-nft -P OUTPUT ACCEPT")
    files = {
        "etc/cni/net.d/10-antrea.conflist": True,
        "opt/cni/bin/antrea": False,
        "opt/cni/bin/antrea.d/python": False,
        "opt/cni/bin/portmap": True,
        "var/lib/antrea/node-policies.nft": False,
        "var/lib/antrea/other": True,
        "var/run/antrea/cni/networks/antrea/10.77.1.2": True,
        "var/run/antrea/flow-round.json": False,
        "var/run/antrea/networkpolicy/egress-groups/uid": False,
        "var/run/antrea/networkpolicy/network-policies/uid": True,
        "var/run/antrea/networkpolicy/synced": False,
        "var/run/antrea/openvswitch/start_ovs.lock": False,
        "var/run/antrea/openvswitch/antrea-tso.enabled": True,  # the key in OVSDB stays too
        "var/run/antrea/openvswitch/antrea-tso.supervised": False,
    }
    for name in files:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    devices = ["antrea-gw0", "br-int"]

    with inside(net.node.path):
        for _ in range(2):
            upstream.prepare_hand_back(tmp_path, devices)
        with pytest.raises(OSError, match="does not enforce Node policies yet"):
            upstream.finish_hand_back(tmp_path, devices)
    assert {name: (tmp_path / name).exists() for name in files} == files
    assert "antrea-e" not in shell(net.node, "nft list tables; ip link")
    assert not reaches_denied_port(net, False)
    net.assert_forwards(True)

    create_ipsets(net.node.path, "ANTREA-POD-IP")
    shell(
        net.node, restore_command("iptables-nft", RECORDED_IPTABLES + NODE_POLICY) + "nft add table ip antrea"
    )
    upstreams = shell(net.node, "iptables-nft-save | grep ANTREA")
    with inside(net.node.path):
        for _ in range(2):
            upstream.finish_hand_back(tmp_path, devices)
    assert shell(net.node, "(iptables-nft-save; iptables-legacy-save) | grep ANTREA") == upstreams
    assert shell(net.node, "nft list tables | grep antrea") == "table ip antrea\n"
    assert shell(net.node, "ip route show 10.9.0.0/16").strip() == "10.9.0.0/16 via 192.0.2.2 dev eth0"
    assert not reaches_denied_port(net, False)
