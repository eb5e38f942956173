"""The node's nftables table: its text, and that nft and the kernel take it."""

from __future__ import annotations

import ipaddress
import json
import re
import shutil
import socket
from dataclasses import replace
from unittest.mock import Mock

import pytest

from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.features.peers.masquerading import MasqueradedConnections
from agent.host.hostrules import HostRules, ruleset
from agent.net.model import NodeConfig
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

CONFIG = NodeConfig(
    name="n1",
    transport_ips=(ipaddress.ip_address("192.0.2.1"),),
    pod_cidrs=(ipaddress.ip_network("10.77.1.0/24"), ipaddress.ip_network("fd00:1::/64")),
    gateway_name="antrea-gw0",
    gateway_mac="0a:00:00:00:00:01",
    gateway_ips=(ipaddress.ip_address("10.77.1.1"), ipaddress.ip_address("fd00:1::1")),
    gateway_ofport=32769,
    tunnel_ofport=32768,
)
PEERS = [ipaddress.ip_network("10.77.2.0/24"), ipaddress.ip_network("fd00:2::/64")]


def test_text_on_the_kernel_datapath() -> None:
    assert ruleset(CONFIG, PEERS).splitlines() == [
        "table inet antrea",
        "delete table inet antrea",
        "table inet antrea {",
        "  chain output {",
        "    type filter hook output priority mangle; policy accept;",
        '    oifname "antrea-gw0" fib saddr type local meta mark set meta mark or 0x80000000',
        "  }",
        "  chain translate {",
        "    masquerade",
        "  }",
        "  chain postrouting {",
        "    type nat hook postrouting priority srcnat; policy accept;",
        '    ip saddr 10.77.1.0/24 oifname != "antrea-gw0" '
        "ip daddr != { 10.77.1.0/24, 10.77.2.0/24 } jump translate",
        '    ip6 saddr fd00:1::/64 oifname != "antrea-gw0" '
        "ip6 daddr != { fd00:1::/64, fd00:2::/64 } jump translate",
        "  }",
        "}",
    ]


def test_the_userspace_datapath_labels_packets_with_a_ttl() -> None:
    text = ruleset(replace(CONFIG, userspace_datapath=True), PEERS)
    assert "meta mark and 0x80000000 == 0 ip saddr 10.77.1.1 ip ttl set 63" in text
    assert "iifgroup 24942 drop" in text
    assert text.count("jump translate") == 2


def test_without_snat_pods_keep_their_addresses() -> None:
    text = ruleset(replace(CONFIG, no_snat=True), PEERS)
    assert "masquerade" not in text
    assert "mark set" in text


@pytest.mark.parametrize("no_snat", [False, True])
def test_nobody_else_gives_an_address_to_packets_of_an_egress(no_snat: bool) -> None:
    lines = ruleset(replace(CONFIG, egress=True, no_snat=no_snat), PEERS).splitlines()
    start = lines.index("  chain postrouting {")
    assert lines[start + 2] == (
        '    ip saddr { 10.77.1.0/24, 10.77.2.0/24 } oifname != "antrea-gw0" meta mark and 0xff != 0 '
        'counter drop comment "dropped: EgressNotReady"'
    )


def test_the_order_of_peers_does_not_matter() -> None:
    assert ruleset(CONFIG, PEERS) == ruleset(CONFIG, [*reversed(PEERS), *PEERS])


def test_source_ports_are_random_where_that_is_wanted() -> None:
    assert "masquerade\n" in ruleset(CONFIG, PEERS)
    assert "masquerade fully-random\n" in ruleset(replace(CONFIG, random_ports=True), PEERS)


@pytest.mark.lab
@pytest.mark.skipif(shutil.which("nft") is None, reason="nft is missing: install Debian's nftables")
@pytest.mark.parametrize("userspace", [False, True])
@pytest.mark.parametrize("no_snat", [False, True])
def test_nft_takes_the_text_twice_and_leaves_other_tables_alone(userspace: bool, no_snat: bool) -> None:
    with Namespace(unique("aocn")) as namespace:
        namespace.run("nft", "add", "table", "inet", "other")
        for _ in range(2):
            config = replace(CONFIG, userspace_datapath=userspace, no_snat=no_snat, egress=True)
            text = ruleset(config, PEERS)
            namespace.run("sh", "-c", f"nft -f - <<'END'\n{text}\nEND\n")
        tables = json.loads(namespace.run("nft", "-j", "list", "tables"))["nftables"]
        assert [entry["table"]["name"] for entry in tables if "table" in entry] == ["other", "antrea"]
        assert ("hook output" in namespace.run("nft", "list", "table", "inet", "antrea")) == (not userspace)


