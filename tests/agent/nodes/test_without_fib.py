"""On a kernel without fib and fwd, the default rules load and still recognize the host's own packets."""

import socket
from dataclasses import replace
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from agent.config import load
from agent.core.nodes.requirements import check_kernel, has_fib, missing, missing_for_egress
from agent.features.egress.model import LocalIP
from agent.features.egress.snat import SourceNAT
from agent.host.hostrules import HOST_LOCAL_MARK, TABLE, chains
from agent.host.mac_mark import MACMark
from agent.host.nft import Table
from tests.agent.proxy import hostworld
from tests.agent.proxy.hostworld import (
    CLIENT_IP,
    CLUSTER_IP,
    EXTERNAL_IP,
    GATEWAY_IP,
    NODE_IP,
    NODE_PORT,
    connect,
)
from tests.support.nft import reject_fib_and_fwd
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
NODE = replace(hostworld.NODE, nft_fib=False, egress=True, tunnel_type="geneve")


@pytest.fixture(scope="module")
def world():
    with hostworld.world("nofib") as made, inside(made.node.path):
        yield made


@pytest.fixture(autouse=True)
def kernel(world, tmp_path, monkeypatch):
    world.node.run("nft", "flush ruleset")
    reject_fib_and_fwd(tmp_path, monkeypatch)


async def test_the_agent_starts_with_default_settings():
    await check_kernel(load(""))
    assert not await has_fib()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("antreaProxy: {proxyAll: true}", []),
        ("ovsDatapathType: netdev\ntrafficEncapMode: noEncap", []),
        ("ovsDatapathType: netdev", ["CONFIG_NFT_FIB_NETDEV), which a tunnel", "CONFIG_NFT_FWD_NETDEV"]),
        ("nodePortLocal: {enable: true}", ["(CONFIG_NFT_FIB_INET), which NodePortLocal needs"]),
        ("multicast: {enable: true}", ["or turn off multicast.enable"]),
    ],
)
async def test_features_that_need_them_are_named(tmp_path, text, expected):
    (path := tmp_path / "agent.conf").write_text(f"tunnelType: gre\n{text}")
    for message, part in zip(await missing(load(str(path))), expected, strict=True):
        assert part in message


async def test_no_encap_agent_starts_and_names_what_egress_lacks(tmp_path):
    (path := tmp_path / "agent.conf").write_text("{ovsDatapathType: netdev, trafficEncapMode: noEncap}")
    await check_kernel(load(str(path)))
    assert "CONFIG_NFT_FWD_NETDEV" in await missing_for_egress(load(str(path)))


@pytest.mark.parametrize("userspace", [False, True])
async def test_only_the_nodes_addresses_bypass_policies(userspace):
    """A transparent socket sends a foreign source through the output hook, as IPVS does."""
    await Table(TABLE).replace(chains(replace(NODE, userspace_datapath=userspace), ()))
    sources, observer = {GATEWAY_IP[4]: 1, NODE_IP[4]: 1, CLIENT_IP[4]: 0}, Table("ip observer")
    rules = "".join(
        f'udp dport 9 ip saddr {ip} mark {HOST_LOCAL_MARK} counter comment "{ip}"\n' for ip in sources
    )
    await observer.replace(f"chain last {{\ntype filter hook postrouting priority 500;\n{rules}}}\n")
    for source in sources:
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
            sender.bind((source, 0))
            sender.sendto(b"?", ("10.77.1.5", 9))
    assert await observer.packets_by_comment() == sources


async def test_only_forwarded_packets_get_an_egress_ip(world):
    world.node.run("ip", "address", "add", "192.0.2.77/32", "dev", "lo")
    await SourceNAT(NODE, MACMark(NODE), Mock()).apply([LocalIP(ip_address("192.0.2.100"), 1)])
    await Table("ip marker").replace("chain out {\ntype filter hook postrouting priority 0; mark set 1\n}\n")
    world.bridge.run("ip", "address", "add", "10.77.1.6/32", "dev", "lo")
    with inside(world.client.path), socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((CLIENT_IP[4], 0))
        server.settimeout(stretched(10))
        seen = []
        for host, source in ((world.node, "192.0.2.77"), (world.bridge, "10.77.1.6")):
            with inside(host.path), socket.socket(type=socket.SOCK_DGRAM) as sender:
                sender.bind((source, 0))
                sender.sendto(b"?", server.getsockname())
                seen.append(server.recvfrom(1)[1][0])
    assert seen == ["192.0.2.77", "192.0.2.100"]


def test_proxy_all_masquerades_only_the_host_and_keeps_its_addresses_tracked(world):
    with world.agent(node=NODE) as agent:
        agent.apply({**hostworld.service(4), **hostworld.service(6)})
        for version in (4, 6):
            assert connect(world.client, NODE_IP[version], NODE_PORT).source == CLIENT_IP[version]
            assert (
                connect(world.node, CLUSTER_IP[version], 80, NODE_IP[version]).source == GATEWAY_IP[version]
            )
        assert connect(world.node, "127.0.0.1", NODE_PORT).source == GATEWAY_IP[4]

        untracked = ("nft", "list set inet antrea-proxy externalip")
        assert EXTERNAL_IP[4] in world.node.run(*untracked)
        world.node.run("ip", "address", "add", EXTERNAL_IP[4], "dev", "lo")
        wait_until(lambda: EXTERNAL_IP[4] not in world.node.run(*untracked))
