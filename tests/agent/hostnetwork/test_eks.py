"""A Pod on a Node's second interface, with the routing and iptables rules of the Amazon VPC CNI plugin."""

from __future__ import annotations

import socket

import pytest

from agent.features.hostnetwork import eks
from agent.host.nft import Table
from tests.agent.hostnetwork.network import NODE, PEER, POD, Network, connects, shell
from tests.support.patience import stretched
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

INTERNET, IN_VPC, CLUSTER_IP = "203.0.113.1", "10.77.9.9", "172.20.0.10"
# Like a VPC, it accepts a source address only from the interface that owns it.
VPC = f"""
ip link set eth1 up; ip addr add 198.51.100.2/24 dev eth1; ip route add {POD[0]} via 198.51.100.1
ip addr add {INTERNET} dev lo; ip addr add {IN_VPC} dev lo
sysctl -qw net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.eth0.rp_filter=1 net.ipv4.conf.eth1.rp_filter=1
"""
PLUGIN = f"""
ip link set eth1 up; ip addr add 198.51.100.1/24 dev eth1
sysctl -qw net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.eth0.rp_filter=2
ip route add default via {PEER[0]}; ip route add default via 198.51.100.2 table 2
ip rule add priority 512 to {POD[0]} table main
ip rule add priority 1024 fwmark 0x80/0x80 table main
ip rule add priority 1536 from {POD[0]} table 2
$mangle -A PREROUTING -i eth0 -m addrtype --dst-type LOCAL --limit-iface-in -j CONNMARK --set-mark 0x80/0x80
$mangle -A PREROUTING -i eni+ -j CONNMARK --restore-mark --mask 0x80
$nat -A PREROUTING -p tcp --dport 30080 -j DNAT --to {POD[0]}
$nat -A PREROUTING -d {CLUSTER_IP} -j DNAT --to {IN_VPC}
$nat -A PREROUTING -j CONNMARK --restore-mark --mask 0x80
$nat -N AWS-SNAT-CHAIN-0
$nat -A POSTROUTING -m comment --comment 'AWS SNAT CHAIN' -j AWS-SNAT-CHAIN-0
"""
SNAT = f"! -o vlan+ -m addrtype ! --dst-type LOCAL -j SNAT --to-source {NODE[0]} --random-fully"
ONE_CHAIN = f"$nat -A AWS-SNAT-CHAIN-0 -d 10.77.0.0/16 -j RETURN; $nat -A AWS-SNAT-CHAIN-0 {SNAT}"
CHAIN_PER_CIDR = f"""$nat -N AWS-SNAT-CHAIN-1; $nat -A AWS-SNAT-CHAIN-1 {SNAT}
$nat -A AWS-SNAT-CHAIN-0 ! -d 10.77.0.0/16 -j AWS-SNAT-CHAIN-1"""


def install_marks(net: Network) -> None:
    with inside(net.node.path):
        net.node.run("nft", Table(eks.TABLE).text(eks.chains("antrea-gw0", eks.snat_exemptions())))


def source_seen(client: str, server: str, address: str, port: int, timeout: float = 3) -> str:
    with inside(server), socket.create_server(("", port)) as listener, inside(client):
        listener.settimeout(stretched(timeout))
        with socket.create_connection((address, port), stretched(timeout)), listener.accept()[0] as accepted:
            return str(accepted.getpeername()[0])


@pytest.mark.parametrize(
    ("backend", "snat"), [("nft", ONE_CHAIN), ("legacy", CHAIN_PER_CIDR)], ids=["current", "older"]
)
def test_translated_connections_use_the_primary_interface(net: Network, backend: str, snat: str) -> None:
    pod, outside, program = net.pod.path, net.outside.path, f"iptables-{backend} -w"
    shell(net.node, f"ip link add eth1 type veth peer name eth1 netns {net.outside.name}")
    shell(net.outside, VPC)
    shell(net.node, f"nat='{program} -t nat' mangle='{program} -t mangle'\n{PLUGIN}{snat}")
    assert source_seen(pod, outside, IN_VPC, 80) == POD[0]
    assert not connects(pod, outside, INTERNET, expected=False)
    with pytest.raises(TimeoutError):
        source_seen(outside, pod, NODE[0], 30080, timeout=0.1)

    install_marks(net)
    assert source_seen(pod, outside, INTERNET, 80) == NODE[0]
    assert source_seen(outside, pod, NODE[0], 30080) == PEER[0]
    assert source_seen(pod, outside, IN_VPC, 80) == source_seen(pod, outside, CLUSTER_IP, 80) == POD[0]
    assert connects(outside, pod, POD[0], source=INTERNET)

    shell(net.node, f"{program} -t nat -F POSTROUTING")  # AWS_VPC_K8S_CNI_EXTERNALSNAT=true
    install_marks(net)
    assert source_seen(pod, outside, INTERNET, 80) == POD[0]
