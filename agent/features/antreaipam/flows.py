"""The flows of pool Pods in bridging mode.

    wire port ─▶ remove the tag ─▶ the usual pipeline ─▶ Pod
    Pod ─▶ the usual pipeline ─▶ uplink port ═ tagging port ─▶ add the tag ─▶ wire port

Two patch ports keep tags out of the pipeline, so every feature that outputs or parses packets works
unchanged. Pools do not overlap, so all VLANs share one conntrack zone. A translated connection cannot pass
that zone twice, which is why a Service reaches its local endpoints directly, whatever their VLAN.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.ovs.ports import UPLINK_OFPORT
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, NORMAL
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import Stage
from agent.net.model import NodeConfig, PodInterface

TAGGING_OFPORT, WIRE_OFPORT = UPLINK_OFPORT + 1, UPLINK_OFPORT + 2
_TAGGED = 0x1000  # OFPVID_PRESENT
_FROM_WIRE = m.in_port(WIRE_OFPORT)


class BridgingFlows:
    """Declares the flows of each VLAN that has local Pods, and builds those of the Pods."""

    def __init__(self, programmer: FlowProgrammer, node: NodeConfig) -> None:
        self._programmer, self._node = programmer, node
        self._build = programmer.builder(Category.POD_CONNECTIVITY)
        self._ports: dict[str, tuple[int, int]] = {}  # VLAN and ofport, by port name
        flow = self._build.flow
        static = [
            flow(t.ROOT_CLASSIFIER, HIGH, m.in_port(port))
            for port in (UPLINK_OFPORT, TAGGING_OFPORT, WIRE_OFPORT)
        ]
        static.append(self._switch(HIGH + 50, r.PKT_DESTINATION.match(r.TO_UPLINK), UPLINK_OFPORT))
        programmer.set_flows("bridging", static)

    def add(self, pod: PodInterface) -> list[Flow]:
        """Add a pool Pod to its VLAN, and return its own flows."""
        ip = pod.ips[0]
        assert pod.subnet is not None
        assert isinstance(ip, IPv4Address)
        vlan = pod.subnet.vlan
        self._ports[pod.name] = vlan, pod.ofport
        self._declare_vlan(vlan)
        return [*self._ports_of(pod, ip, vlan), *self._arp(pod, ip, vlan), *self._routing(pod, ip, vlan)]

    def remove(self, name: str) -> None:
        if name in self._ports:
            self._declare_vlan(self._ports.pop(name)[0])

    def _declare_vlan(self, vlan: int) -> None:
        """Declare the flows that broadcast ARP in a VLAN. OVS does not output to the input port."""
        owner, flow = f"bridging/vlan/{vlan}", self._build.flow
        pods = [a.output(port) for its_vlan, port in sorted(self._ports.values()) if its_vlan == vlan]
        if not pods:
            self._programmer.remove_owner(owner)
            return
        from_pod = (m.arp(), r.OTHER_IPAM.match(1), r.VLAN_ID.match(vlan))
        flows = [
            flow(t.ROOT_CLASSIFIER, HIGH + 1, m.arp(), _FROM_WIRE, _tag(vlan), do=(*_untag(vlan), *pods)),
            flow(t.ARP_RESPONDER, HIGH, *from_pod, do=(*pods, *_to_wire(vlan))),
        ]
        self._programmer.set_flows(owner, flows)

    def _ports_of(self, pod: PodInterface, ip: IPv4Address, vlan: int) -> Iterator[Flow]:
        """Yield the flows by which the Pod's IP packets enter and leave the pipeline."""
        flow, port, source = self._build.flow, m.in_port(pod.ofport), (m.dl_src(pod.mac), m.nw_src(ip))
        # A Pod must not choose a VLAN by tagging its own frames.
        yield flow(t.ROOT_CLASSIFIER, HIGH, port, m.masked(f.VLAN_VID, _TAGGED, _TAGGED))
        yield flow(t.ROOT_CLASSIFIER, HIGH + 1, m.in_port(TAGGING_OFPORT), *source, do=_to_wire(vlan))
        yield flow(
            t.ROOT_CLASSIFIER, HIGH + 1, _FROM_WIRE, _tag(vlan), m.dl_dst(pod.mac), m.nw_dst(ip),
            do=(*_untag(vlan), r.PKT_SOURCE.load(r.FROM_UPLINK), r.VLAN_ID.load(vlan)),
            goto=Stage.CONNTRACK_STATE,
        )  # fmt: skip
        marks = (r.PKT_SOURCE.load(r.FROM_POD), r.FROM_LOCAL.load(1), r.VLAN_ID.load(vlan))
        yield flow(t.CLASSIFIER, LOW, m.ip(4), port, do=marks, goto=t.SPOOF_GUARD)
        for cidr in self._node.pod_cidrs:
            if cidr.version == 4:
                routed = (*marks, r.REWRITE_MAC.load(1))
                yield flow(t.CLASSIFIER, LOW + 1, port, m.nw_dst(cidr), do=routed, goto=t.SPOOF_GUARD)
        yield flow(t.SPOOF_GUARD, NORMAL, port, *source, goto=Stage.CONNTRACK_STATE)
        yield self._switch(NORMAL, m.dl_dst(pod.mac), pod.ofport)

    def _arp(self, pod: PodInterface, ip: IPv4Address, vlan: int) -> Iterator[Flow]:
        node = self._node
        yield self._build.flow(
            t.ARP_SPOOF_GUARD, NORMAL,
            m.arp(), m.in_port(pod.ofport), m.dl_src(pod.mac), m.arp_spa(ip), m.arp_sha(pod.mac),
            do=(r.OTHER_IPAM.load(1), r.VLAN_ID.load(vlan)), goto=t.ARP_RESPONDER,
        )  # fmt: skip
        # The Pod and its Node do not see each other's frames on the physical network.
        yield self._arp_reply(node.gateway_ofport, ip, pod.mac)
        for node_ip in node.transport_ips:
            if isinstance(node_ip, IPv4Address):
                yield self._arp_reply(pod.ofport, node_ip, node.gateway_mac)

    def _arp_reply(self, port: int, ip: IPv4Address, mac: str) -> Flow:
        return self._build.flow(
            t.ARP_SPOOF_GUARD, HIGH, m.arp(), m.in_port(port), m.arp_tpa(ip), m.arp_op(1),
            do=(
                a.move(f.ETH_SRC, f.ETH_DST), a.set_mac(f.ETH_SRC, mac), a.set_field(f.ARP_OP, 2),
                a.move(f.ARP_SHA, f.ARP_THA), a.set_mac(f.ARP_SHA, mac),
                a.move(f.ARP_SPA, f.ARP_TPA), a.set_address(f.ARP_SPA, ip), a.output(a.IN_PORT),
            ),
        )  # fmt: skip

    def _routing(self, pod: PodInterface, ip: IPv4Address, vlan: int) -> Iterator[Flow]:
        """Yield the Pod's routes. They rank below those to local Pods and above those to other Nodes."""
        node, source, destination = self._node, m.nw_src(ip), m.nw_dst(ip)
        to_pod = (a.set_mac(f.ETH_DST, pod.mac),)
        to_host = (a.set_mac(f.ETH_DST, node.gateway_mac), r.PKT_DESTINATION.load(r.TO_GATEWAY))

        def route(rank: int, *match: bytes, do: tuple[bytes, ...]) -> Flow:
            after = self._build.next(t.L3_DEC_TTL)
            return self._build.flow(t.L3_FORWARDING, NORMAL - rank, *match, do=do, goto=after)

        yield route(1, destination, r.REWRITE_MAC.match(1), do=to_pod)  # through a Service
        yield route(1, destination, r.PKT_SOURCE.match(r.FROM_GATEWAY), do=to_pod)
        yield route(1, destination, r.VLAN_ID.match(vlan), do=to_pod)
        for node_ip in node.transport_ips:
            if node_ip.version == 4:
                yield route(2, source, m.nw_dst(node_ip), do=to_host)
        # Reject responses to the host, and Traceflow's packets. A Pod must not leave its VLAN this way.
        for injected in (r.REJECTION.match(1), r.L7_STATE.match(r.L7_INJECTED)):
            yield route(2, source, injected, m.dl_dst(node.gateway_mac), do=to_host)
        if not vlan:  # its request to a NodePort of this Node has the gateway's MAC
            yield route(2, source, r.REWRITE_MAC.match(1), m.dl_dst(node.gateway_mac), do=to_host)
        yield route(3, source, m.dl_src(pod.mac), do=(r.PKT_DESTINATION.load(r.TO_UPLINK),))
        yield route(4, destination, do=to_pod)  # from a Pod of the Node's Pod CIDR

    def _switch(self, priority: int, match: bytes, port: int) -> Flow:
        table, do = t.L2_FORWARDING_CALC, (r.TARGET_PORT.load(port), r.OUTPUT.load(r.TO_PORT))
        return self._build.flow(table, priority, match, do=do, goto=self._build.next(table))


def _tag(vlan: int) -> bytes:
    return m.exact(f.VLAN_VID, _TAGGED | vlan if vlan else 0)


def _untag(vlan: int) -> tuple[bytes, ...]:
    return (a.pop_vlan(),) if vlan else ()


def _to_wire(vlan: int) -> tuple[bytes, ...]:
    tag = (a.push_vlan(), a.set_field(f.VLAN_VID, _TAGGED | vlan)) if vlan else ()
    return (*tag, a.output(WIRE_OFPORT))
