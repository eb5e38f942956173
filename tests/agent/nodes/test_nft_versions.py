"""The agent shares a host with other versions of nft, and neither side's tables break the other."""

import re
from dataclasses import replace
from ipaddress import ip_address, ip_network
from unittest.mock import Mock

import pytest

from agent.container.clean_node import remove_network_state
from agent.core.nodepolicies.ruleset import ruleset
from agent.core.nodes.requirements import check_packet_filter
from agent.datapath.underlay import Underlay
from agent.features.antreaipam import uplink
from agent.features.egress.handover.guard import ResetGuard, failover_chains
from agent.features.egress.snat import SourceNAT
from agent.features.encryption import guard
from agent.features.externalnode import redirect
from agent.features.externalnode.devices import Device
from agent.features.localapi.bundles import write_nftables
from agent.features.multicast import host as multicast
from agent.features.nodeportlocal import rules as nodeportlocal
from agent.features.nodeportlocal.selection import Endpoint
from agent.features.proxy import hosttable
from agent.features.secondarynetwork import uplinks
from agent.host import hostrules
from agent.host.mac_mark import MACMark
from agent.host.nft import NftError, Table
from agent.host.nft_drops import read_counters
from agent.host.nft_netlink import list_tables
from agent.net.model import Action, ServicePort
from tests.agent.egress.test_rules import ELSEWHERE, IPS
from tests.agent.nodepolicies.test_packets import into
from tests.agent.nodes.test_hostrules import CONFIG, PEERS
from tests.deploy import image
from tests.support.nft import HOST_NFT, add_newer_set, use_as_nft
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

NODE = replace(CONFIG, egress=True, tunnel_type="geneve")
ADDRESSES = [ip_address(text) for text in ("192.0.2.7", "192.0.2.9", "2001:db8::7", "2001:db8::9")]
MACS = ["0a:00:00:00:00:07", "0a:00:00:00:00:09"]
ELEMENTS = {
    hosttable.set_name(kind, ip.version): {"tcp . 30080" if kind == "nodeport" else str(ip)}
    for kind in ("nodeport", "nodeaddress", "externalip")
    for ip in ADDRESSES
} | {hosttable.set_name("externalport", ip.version): {f"{ip} . tcp . 80"} for ip in ADDRESSES}
RULE = into(
    "deny", 0, Action.REJECT, ServicePort("TCP", 80), ServicePort("ICMP"),
    peers=["10.1.0.0/16", "10.3.0.0/16", *map(str, ADDRESSES)],
)  # fmt: skip
POLICIES = ruleset([replace(RULE, enable_logging=True)])
ENDING = ruleset([replace(RULE, ends_connections=True)], ["udp dport 6081"])


@pytest.fixture
def host():
    with Namespace(unique("nftv")) as made, inside(made.path):
        yield made


def table_bodies():
    for node in (NODE, replace(NODE, userspace_datapath=True, nft_fib=False)):
        yield "inet", hostrules.chains(node, PEERS)
        yield "inet", hosttable.contents(node, ELEMENTS)
        yield "inet", SourceNAT(node, MACMark(node), Mock()).chains(IPS + ELSEWHERE)
    for unencrypted in guard.UNENCRYPTED.values():
        yield "inet", guard.ruleset(NODE.tunnels, unencrypted, "gw", [*PEERS, *NODE.pod_cidrs], ADDRESSES)
    endpoints = [Endpoint("a/b", ip, protocol, 80) for ip in ADDRESSES for protocol in ("tcp", "udp")]
    yield "inet", nodeportlocal.chains({each: port for port, each in enumerate(endpoints, 61000)})
    yield "inet", ENDING.text()
    yield "inet", failover_chains(ADDRESSES, "gw", 6081)
    yield "inet", ResetGuard(6081)._chains(ADDRESSES)
    yield "ip", multicast.chains(NODE, "eth0", ["eth0", "eth1"], ["eth0"], [0xE1000001, 0xE1000003])
    yield "netdev", Underlay(NODE, Mock(), Mock())._rules(["eth0"])
    yield "netdev", uplink.chains("eth0", {ip_network("10.1.0.0/24"): ADDRESSES[0]}, True)
    yield "netdev", uplinks.chains([uplinks.Uplink("eth0", 2, MACS[0], "port", "relay")], MACS, True)
    yield "netdev", redirect.chains(Device("eth0", 2, MACS[0], 1500, frozenset()), [], True)


