"""The flows to another node's pods in the traffic modes that were not recorded; facts are Antrea v2.7's."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from agent.datapath.pipeline.building import Builder
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.pod_connectivity import ConnectivityFlows, PodConnectivity
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import ARP_RESPONDER, L3_FORWARDING, Layout
from agent.net.model import NodeConfig, TrafficMode
from tests.agent.pipeline.nodes import NODE1, NODE2, WEB0, ip, network, peer

MAC = NODE1.gateway_mac
SAME, OTHER = (network("192.0.2.0/24"),), (network("192.0.2.0/31"),)  # up2 has 192.0.2.2
ROUTED = (
    f"priority=200,ip,nw_dst=10.77.2.0/24 actions=set_field:{MAC}->eth_dst,set_field:0x20/0xf0->reg0,"
    "goto_table:L3DecTTL"
)
LAYOUT = Layout.for_node(NODE1)
TUNNELLED = (
    f"priority=200,ip,nw_dst=10.77.2.0/24 actions=set_field:{MAC}->eth_src,"
    "set_field:aa:bb:cc:dd:ee:ff->eth_dst,set_field:192.0.2.2->tun_dst,set_field:0x10/0xf0->reg0,"
    "goto_table:L3DecTTL"
)


def flows(node: NodeConfig, *, static: bool = False) -> list[str]:
    layout = Layout.for_node(node)
    connectivity = ConnectivityFlows(Builder(layout, 1, Category.POD_CONNECTIVITY), node)
    wanted = connectivity.static() if static else connectivity.remote_node(peer(NODE2))
    return [flow.format(layout.names, {}) for flow in wanted]


@pytest.mark.parametrize(
    ("node", "expected"),
    [
        (replace(NODE1, traffic_mode=TrafficMode.NO_ENCAP, tunnel_ofport=0, transport_subnets=SAME), ROUTED),
        (replace(NODE1, traffic_mode=TrafficMode.NO_ENCAP, tunnel_ofport=0, transport_subnets=OTHER), ROUTED),
        (replace(NODE1, traffic_mode=TrafficMode.HYBRID, transport_subnets=SAME), ROUTED),
        (replace(NODE1, traffic_mode=TrafficMode.HYBRID, transport_subnets=OTHER), TUNNELLED),
    ],
    ids=["noEncap-near", "noEncap-far", "hybrid-near", "hybrid-far"],
)
def test_to_a_peer(node: NodeConfig, expected: str) -> None:
    found = [line.partition(f"table={L3_FORWARDING.name}, ")[2] for line in flows(node)]
    assert [line for line in found if line] == [expected]


def test_without_a_tunnel_nothing_is_taken_from_or_sent_to_it() -> None:
    without = replace(NODE1, traffic_mode=TrafficMode.NO_ENCAP, tunnel_ofport=0)
    gone = set(flows(NODE1, static=True)) - set(flows(without, static=True))
    assert sorted(line.partition("table=")[2].partition(" actions")[0] for line in gone) == [
        "Classifier, priority=200,in_port=32768",
        "L2ForwardingCalc, priority=200,dl_dst=aa:bb:cc:dd:ee:ff",
    ]


# Another CNI plugin gives pods their network: the node's address is the gateway's, and there is no pod CIDR.
CHAINED = replace(
    NODE1,
    traffic_mode=TrafficMode.POLICY_ONLY,
    tunnel_ofport=0,
    pod_cidrs=(),
    gateway_ips=(ip("192.0.2.1"),),
)


def test_packets_are_taken_from_the_tunnel_ports_that_were_named_last(tmp_path: Path) -> None:
    programmer = FlowProgrammer(tmp_path / "none", NODE1, tmp_path)
    pods, others = PodConnectivity(programmer, NODE1), set(programmer._desired.keys())
    made = ConnectivityFlows(programmer.builder(Category.POD_CONNECTIVITY), NODE1)
    for ports in ({3, 4}, {4, 5}, set(), {3}):
        pods.install_tunnels(ports)
        assert set(programmer._desired.keys()) - others == {made.from_tunnel(port).key for port in ports}


def test_behind_another_plugin_everything_is_routed() -> None:
    """Pods of this node by their addresses, all others by the host."""
    connectivity = ConnectivityFlows(Builder(LAYOUT, 1, Category.POD_CONNECTIVITY), CHAINED)
    wanted = [*connectivity.static(), *connectivity.pod(WEB0)]
    found = [flow.format(LAYOUT.names, {}).partition(f"table={L3_FORWARDING.name}, ")[2] for flow in wanted]
    to_host = f"set_field:{MAC}->eth_dst,set_field:0x20/0xf0->reg0,goto_table:L3DecTTL"
    assert {line for line in found if line} == {
        f"priority=210,ip,nw_dst=192.0.2.1 actions={to_host}",
        f"priority=210,ct_state=+rpl+trk,ct_mark=0x2/0xf,ip actions={to_host}",
        f"priority=190,ip actions={to_host}",
        f"priority=200,ip,reg0=0x200/0x200,nw_dst=10.77.1.3 actions=set_field:{MAC}->eth_src,"
        f"set_field:{WEB0.mac}->eth_dst,goto_table:L3DecTTL",
        f"priority=200,ip,nw_dst=10.77.1.3 actions=set_field:{WEB0.mac}->eth_dst,goto_table:L3DecTTL",
        "priority=0 actions=set_field:0x20/0xf0->reg0,goto_table:L2ForwardingCalc",
    }


def test_behind_another_plugin_whatever_is_asked_for_by_arp_is_there() -> None:
    found = [
        line for line in flows(CHAINED, static=True) if f"table={ARP_RESPONDER.name}, priority=200" in line
    ]
    assert [line.partition("priority=")[2] for line in found] == [
        "200,arp,arp_op=1 actions=move:NXM_OF_ETH_SRC[]->NXM_OF_ETH_DST[],"
        "set_field:aa:bb:cc:dd:ee:ff->eth_src,set_field:2->arp_op,move:NXM_NX_ARP_SHA[]->NXM_NX_ARP_THA[],"
        "set_field:aa:bb:cc:dd:ee:ff->arp_sha,move:NXM_OF_ARP_TPA[]->NXM_NX_REG2[],"
        "move:NXM_OF_ARP_SPA[]->NXM_OF_ARP_TPA[],move:NXM_NX_REG2[]->NXM_OF_ARP_SPA[],IN_PORT",
    ]
