"""Flows for forwarding between Pods, the gateway port and other Nodes (Antrea v2.7, feature PodConnectivity).

Static flows belong to the Node, the others to a Pod or a remote Node. A Pod is identified by port, MAC and
IP; spoofed packets are dropped. Packets between local Pods are not rewritten. Tunneled packets carry
placeholder MACs, so they get the RewriteMAC mark.

In networkPolicyOnly mode, a Pod's IP does not identify its Node, and Pods may send to any MAC. All packets
are therefore routed: to local Pods by IP, otherwise to the host. Every ARP request gets the virtual MAC.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import ipv6_multicast
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, NORMAL, Builder
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.fragments import fragment_flows
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.sctp import sctp_flows
from agent.datapath.pipeline.tables import Stage
from agent.datapath.pipeline.tunnel_guard import LINK_LOCAL, tunnel_guard_flows
from agent.datapath.pipeline.unconfirmed import unconfirmed_flows
from agent.net.model import IPAddress, IPNetwork, NodeConfig, PodInterface, RemoteNode
from agent.net.traffic import Path, ipsec_end, path_to, tunnels_egress_replies
from agent.net.wellknown import EGRESS_REPLY_MAC, HOST_LOCAL_TTL, MASQUERADED_TTL
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)

ND_SOLICITATION, ND_ADVERTISEMENT = 135, 136
_ROUTER_MESSAGES = (134, 137)  # the ICMPv6 types Router Advertisement and Redirect
MULTICAST6 = ipv6_multicast.MULTICAST6

_ANSWER_ARP = (  # all of a reply but the two protocol addresses
    a.move(f.ETH_SRC, f.ETH_DST),
    a.set_mac(f.ETH_SRC, r.VIRTUAL_MAC),
    a.set_field(f.ARP_OP, 2),
    a.move(f.ARP_SHA, f.ARP_THA),
    a.set_mac(f.ARP_SHA, r.VIRTUAL_MAC),
)


class BridgedPods(Protocol):
    """Provides the flows of pool Pods in bridging mode."""

    def add(self, pod: PodInterface) -> list[Flow]: ...

    def remove(self, name: str) -> None: ...


class PodConnectivity:
    """Declares the flows of the node, of its pods and of its peers; ``programmer.commit()`` installs them."""

    def __init__(self, programmer: FlowProgrammer, node: NodeConfig) -> None:
        self._programmer = programmer
        self._flows = ConnectivityFlows(programmer.builder(Category.POD_CONNECTIVITY), node)
        self._tunnels: set[int] = set()
        self._ipv6_pods: dict[str, PodInterface] = {}
        self.bridged: BridgedPods | None = None

    def install_static(self) -> None:
        """Declare the Node-wide flows."""
        self._programmer.set_flows("node", list(self._flows.static()))
        self._install_ipv6_receivers()

    def install_tunnels(self, ofports: Iterable[int]) -> None:
        """Set the additional tunnel ports that receive traffic. IPsec has one per peer Node."""
        before, self._tunnels = self._tunnels, set(ofports)
        for port in before - self._tunnels:
            self._programmer.remove_owner(f"tunnel/{port}")
        for port in self._tunnels - before:
            self._programmer.set_flows(f"tunnel/{port}", [self._flows.from_tunnel(port)])

    def install_pod(self, pod: PodInterface) -> None:
        """Declare or update a Pod interface's flows."""
        flows = self.bridged.add(pod) if self.bridged and pod.subnet else list(self._flows.pod(pod))
        self._programmer.set_flows(f"pod/{pod.name}", flows)
        self._ipv6_pods.pop(pod.name, None)
        if any(address.version == 6 for address in pod.ips):
            self._ipv6_pods[pod.name] = pod
        self._install_ipv6_receivers()

    def uninstall_pod(self, name: str) -> None:
        """Remove the flows of the Pod interface with this name."""
        self._programmer.remove_owner(f"pod/{name}")
        if self.bridged:
            self.bridged.remove(name)
        if self._ipv6_pods.pop(name, None):
            self._install_ipv6_receivers()

    def _install_ipv6_receivers(self) -> None:
        if t.IPV6 not in self._programmer.layout:
            return
        pods = sorted(self._ipv6_pods.values(), key=lambda pod: (pod.namespace, pod.pod, pod.name))
        limit = ipv6_multicast.MAX_RECEIVERS
        if len(pods) > limit:
            logger.warning(
                "Only %d of this Node's %d Pods receive the IPv6 multicast of other Pods, "
                "because Open vSwitch limits the copies of a packet: run fewer Pods here if they need it",
                limit, len(pods),
            )  # fmt: skip
        self._programmer.set_flows("ipv6-multicast", [self._flows.to_ipv6_receivers(pods[:limit])])

    def install_node(self, node: RemoteNode) -> None:
        """Declare the flows to another Node's Pods, according to the traffic mode."""
        priority = LOW + 1 if self.bridged else NORMAL  # pool Pods use the uplink instead
        self._programmer.set_flows(f"node/{node.name}", list(self._flows.remote_node(node, priority)))

    def uninstall_node(self, name: str) -> None:
        self._programmer.remove_owner(f"node/{name}")


