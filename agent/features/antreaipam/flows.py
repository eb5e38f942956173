"""The flows of pool Pods in bridging mode.

    wire port ─▶ remove the tag ─▶ the usual pipeline ─▶ Pod
    Pod ─▶ the usual pipeline ─▶ uplink port ═ tagging port ─▶ add the tag ─▶ wire port

Two patch ports keep tags out of the pipeline, so every feature that outputs or parses packets works
unchanged. Pools do not overlap, so all VLANs share one conntrack zone. A translated connection cannot pass
that zone twice, which is why a Service reaches its local endpoints directly, whatever their VLAN.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import IPv4Address, ip_network

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.ovs.ports import UPLINK_OFPORT
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, NO_DROP, NORMAL
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import Stage
from agent.net.model import IPAddress, NodeConfig, PodInterface, PoolSubnet
from agent.net.wellknown import POOL_MAC_PREFIX, UNTRACKED_MAC
from apis.antrea.drops import DropReason

TAGGING_OFPORT, WIRE_OFPORT = UPLINK_OFPORT + 1, UPLINK_OFPORT + 2
_TAGGED = 0x1000  # OFPVID_PRESENT
_FROM_WIRE = m.in_port(WIRE_OFPORT)
_FROM_POOL_POD = m.masked(f.ETH_SRC, int.from_bytes(POOL_MAC_PREFIX) << 32, 0xFFFF << 32)


class BridgingFlows:
    """Declares the flows of each VLAN that has local Pods, and builds those of the Pods."""

    def __init__(self, programmer: FlowProgrammer, node: NodeConfig) -> None:
        self._programmer, self._node = programmer, node
        self._build = programmer.builder(Category.POD_CONNECTIVITY)
        self._ports: dict[str, tuple[int, PoolSubnet]] = {}  # ofport and subnet, by port name
        self._assigned: list[IPv4Address] = []
        self._announced: list[IPv4Address] = []
        self._to_host = (a.set_mac(f.ETH_DST, node.gateway_mac), r.PKT_DESTINATION.load(r.TO_GATEWAY))
        # The host routes these requests, but the replies go straight to the Pod.
        self._through_host = (*self._to_host, a.set_mac(f.ETH_SRC, UNTRACKED_MAC))
        # Most of these frames are copies of ARP broadcasts, and of traffic for other Nodes.
        static = [
            self._build.flow(t.ROOT_CLASSIFIER, HIGH, m.in_port(port), do=(NO_DROP,))
            for port in (UPLINK_OFPORT, TAGGING_OFPORT, WIRE_OFPORT)
        ]
        static.append(self._switch(HIGH + 50, r.PKT_DESTINATION.match(r.TO_UPLINK), UPLINK_OFPORT))
        programmer.set_flows("bridging", static)
        self.set_host_addresses(node.transport_ips, ())

    def set_host_addresses(self, assigned: Collection[IPAddress], announced: Collection[IPAddress]) -> None:
        """Connect pool Pods to the host's addresses, and to the Service IPs that it announces.

        A Pod and its Node do not see each other's frames on the physical network.
        """
        self._assigned = [ip for ip in assigned if isinstance(ip, IPv4Address)]
        self._announced = [ip for ip in announced if isinstance(ip, IPv4Address)]
        flows = [
            self._route(2, _FROM_POOL_POD, m.nw_dst(ip), do=self._to_host)
            for ip in {*self._assigned, *self._announced}
        ]
        # The Pod may still use the MAC of the Node that announced the IP before.
        balanced = (_FROM_POOL_POD, r.VLAN_ID.match(0), m.ip(4), m.ct_state("-rpl-inv+trk"))
        for ip in self._announced:
            flows.append(self._route(3, *balanced, m.exact(f.CT_NW_DST, int(ip)), do=self._through_host))
        self._programmer.set_flows("bridging/host", flows)
        for vlan in {subnet.vlan for _, subnet in self._ports.values()}:
            self._declare_vlan(vlan)

    def add(self, pod: PodInterface) -> list[Flow]:
        """Add a pool Pod to its VLAN, and return its own flows."""
        ip = pod.ips[0]
        assert pod.subnet is not None
        assert isinstance(ip, IPv4Address)
        vlan = pod.subnet.vlan
        self._ports[pod.name] = pod.ofport, pod.subnet
        self._declare_vlan(vlan)
        return [*self._ports_of(pod, ip, vlan), *self._arp(pod, ip, vlan), *self._routing(pod, ip, vlan)]

    def remove(self, name: str) -> None:
        if name in self._ports:
            self._declare_vlan(self._ports.pop(name)[1].vlan)

    def _declare_vlan(self, vlan: int) -> None:
        """Declare the flows that answer or broadcast ARP in a VLAN. OVS does not output to the input port."""
        owner, flow = f"bridging/vlan/{vlan}", self._build.flow
        subnets = {port: subnet for port, subnet in self._ports.values() if subnet.vlan == vlan}
        pods = [a.output(port) for port in sorted(subnets)]
        if not pods:
            self._programmer.remove_owner(owner)
            return
        from_pod = (m.arp(), r.OTHER_IPAM.match(1), r.VLAN_ID.match(vlan))
        flows = [
            flow(t.ROOT_CLASSIFIER, HIGH + 1, m.arp(), _FROM_WIRE, _tag(vlan), do=(*_untag(vlan), *pods)),
            flow(t.ARP_RESPONDER, HIGH, *from_pod, do=(*pods, *_to_wire(vlan))),
        ]
        networks = {ip_network((each.gateway, each.prefix_length), False) for each in set(subnets.values())}
        routers = {each.gateway for each in subnets.values()}
        for ip in {*self._assigned, *(() if vlan else self._announced)}:
            if ip not in routers and any(ip in network for network in networks):
                request, reply = (m.arp_tpa(ip), m.arp_op(1)), _arp_reply(ip, self._node.gateway_mac)
                flows.append(flow(t.ARP_RESPONDER, HIGH + 1, *from_pod, *request, do=reply))
        self._programmer.set_flows(owner, flows)

    def _ports_of(self, pod: PodInterface, ip: IPv4Address, vlan: int) -> Iterator[Flow]:
        """Yield the flows by which the Pod's IP packets enter and leave the pipeline."""
        flow, port, source = self._build.flow, m.in_port(pod.ofport), (m.dl_src(pod.mac), m.nw_src(ip))
        # A Pod must not choose a VLAN by tagging its own frames.
        yield self._build.drop(
            DropReason.SPOOFED_SOURCE, t.ROOT_CLASSIFIER, HIGH, port, m.masked(f.VLAN_VID, _TAGGED, _TAGGED)
        )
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
        request = (m.arp(), m.in_port(node.gateway_ofport), m.arp_tpa(ip), m.arp_op(1))
        yield self._build.flow(t.ARP_SPOOF_GUARD, HIGH, *request, do=_arp_reply(ip, pod.mac))

    def _routing(self, pod: PodInterface, ip: IPv4Address, vlan: int) -> Iterator[Flow]:
        route, source, destination = self._route, m.nw_src(ip), m.nw_dst(ip)
        to_pod, for_gateway = (a.set_mac(f.ETH_DST, pod.mac),), m.dl_dst(self._node.gateway_mac)
        yield route(1, destination, r.REWRITE_MAC.match(1), do=to_pod)  # through a Service
        yield route(1, destination, r.PKT_SOURCE.match(r.FROM_GATEWAY), do=to_pod)
        yield route(1, destination, r.VLAN_ID.match(vlan), do=to_pod)
        # Reject responses to the host, and Traceflow's packets. A Pod must not leave its VLAN this way.
        for injected in (r.REJECTION.match(1), r.L7_STATE.match(r.L7_INJECTED)):
            yield route(2, source, injected, for_gateway, do=self._to_host)
        if not vlan:  # its request to a NodePort of this Node has the gateway's MAC
            yield route(3, source, r.REWRITE_MAC.match(1), for_gateway, do=self._through_host)
        yield route(4, source, m.dl_src(pod.mac), do=(r.PKT_DESTINATION.load(r.TO_UPLINK),))
        yield route(5, destination, do=to_pod)  # from a Pod of the Node's Pod CIDR
        # A packet from a local Pod in another VLAN meets this Pod's ingress rules only when the router sends
        # it back. Confirming its connection before that would let replies pass although the rules deny it.
        to_router = (destination, r.PKT_DESTINATION.match(r.TO_UPLINK))
        yield self._build.flow(t.CONNTRACK_COMMIT, HIGH + 1, *to_router, goto=t.OUTPUT)

    def _route(self, rank: int, *match: bytes, do: tuple[bytes, ...]) -> Flow:
        """Return a route that ranks below those to local Pods and above those to other Nodes."""
        after = self._build.next(t.L3_DEC_TTL)
        return self._build.flow(t.L3_FORWARDING, NORMAL - rank, *match, do=do, goto=after)

    def _switch(self, priority: int, match: bytes, port: int) -> Flow:
        table, do = t.L2_FORWARDING_CALC, (r.TARGET_PORT.load(port), r.OUTPUT.load(r.TO_PORT))
        return self._build.flow(table, priority, match, do=do, goto=self._build.next(table))


def _arp_reply(ip: IPv4Address, mac: str) -> tuple[bytes, ...]:
    return (
        a.move(f.ETH_SRC, f.ETH_DST), a.set_mac(f.ETH_SRC, mac), a.set_field(f.ARP_OP, 2),
        a.move(f.ARP_SHA, f.ARP_THA), a.set_mac(f.ARP_SHA, mac),
        a.move(f.ARP_SPA, f.ARP_TPA), a.set_address(f.ARP_SPA, ip), a.output(a.IN_PORT),
    )  # fmt: skip


def _tag(vlan: int) -> bytes:
    return m.exact(f.VLAN_VID, _TAGGED | vlan if vlan else 0)


def _untag(vlan: int) -> tuple[bytes, ...]:
    return (a.pop_vlan(),) if vlan else ()


def _to_wire(vlan: int) -> tuple[bytes, ...]:
    tag = (a.push_vlan(), a.set_field(f.VLAN_VID, _TAGGED | vlan)) if vlan else ()
    return (*tag, a.output(WIRE_OFPORT))
