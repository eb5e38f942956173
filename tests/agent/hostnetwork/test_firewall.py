"""The agent's rules and reports, with real iptables and nftables rules and real connections."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from agent.host.firewall.reconciler import Firewall
from tests.agent.hostnetwork.network import ALLOWED, FROM_PODS, PEER, Network, connects, shell
from tests.support.lab import command
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
backends = pytest.mark.parametrize("backend", ["nft", "legacy"])
CHAINS = ("INPUT", "FORWARD", "OUTPUT")


def iptables(net: Network, backend: str, *commands: str) -> str:
    lines = (f"{family}tables-{backend} -w {each}" for family in ("ip", "ip6") for each in commands)
    return shell(net.node, "\n".join(lines))


@backends
@pytest.mark.parametrize("default", ["-P {} DROP", "-A {} -m comment --comment 'the rest' -j REJECT"])
def test_only_antrea_traffic_passes_a_default_drop(net: Network, backend: str, default: str) -> None:
    iptables(
        net, backend, "-A INPUT -p 58 -j ACCEPT", "-A OUTPUT -p 58 -j ACCEPT", *map(default.format, CHAINS)
    )
    original = iptables(net, backend, "-S")
    net.assert_forwards(False)

    assert net.reconcile() == []
    net.assert_forwards(True)
    net.assert_only_own_ports_are_open()

    before = net.fingerprint()
    assert net.reconcile() == net.reconcile(replace(ALLOWED, nodes=None)) == []
    assert net.fingerprint() == before

    assert net.reconcile(None)[1:] == [
        f"The iptables-{backend} chain FORWARD drops Pod traffic. Make it accept forwarded packets from and "
        "to antrea-gw0, or set acceptPodTraffic: true.",
        f"The iptables-{backend} chain INPUT drops tunnel packets. Make it accept UDP port 6081 from the "
        "other Nodes, or set acceptPodTraffic: true.",
    ]
    assert iptables(net, backend, "-S") == original


@backends
def test_flush_is_noticed_and_later_rules_still_apply(net: Network, backend: str) -> None:
    iptables(net, backend, "-P FORWARD DROP", "-N DOCKER-USER")
    for change in ("-F", "-F", "-A FORWARD -j DOCKER-USER", "-A DOCKER-USER -p tcp --dport 25 -j DROP"):
        assert net.reconcile() == []
        before = net.fingerprint()
        iptables(net, backend, change)
        assert net.fingerprint() != before
    net.assert_forwards(True)
    assert not connects(net.pod.path, net.outside.path, PEER[0], 25, expected=False)


def test_host_without_firewall_gets_no_tables(net: Network) -> None:
    assert net.reconcile() == net.reconcile(None) == []
    net.fingerprint()
    assert shell(net.node, "cat /proc/net/ip*_tables_names || true; nft list tables") == ""


def test_clean_node_removes_the_chains(net: Network, tmp_path: Path) -> None:
    iptables(net, "nft", "-P FORWARD DROP")
    iptables(net, "legacy", "-P INPUT DROP")
    assert net.reconcile() == []
    net.node.run(command("clean_node"), f"--host={tmp_path}", "--device=br-int")
    assert "ANTREA" not in iptables(net, "nft", "-S") + iptables(net, "legacy", "-S")


def test_clean_node_keeps_the_hosts_devices_that_the_settings_name(net: Network, tmp_path: Path) -> None:
    shell(net.node, "ip link add mgmt0 type bridge; ip tuntap add vpn0 mode tun")
    shell(net.node, "ip tuntap add ovs-netdev mode tap; ip tuntap add gw0 mode tap")
    names = {"eth0", "mgmt0", "vpn0", "gw0"}
    net.node.run(command("clean_node"), f"--host={tmp_path}", *(f"--device={name}" for name in names))
    links = shell(net.node, "ip -brief link")
    assert {name for name in names | {"ovs-netdev"} if name in links} == names - {"gw0"}


def test_clean_node_removes_the_settings_of_a_stopped_firewalld(net: Network, tmp_path: Path) -> None:
    others = ["policies/antrea-mine.xml", "zones/public.xml"]
    own = ["policies/antrea-to-host.xml", "zones/antrea.xml", "zones/antrea.xml.old"]
    directory = tmp_path / "proc/1/root/etc/firewalld"
    for name in others + own:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).touch()
    net.node.run(command("clean_node"), f"--host={tmp_path}", "--device=br-int")
    assert sorted(str(path.relative_to(directory)) for path in directory.glob("*/*")) == others


def test_chain_that_drops_on_two_devices_is_reported_once(net: Network) -> None:
    net.node.run("nft", "table inet mine { chain a { type filter hook forward priority 0; policy drop; }; }")
    packets = [*FROM_PODS, FROM_PODS[0]._replace(device="antrea-underlay")]
    with inside(net.node.path):
        (message,) = net.firewall.check(packets)
    assert message.endswith("from and to antrea-gw0 and antrea-underlay.")


def test_missing_program_is_reported(net: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    shell(net.node, "iptables-nft -P FORWARD DROP; iptables-legacy -w -P FORWARD DROP")
    monkeypatch.setattr("shutil.which", lambda *_, **__: None)
    legacy, nft = net.reconcile()
    assert "install the package iptables" in legacy
    assert "ip filter FORWARD drops Pod traffic" in nft


def test_bus_of_another_network_namespace_is_not_used(net: Network, tmp_path: Path) -> None:
    (tmp_path / "proc/1/ns").mkdir(parents=True)
    (tmp_path / "proc/1/ns/net").symlink_to(net.outside.path)
    net.firewall = Firewall(tmp_path)
    shell(net.node, "nft add table inet firewalld")
    (error,) = net.reconcile()
    assert "is in another network namespace" in error


def assert_report_matches_packets(net: Network, passes: bool, rule: str) -> None:
    assert connects(net.pod.path, net.outside.path, PEER[0], expected=passes) == passes, rule
    assert bool(net.reconcile(None)) != passes, rule


def test_iptables_chain_is_reported_only_if_it_drops(net: Network) -> None:
    shell(net.node, "iptables-nft -P FORWARD DROP; iptables-nft -N MINE; iptables-nft -A FORWARD -j MINE")
    shell(net.node, "iptables-nft -I FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT")
    for rule, passes in {
        "-i antrea+": True,
        "-s 10.77.0.0/16 -o eth0": True,
        "! -i eth0 -m comment --comment 'not -p udp'": True,
        "-s 10.78.0.0/16": False,
        "-i docker0 ! -o docker0": False,
        "! -i docker0 -o docker0 -p tcp --dport 80": False,
        "-m mark --mark 0x4000/0x4000": False,
        "-p icmp": False,
    }.items():
        shell(net.node, f"iptables-nft -F MINE; iptables-nft -A MINE {rule} -j ACCEPT")
        assert_report_matches_packets(net, passes, rule)


def test_nftables_chain_is_reported_only_if_it_drops(net: Network) -> None:
    for rule, passes in {
        'iifname "antrea-gw0" counter accept': True,
        'iifname "antrea*" jump allow': True,
        'iif "antrea-gw0" oif eth0 goto allow': True,
        'iifname { "antrea-gw0", "other" } accept': True,
        'iifname != { "eth0", "other" } accept': True,
        'iifname vmap { "antrea-gw0" : jump allow }': True,
        'iifname . oifname { "antrea-gw0" . "eth0" } accept': True,
        "ip saddr 10.64.0.0/10 accept": True,
        "ip saddr { 10.77.0.0/16, 10.99.0.0/16 } accept": True,
        "ip saddr 10.0.0.0-10.99.0.0 accept": True,
        "ct state new accept": True,
        "ct state vmap { related : accept, invalid : drop }": False,
        "ct status dnat accept": False,
        'iifname { "docker0", "other" } accept': False,
        "ip saddr 10.78.0.0/16 accept": False,
        "ip protocol icmp accept": False,
        "reject; accept": False,
    }.items():
        chain = f"type filter hook forward priority 0; policy drop; ct state established accept; {rule};"
        table = f"table ip filter {{ chain allow {{ accept; }}; chain forward {{ {chain} }}; }}"
        net.node.run("nft", f"flush ruleset; {table}")
        assert_report_matches_packets(net, passes, rule)


def test_table_that_a_daemon_owns_is_checked(net: Network) -> None:
    chain = "type filter hook forward priority 0; policy drop; ct state { established, related } accept;"
    with subprocess.Popen(net.node.command("nft", "-i"), stdin=subprocess.PIPE, bufsize=0) as owner:
        assert owner.stdin
        owner.stdin.write(f"table inet owned {{ flags owner; chain forward {{ {chain} }}; }}\n".encode())
        assert "inet owned forward drops Pod traffic" in wait_until(net.reconcile)[0]


def test_closed_tunnel_port_in_nftables_is_reported(net: Network) -> None:
    chain = "type filter hook input priority 0; policy drop; iif lo accept; udp dport 53 accept;"
    net.node.run("nft", f"table inet mine {{ chain input {{ {chain} }}; }}")
    assert net.reconcile() == [
        "The nftables chain inet mine input drops tunnel packets. "
        "Make it accept UDP port 6081 from the other Nodes."
    ]
    net.node.run("nft", "add rule inet mine input udp dport { 4789, 6081 } accept")
    assert net.reconcile() == []


def test_tunnel_packets_stay_tracked_only_for_an_nftables_chain_that_needs_it(net: Network) -> None:
    for hook, rules, needed in (
        ("input", "ct state invalid drop; udp dport 6081 accept", False),
        ("input", "tcp dport 22 ct state new accept; ct state { new, untracked } accept", False),
        ("input", "udp dport 6081 ct state new accept", True),
        ("input", "iifname vpn0 accept; ip saddr 192.0.2.2 ct state new accept", True),
        ("input", "iifname vpn0 drop; ct state new accept; iifname vpn1 accept", True),
        ("input", "ct state untracked drop; accept", True),
        ("output", "ct state new,established accept", True),
    ):
        chain = f"type filter hook {hook} priority 0; policy drop; meta l4proto 58 accept; {rules};"
        net.node.run("nft", f"flush ruleset; table inet mine {{ chain mine {{ {chain} }}; }}")
        assert net.needs_tracking() == needed, rules
        assert net.passes_untracked_tunnel_packets(not needed) != needed, rules


@backends
def test_tunnel_packets_stay_tracked_only_for_iptables_rules_that_need_it(net: Network, backend: str) -> None:
    iptables(net, backend, "-P INPUT DROP", "-A INPUT -p 58 -j ACCEPT")
    for state, needed in (("NEW", True), ("UNTRACKED", False)):
        iptables(net, backend, f"-A INPUT -p udp --dport 6081 -m conntrack --ctstate {state} -j ACCEPT")
        assert net.reconcile(None) == []
        assert net.needs_tracking() == needed
        assert net.passes_untracked_tunnel_packets(not needed) != needed