class ConnectivityFlows:
    """Builds the Pod connectivity flows, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._node = node
        self._families = families(build.layout)

    # --- the node ---

    def static(self) -> Iterator[Flow]:
        yield from self._connection_tracking()
        if not self._node.external:
            yield from self._gateway()
            yield from self._tunnel()
            yield from self._neighbour_discovery()
            yield from self._routing()
            yield from self._host_to_pods()
        yield self._build.flow(t.OUTPUT, NORMAL, r.OUTPUT.match(r.TO_PORT), do=(self._build.deliver(),))
        if self._node.userspace_datapath:
            yield from sctp_flows(self._build)
            yield from fragment_flows(self._build, self._node.meters)

    def _after_spoof_guard(self, version: int) -> t.Table:
        """Return the table after SpoofGuard. Only IPv6 passes through the neighbor discovery table."""
        if version == 6:
            return t.IPV6
        return self._build.layout.first(Stage.CONNTRACK_STATE)

    def _gateway(self) -> Iterator[Flow]:
        """Yield the gateway port's flows. Only its ARP packets are checked for spoofing."""
        flow, port, mac = self._build.flow, self._node.gateway_ofport, self._node.gateway_mac
        for address in self._node.gateway_ips:
            if isinstance(address, ipaddress.IPv4Address):
                yield flow(
                    t.ARP_SPOOF_GUARD, NORMAL,
                    m.arp(), m.in_port(port), m.arp_spa(address), m.arp_sha(mac), goto=t.ARP_RESPONDER,
                )  # fmt: skip
            yield flow(
                t.CLASSIFIER, HIGH, m.in_port(port), m.nw_src(address),
                do=(r.PKT_SOURCE.load(r.FROM_GATEWAY), r.FROM_LOCAL.load(1)), goto=t.SPOOF_GUARD,
            )  # fmt: skip
        yield flow(
            t.CLASSIFIER, NORMAL, m.in_port(port),
            do=(r.PKT_SOURCE.load(r.FROM_GATEWAY), r.FROM_EXTERNAL.load(1)), goto=t.SPOOF_GUARD,
        )  # fmt: skip
        if 4 in self._families:
            yield flow(t.ARP_RESPONDER, LOW, m.arp(), do=(a.output(a.NORMAL),))
            if self._node.traffic_mode.chained:
                yield self._any_arp_reply()
        for version in self._families:
            yield flow(
                t.SPOOF_GUARD, NORMAL, m.ip(version), m.in_port(port), goto=self._after_spoof_guard(version)
            )
        yield flow(t.L2_FORWARDING_CALC, NORMAL, m.dl_dst(mac), do=self._to_port(port), goto=self._after_l2())

    def from_tunnel(self, port: int) -> Flow:
        """Return a tunnel port's classifier flow. It skips SpoofGuard, which the source Node has applied."""
        return self._build.flow(
            t.CLASSIFIER, NORMAL, m.in_port(port),
            do=(r.PKT_SOURCE.load(r.FROM_TUNNEL), r.REWRITE_MAC.load(1)), goto=Stage.CONNTRACK_STATE,
        )  # fmt: skip

    def _tunnel(self) -> Iterator[Flow]:
        flow, port = self._build.flow, self._node.tunnel_ofport
        if not port:
            return
        yield self.from_tunnel(port)
        yield from tunnel_guard_flows(self._build, self._node)
        yield flow(
            t.L2_FORWARDING_CALC,
            NORMAL,
            m.dl_dst(r.VIRTUAL_MAC),
            do=self._to_port(port),
            goto=self._after_l2(),
        )

    def _neighbour_discovery(self) -> Iterator[Flow]:
        """Yield the flows that switch IPv6 neighbor discovery with the NORMAL action.

        Pods may use link-local addresses for no other unicast, because rules know a Pod by its own addresses.
        They may not act as routers, or advertise the addresses of others, apart from link-local ones.
        """
        if 6 not in self._families:
            return
        flow, drop, from_pod = self._build.flow, self._build.drop, r.PKT_SOURCE.match(r.FROM_POD)
        yield self._advertisement(LINK_LOCAL, from_pod)
        yield drop(DropReason.SPOOFED_SOURCE, t.IPV6, HIGH, from_pod, m.icmp(ND_ADVERTISEMENT, version=6))
        for kind in _ROUTER_MESSAGES:
            yield drop(DropReason.UNKNOWN_SENDER, t.IPV6, HIGH, from_pod, m.icmp(kind, version=6))
        for kind in (ND_SOLICITATION, ND_ADVERTISEMENT):
            yield flow(t.IPV6, NORMAL, m.icmp(kind, 0, version=6), do=(a.output(a.NORMAL),))
        yield from ipv6_multicast.static_flows(self._build)
        yield drop(DropReason.SPOOFED_SOURCE, t.IPV6, LOW + 1, from_pod, m.nw_src(LINK_LOCAL))
        yield drop(DropReason.UNKNOWN_SENDER, t.IPV6, LOW, from_pod, m.nw_dst(LINK_LOCAL))

    def _advertisement(self, targets: IPNetwork, sender: bytes) -> Flow:
        """Return the flow that lets a sender answer for these addresses in neighbor discovery."""
        target = m.masked(f.ND_TARGET, int(targets.network_address), int(targets.netmask))
        match = (sender, m.icmp(ND_ADVERTISEMENT, 0, version=6), target)
        return self._build.flow(t.IPV6, HIGH + 1, *match, do=(a.output(a.NORMAL),))

    def _connection_tracking(self) -> Iterator[Flow]:
        flow, layout = self._build.flow, self._build.layout
        yield flow(t.CONNTRACK_STATE, 0, goto=Stage.PRE_ROUTING)
        for version in self._families:
            ip, zone = m.ip(version), r.ZONE[version]
            state = a.ct(zone, table=layout.number(t.CONNTRACK_STATE), nat=a.nat())
            yield flow(t.CONNTRACK_ZONE, NORMAL, ip, do=(state,))
            yield self._build.drop(
                DropReason.INVALID_STATE, t.CONNTRACK_STATE, NORMAL, ip, m.ct_state("+inv+trk")
            )
            yield flow(
                t.CONNTRACK_STATE, LOW, ip, m.ct_state("-new+trk"), r.SERVICE_MARK.match(0),
                goto=Stage.EGRESS_SECURITY,
            )  # fmt: skip
            remember_source = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last))
            commit = self._build.commit(version, t.OUTPUT, remember_source)
            yield flow(
                t.CONNTRACK_COMMIT, NORMAL, ip, m.ct_state("+new+trk"), r.SNAT_MARK.match(0), do=(commit,)
            )
            if not self._node.external:  # packets there have no PKT_SOURCE
                yield from unconfirmed_flows(self._build, version, commit)

    def _routing(self) -> Iterator[Flow]:
        flow, node = self._build.flow, self._node
        to_gateway = self._to_gateway()
        for address in node.gateway_ips:
            yield flow(t.L3_FORWARDING, HIGH, m.nw_dst(address), do=to_gateway, goto=t.L3_DEC_TTL)
        for version in self._families:
            reply = (m.ip(version), m.ct_state("+rpl+trk"), r.CONN_SOURCE.match(r.FROM_GATEWAY))
            yield flow(t.L3_FORWARDING, HIGH, *reply, do=to_gateway, goto=t.L3_DEC_TTL)
            ttl = self._build.next(t.L3_DEC_TTL)
            yield flow(t.L3_DEC_TTL, HIGH, m.ip(version), r.PKT_SOURCE.match(r.FROM_GATEWAY), goto=ttl)
            yield flow(t.L3_DEC_TTL, NORMAL, m.ip(version), do=(a.dec_ttl(),), goto=ttl)
            last_hop = (m.ip(version), m.exact(f.IP_TTL, 1))
            yield self._build.drop(DropReason.TTL_EXPIRED, t.L3_DEC_TTL, NORMAL + 1, *last_hop)
            if node.traffic_mode.chained:
                yield flow(t.L3_FORWARDING, LOW, m.ip(version), do=to_gateway, goto=t.L3_DEC_TTL)
        for cidr in node.pod_cidrs:
            yield flow(
                t.L3_FORWARDING, NORMAL, r.REWRITE_MAC.match(0), m.nw_dst(cidr), goto=t.L2_FORWARDING_CALC
            )
        yield flow(t.L3_FORWARDING, 0, do=(r.PKT_DESTINATION.load(r.TO_GATEWAY),), goto=t.L2_FORWARDING_CALC)

    def _host_to_pods(self) -> Iterator[Flow]:
        """Yield the flows that exempt Node-to-local-Pod traffic, such as kubelet's probes, from policies.

        On the kernel datapath, the host marks its own packets. Marks do not cross the userspace datapath's
        tap, so there the flows match the gateway's IP and port. With proxyAll, the bridge also SNATs external
        traffic to that IP; such traffic is not exempt. Nor are packets that the host masquerades to it, which
        agent.host.hostrules labels with a TTL. Another TTL labels the host's own packets with other sources,
        such as the one that Istio's ambient mode gives to kubelet's probes.
        """
        flow, table = self._build.flow, t.INGRESS_SECURITY_CLASSIFIER
        if not self._node.userspace_datapath:
            for version in self._families:
                yield flow(
                    table, HIGH, m.ip(version), r.HOST_LOCAL_MARK.match(1), m.ct_state("-rpl+trk"),
                    goto=Stage.CONNTRACK,
                )  # fmt: skip
            return
        from_gateway = r.PKT_SOURCE.match(r.FROM_GATEWAY)
        own = (r.SNAT_MARK.match(0),) if self._node.proxy_all else ()
        for address in self._node.gateway_ips:
            source = m.nw_src(address)
            sctp = m.protocol(f.PROTO_SCTP, address.version)
            for label in (source, m.exact(f.IP_TTL, HOST_LOCAL_TTL)):
                local = (m.ip(address.version), label, from_gateway)
                yield flow(table, HIGH, *local, m.ct_state("-rpl+trk"), *own, goto=Stage.CONNTRACK)
                yield flow(table, HIGH, sctp, *local, goto=Stage.CONNTRACK)
            masqueraded = (source, from_gateway, m.exact(f.IP_TTL, MASQUERADED_TTL), *own)
            to_pod = r.PKT_DESTINATION.match(0)
            yield flow(table, HIGH + 1, *masqueraded, to_pod, goto=self._build.next(table))

    # --- pods and peers ---

    def pod(self, pod: PodInterface) -> Iterator[Flow]:
        """Yield a local Pod's flows, skipping IP families that the Node does not use."""
        flow, port = self._build.flow, m.in_port(pod.ofport)
        yield flow(
            t.CLASSIFIER,
            LOW,
            port,
            do=(r.PKT_SOURCE.load(r.FROM_POD), r.FROM_LOCAL.load(1)),
            goto=t.SPOOF_GUARD,
        )
        yield flow(
            t.L2_FORWARDING_CALC,
            NORMAL,
            m.dl_dst(pod.mac),
            do=self._to_port(pod.ofport),
            goto=self._after_l2(),
        )
        if 6 in self._families:
            yield flow(t.SPOOF_GUARD, NORMAL, port, m.dl_src(pod.mac), m.nw_src(LINK_LOCAL), goto=t.IPV6)
        for address in pod.ips:
            if address.version not in self._families:
                continue
            if isinstance(address, ipaddress.IPv4Address):
                yield flow(
                    t.ARP_SPOOF_GUARD, NORMAL, m.arp(), port, m.arp_spa(address), m.arp_sha(pod.mac),
                    goto=t.ARP_RESPONDER,
                )  # fmt: skip
            else:
                yield self._advertisement(ipaddress.ip_network(address), port)
                if address == next(each for each in pod.ips if each.version == 6):
                    yield from ipv6_multicast.sender_flows(self._build, pod.ofport, address)
            yield flow(
                t.SPOOF_GUARD, NORMAL, port, m.dl_src(pod.mac), m.nw_src(address),
                goto=self._after_spoof_guard(address.version),
            )  # fmt: skip
            rewrite = (a.set_mac(f.ETH_SRC, self._node.gateway_mac), a.set_mac(f.ETH_DST, pod.mac))
            yield flow(
                t.L3_FORWARDING,
                NORMAL,
                r.REWRITE_MAC.match(1),
                m.nw_dst(address),
                do=rewrite,
                goto=t.L3_DEC_TTL,
            )
            if self._node.traffic_mode.chained:
                yield flow(t.L3_FORWARDING, NORMAL, m.nw_dst(address), do=rewrite[1:], goto=t.L3_DEC_TTL)

    def to_ipv6_receivers(self, pods: Sequence[PodInterface]) -> Flow:
        """Return the flow that copies a Pod's IPv6 multicast to the Node and to these Pods."""
        return ipv6_multicast.copying_flow(self._build, self._node.gateway_ofport, pods)

    def remote_node(self, node: RemoteNode, priority: int = NORMAL) -> Iterator[Flow]:
        """Yield the flows to a peer's Pod CIDRs: through the tunnel, or to the gateway for host routing."""
        for cidr in node.pod_cidrs:
            if cidr.version not in self._families:
                continue
            if isinstance(cidr, ipaddress.IPv4Network):
                yield self.arp_reply(cidr[1])
            if path_to(self._node, node, cidr) is not Path.TUNNEL:
                yield self._build.flow(
                    t.L3_FORWARDING, priority, m.nw_dst(cidr), do=self._to_gateway(), goto=t.L3_DEC_TTL
                )
                if tunnels_egress_replies(self._node) and (end := _transport(self._node, node, cidr)):
                    reply = (r.PKT_SOURCE.match(r.FROM_GATEWAY), m.dl_dst(EGRESS_REPLY_MAC), m.nw_dst(cidr))
                    yield self._through_tunnel(end, *reply, priority=NORMAL + 1)
            elif (transport := _transport(self._node, node, cidr)) is not None and self._node.tunnel_ofport:
                yield self._through_tunnel(transport, m.nw_dst(cidr))
                if self._node.dsr and isinstance(cidr, ipaddress.IPv4Network):
                    # With DSR the destination stays the Service IP, so match the endpoint IP register.
                    endpoint = m.reg(r.ENDPOINT_IP[4].field.number, int(cidr[0]), int(cidr.netmask))
                    yield self._through_tunnel(transport, m.ip(4), endpoint, r.DIRECT_RETURN.match(1))

    def _through_tunnel(self, transport: IPAddress, *match: bytes, priority: int = NORMAL) -> Flow:
        tunnel = f.TUN_DST if transport.version == 4 else f.TUN_IPV6_DST
        return self._build.flow(
            t.L3_FORWARDING, priority, *match,
            do=(
                a.set_mac(f.ETH_SRC, self._node.gateway_mac),
                a.set_mac(f.ETH_DST, r.VIRTUAL_MAC),
                a.set_address(tunnel, transport),
                r.PKT_DESTINATION.load(r.TO_TUNNEL),
            ),
            goto=t.L3_DEC_TTL,
        )  # fmt: skip

    def arp_reply(self, gateway: ipaddress.IPv4Address) -> Flow:
        """Return the ARP responder flow for a peer's gateway IP, the host's next hop to that peer's Pods."""
        return self._build.flow(
            t.ARP_RESPONDER, NORMAL, m.arp(), m.arp_tpa(gateway), m.arp_op(1),
            do=(
                *_ANSWER_ARP,
                a.move(f.ARP_SPA, f.ARP_TPA),
                a.set_address(f.ARP_SPA, gateway),
                a.output(a.IN_PORT),
            ),
        )  # fmt: skip

    def _any_arp_reply(self) -> Flow:
        """Return the flow that replies to every ARP request. It swaps the two IPs through a register."""
        return self._build.flow(
            t.ARP_RESPONDER, NORMAL, m.arp(), m.arp_op(1),
            do=(
                *_ANSWER_ARP,
                a.move(f.ARP_TPA, r.SWAP.field),
                a.move(f.ARP_SPA, f.ARP_TPA),
                a.move(r.SWAP.field, f.ARP_SPA),
                a.output(a.IN_PORT),
            ),
        )  # fmt: skip

    def _to_gateway(self) -> tuple[bytes, ...]:
        return (a.set_mac(f.ETH_DST, self._node.gateway_mac), r.PKT_DESTINATION.load(r.TO_GATEWAY))

    def _to_port(self, port: int) -> tuple[bytes, ...]:
        return (r.TARGET_PORT.load(port), r.OUTPUT.load(r.TO_PORT))

    def _after_l2(self) -> t.Table:
        return self._build.next(t.L2_FORWARDING_CALC)


def _transport(own: NodeConfig, node: RemoteNode, cidr: IPNetwork) -> IPAddress | None:
    """Return the peer's tunnel endpoint, preferring the CIDR's IP family."""
    if own.ipsec or own.tunnel_needs_ipv4:
        return ipsec_end(own, node.transport_ips)
    same = [address for address in node.transport_ips if address.version == cidr.version]
    return next(iter(same or node.transport_ips), None)