async def write_and_read_tables(host):
    bodies = list(table_bodies())
    for device in {name for _, body in bodies for name in re.findall(r'(?:device|to) "(.*?)"', body)}:
        host.run("ip", "link", "add", "name", device, "type", "bridge")
    await check_packet_filter(egress=True)
    for number, (family, body) in enumerate(bodies):
        await Table(f"{family} antrea-{number}").replace(body)
    await MACMark(NODE).apply([1])

    await guard.guard_new_tunnels("ipsec", NODE.tunnels, "gw")
    await guard.confine_pods("gw")
    counted = await Table(guard.TABLE).packets_by_comment()
    assert [counted[f"dropped: Unencrypted, unencrypted_{way}"] for way in ("out", "in")] == [0, 0]
    assert {rule.reason for rule in read_counters(guard.TABLE)} == {"Unencrypted", "UnknownNode"}

    table, changed = (
        Table("inet antrea-policies"),
        ruleset([into("deny", 0, Action.DROP, peers=["10.9.9.9"])]),
    )
    update = changed.changes(POLICIES, table.name), changed.changed_sets(POLICIES), POLICIES.base_chain
    await table.remove()
    with pytest.raises(NftError, match="not supported"):
        await table.change_elements("", *update[1:])
    assert not await table.exists()
    await table.replace(POLICIES.text())
    await table.change_elements(*update)
    assert "elements = { 10.9.9.9 }" in host.run("nft", f"list table {table.name}")
    assert await table.counters() == [(0, 0)] * len(POLICIES.counters)

    proxy = hosttable.HostTable(NODE)
    await proxy.apply(ELEMENTS)
    added = await proxy.apply(ELEMENTS | {"nodeport": {"udp . 30053"}})
    assert set().union(*added.values()) == {"udp . 30053"}  # the table was not replaced


@pytest.mark.lab
async def test_a_set_of_a_newer_nft_breaks_no_rule_bundle_or_cleanup(host, tmp_path):
    add_newer_set()
    await write_and_read_tables(host)
    with (tmp_path / "bundle").open("w+b") as file:
        write_nftables(file)
        file.seek(0)
        bundle = file.read().decode()
    assert [table for table in list_tables() if f"table {' '.join(table)} " not in bundle] == []
    remove_network_state(())
    assert list_tables() == [("inet", "foreign")]


def test_no_source_has_a_set_that_would_crash_an_older_nft():
    unsafe = re.compile(r"\btype (ipv\S+_addr|inet_\w+|ether_addr|ifname|mark)\b|\w v?map \{[{ ]")
    assert [path for path in (image.ROOT / "agent").rglob("*.py") if unsafe.search(path.read_text())] == []


@pytest.fixture(scope="module")
def programs():
    image.keep_unpacked()
    (loader,) = image.UNPACKED.glob("usr/lib/*-linux-gnu/ld-linux*")
    return {
        "host": HOST_NFT,
        "image": f"{loader} --library-path {loader.parent} {image.UNPACKED}/usr/sbin/nft",
    }


@pytest.mark.image
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("writer", "reader"), [("image", "host"), ("host", "image")])
async def test_the_other_nft_lists_all_tables(programs, host, writer, reader, tmp_path, monkeypatch):
    use_as_nft(f'exec {programs[writer]} "$@"', tmp_path, monkeypatch)
    await write_and_read_tables(host)
    for options in ([], ["--json"]):
        listing = host.run(*programs[reader].split(), *options, "list ruleset")
        assert [name for _, name in list_tables() if name not in listing] == []