@pytest.mark.lab
@pytest.mark.parametrize(
    ("kind", "port", "dropped", "translated"),
    [
        ("geneve", 0, "udp dport 6081", ["6082-65535", "1024-6080"]),
        ("vxlan", 65535, "udp dport 65535", ["1024-65534"]),
        ("vxlan", 1024, "udp dport 1024", ["1025-65535"]),
        ("geneve", 500, "udp dport 500", ["501-65535", "1-499"]),
        ("stt", 0, "tcp dport 7471", ["7472-65535", "1024-7470"]),
        ("gre", 0, "meta l4proto gre", []),
    ],
)
def test_every_kind_of_tunnel_is_kept_from_pods_and_from_nat(kind, port, dropped, translated) -> None:
    config = replace(CONFIG, tunnel_type=kind, tunnel_port=port)
    with Namespace(unique("aocn")) as namespace:
        namespace.run("nft", ruleset(config, PEERS))
        listed = namespace.run("nft", "list", "ruleset")
    assert listed.count(f"{dropped} ct state invalid,new counter packets 0 bytes 0 drop") == 2
    assert re.findall(r"masquerade to :(\S+)", listed) == translated
    assert "drop" not in ruleset(replace(config, tunnel_packets_from_pods=True), PEERS)


async def test_without_nft_the_agent_goes_on(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("agent.host.nft.shutil.which", lambda *_, **__: None)
    rules = HostRules(CONFIG)
    await rules.reconcile([])
    await rules.reconcile([])
    assert [record.getMessage() for record in caplog.records if "nft is missing" in record.getMessage()] == [
        "The rules of nftables table inet antrea cannot be set: the command nft is missing (Debian's package "
        "nftables); pods do not reach addresses outside the cluster, "
        "and policies apply to kubelet's probes as well"
    ]


@pytest.mark.lab
@pytest.mark.parametrize("failing", [None, "nft.Table._list"])
async def test_open_udp_flow_follows_the_masquerade_rule(
    monkeypatch: pytest.MonkeyPatch, failing: str | None
) -> None:
    """The Pod keeps one source port while the rule is missing, installed, and turned off with noSNAT."""
    with Namespace(unique("aocn")) as outside, Namespace(unique("aocn")) as node:
        node.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", outside.name)
        for host, address in ((outside, "192.0.2.9/24"), (node, "192.0.2.1/24"), (node, "10.77.1.5/32")):
            host.run("ip", "addr", "add", address, "dev", "eth0")
            host.run("ip", "link", "set", "eth0", "up")
        outside.run("ip", "route", "add", "10.77.1.0/24", "via", "192.0.2.1")
        with inside(node.path):
            node.run("nft", "add table inet t")
            node.run("nft", "add chain inet t c { type filter hook output priority 0; }")
            node.run("nft", "add rule inet t c ct state new accept")
            pod = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with inside(outside.path):
            server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with pod, server:
            server.bind(("192.0.2.9", 9999))
            server.settimeout(10)
            pod.bind(("10.77.1.5", 5555))
            seen = []
            for config in (CONFIG, replace(CONFIG, no_snat=True), CONFIG):
                pod.sendto(b"?", ("192.0.2.9", 9999))
                seen.append(server.recvfrom(10)[1][0])
                rules, reconciler = HostRules(config), ConntrackReconciler()
                check = MasqueradedConnections(
                    reconciler, config, lambda: [ipaddress.ip_address("192.0.2.1")]
                )
                rules.on_masquerading = check.note_change
                with inside(node.path):
                    if failing:
                        with monkeypatch.context() as patch:
                            patch.setattr(f"agent.host.{failing}", Mock(side_effect=TimeoutError))
                            await rules.reconcile([])
                    await rules.reconcile([])
                    await reconciler.scan()
        assert seen == ["10.77.1.5", "192.0.2.1", "10.77.1.5"]
