"""How packets of selected pods leave the cluster with an Egress IP (Antrea v2.7, feature Egress).

    pod ─▶ L3Forwarding ─▶ EgressMark ─┬─ the address is here ────▶ mark ─▶ host: source NAT ─▶ outside
           (not to a pod)              └─ it is on another node ──▶ tunnel to the address itself
                                                                      │
    tunnel ─▶ L3Forwarding ─▶ EgressMark ── tunnelled to the address ─┴▶ mark ─▶ host: source NAT ─▶ outside

Because the tunnel ends at the address and not at its node's, nothing changes on the other nodes when the
address moves. Replies come back over the host and go to the pods through the tunnel (see ``replies``).
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import METER_BURST, METER_KBPS, Meter
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, MISS, NORMAL, Builder
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import Stage
from agent.features.egress.model import LocalIP, PodEgress
from agent.host.mac_mark import CARRIERS, CARRIERS_MASK, carrier
from agent.net.model import IPAddress, IPNetwork, NodeConfig, PodInterface
from runtime import log

logger = log.get(__name__)

STATIC = "egress"
HELD = f"{STATIC}/held"


class EgressFlows:
    """Declares Egress flows. ``programmer.commit()`` installs all changes in one bundle, so a Pod that
    switches Egress IPs never uses the Node IP in between. Requires ``NodeConfig.egress``.
    """

    def __init__(
        self,
        programmer: FlowProgrammer,
        node: NodeConfig,
        tunnelled: Callable[[Collection[IPAddress]], None] = lambda _: None,
    ) -> None:
        """Start with no Egress flows. The callback ``tunnelled`` receives the remote Egress IPs in use.

        The userspace datapath needs routes to them (``Underlay.follow``).
        """
        self._programmer = programmer
        self._flows = EgressMarkFlows(programmer.builder(Category.EGRESS), node)
        self._tunnelled = tunnelled
        self._owners: set[str] = set()
        self._excepted: set[IPNetwork] = set()
        self._limited: set[int] = set()
        self._keyed = node.ipsec
        self._ambiguous: set[IPAddress] = set()
        self.ends: Mapping[
            IPAddress, IPAddress | None
        ] = {}  # with IPsec: the address of each Egress IP's node

    def install_static(self, excepted: Collection[IPNetwork]) -> None:
        """Declare the default flows, and those that let traffic to ``excepted`` (exceptCIDRs, Nodes, Service
        CIDRs) bypass Egress. Call it again when these change.
        """
        self._programmer.set_flows(STATIC, list(self._flows.static()))
        before, self._excepted = self._excepted, set(excepted)
        for cidr in before - self._excepted:
            self._programmer.remove_owner(f"{STATIC}/except/{cidr}")
        for cidr in self._excepted - before:
            self._programmer.set_flows(f"{STATIC}/except/{cidr}", self._flows.excepted(cidr))

    def hold_back(self, pods: Iterable[PodInterface]) -> None:
        """Drop these Pods' external traffic until the next ``apply``."""
        self._programmer.set_flows(HELD, [flow for pod in pods for flow in self._flows.held(pod)])
        self._owners.add(HELD)

    def apply(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None:
        """Declare flows and meters for exactly these local Egress IPs and Pods."""
        wanted = {f"{STATIC}/ip/{local.ip}": list(self._flows.ip(local)) for local in ips}
        if self._keyed:
            wanted[f"{STATIC}/keys"] = [
                flow for one in self._distinct(ips) for flow in self._flows.keyed(one)
            ]
        for pod in pods:
            flows = list(self._flows.pod(pod, self.ends.get(pod.ip)))
            wanted[f"{STATIC}/pod/{pod.pod.name}/{pod.ip.version}"] = flows
        for owner in self._owners - wanted.keys():
            self._programmer.remove_owner(owner)
        for owner, flows in wanted.items():
            self._programmer.set_flows(owner, flows)
        self._owners = set(wanted)
        for mark in self._limited:
            self._programmer.forget_meter(mark)
        limited = [local for local in ips if self._flows.limits and local.bandwidth is not None]
        for local in limited:
            self._programmer.want_meter(f"{STATIC}/ip/{local.ip}", limit(local))
        self._limited = {local.mark for local in limited}
        self._tunnelled({pod.ip for pod in pods if not pod.mark})

    def _distinct(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """Return the IPs whose tunnel key is unique. A collision could give a Pod the wrong Egress IP."""
        keys = Counter((local.ip.version, tunnel_key(local.ip)) for local in ips)
        ambiguous = {local.ip for local in ips if keys[local.ip.version, tunnel_key(local.ip)] > 1}
        if ambiguous - self._ambiguous:
            logger.error(
                "With IPsec the Egress IPs %s cannot be told apart on one Node, and packets of other Nodes' "
                "pods to them are dropped: give one of the Egresses another address",
                ", ".join(sorted(map(str, ambiguous))),
            )
        self._ambiguous = ambiguous
        return [local for local in ips if local.ip not in ambiguous]


class EgressMarkFlows:
    """Builds Egress flows, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._node = node
        self._families = families(build.layout)
        self.limits = t.EGRESS_QOS in build.layout

    def excepted(self, cidr: IPNetwork) -> list[Flow]:
        return [self._to_host(HIGH, m.nw_dst(cidr))] if cidr.version in self._families else []

    def static(self) -> Iterator[Flow]:
        flow, gateway = self._build.flow, self._node.gateway_mac
        for version in self._families:
            from_tunnel = r.PKT_SOURCE.match(r.FROM_TUNNEL)
            for first in self._requests(version):
                yield flow(
                    t.L3_FORWARDING, LOW, *first, r.PKT_SOURCE.match(r.FROM_POD), r.OTHER_IPAM.match(0),
                    goto=t.EGRESS_MARK,
                )  # fmt: skip
                yield flow(
                    t.L3_FORWARDING, LOW, *first, from_tunnel,
                    do=(a.set_mac(f.ETH_DST, gateway),), goto=t.EGRESS_MARK,
                )  # fmt: skip
            # Drop traffic tunneled to an Egress IP that has moved: it must not use the Node IP.
            for new in self._tracked(version, "+new+trk"):
                yield flow(t.EGRESS_MARK, LOW, *new, from_tunnel)
        yield self._to_host(MISS)
        yield flow(
            t.L2_FORWARDING_CALC, NORMAL, m.masked(f.ETH_DST, CARRIERS, CARRIERS_MASK),
            do=(r.TARGET_PORT.load(self._node.gateway_ofport), r.OUTPUT.load(r.TO_PORT)),
            goto=self._build.next(t.L2_FORWARDING_CALC),
        )  # fmt: skip
        if self.limits:
            yield flow(t.EGRESS_QOS, LOW, goto=Stage.SWITCHING)

    def ip(self, local: LocalIP) -> Iterator[Flow]:
        """Yield the flows that mark traffic tunneled to a local Egress IP, and apply its rate limit."""
        if local.ip.version not in self._families:
            return
        field = _tunnel_field(local.ip)
        for tracked in self._tracked(local.ip.version, "+trk"):
            yield self._marked(local.mark, *tracked, m.exact(field, int(local.ip)))
        if self._node.userspace_datapath and local.ip not in self._node.transport_ips:
            # If the server sends first after a move, conntrack takes the Pod's packets for replies. They
            # still need the mark, which selects their rate limit and route.
            yield self._build.flow(
                t.L3_FORWARDING, HIGH + 1, m.ip(local.ip.version), m.ct_state("+rpl+trk"),
                r.CONN_SOURCE.match(r.FROM_GATEWAY), m.exact(field, int(local.ip)),
                do=(a.set_mac(f.ETH_DST, self._node.gateway_mac),), goto=t.EGRESS_MARK,
            )  # fmt: skip
        if self.limits and local.bandwidth is not None:
            yield self._build.flow(
                t.EGRESS_QOS, NORMAL, r.EGRESS_MARK.match(local.mark),
                do=(a.meter(local.mark),), goto=Stage.SWITCHING,
            )  # fmt: skip

    def keyed(self, local: LocalIP) -> Iterator[Flow]:
        """Yield the flows that mark traffic tunneled to the Node IP with an Egress IP's tunnel key."""
        if local.ip.version in self._families:
            for tracked in self._tracked(local.ip.version, "+trk"):
                key = m.exact(f.TUN_ID, tunnel_key(local.ip))
                yield self._marked(local.mark, *tracked, key, priority=NORMAL + 1)

    def held(self, pod: PodInterface) -> Iterator[Flow]:
        for version in self._families:
            for tracked in self._tracked(version, "+trk"):
                yield self._build.flow(t.EGRESS_MARK, LOW, *tracked, m.in_port(pod.ofport))

    def pod(self, egress: PodEgress, end: IPAddress | None = None) -> Iterator[Flow]:
        """Yield a Pod's flows: mark its traffic if the Egress IP is local, otherwise tunnel it to that IP, or
        to ``end`` with the IP's tunnel key.
        """
        version, port = egress.ip.version, m.in_port(egress.pod.ofport)
        if version not in self._families:
            return
        if egress.mark:
            for tracked in self._tracked(version, "+trk"):
                yield self._marked(egress.mark, *tracked, port)
            return
        yield self._build.flow(
            t.EGRESS_MARK, NORMAL, m.ip(version), port,
            do=(
                a.set_mac(f.ETH_SRC, self._node.gateway_mac),
                a.set_mac(f.ETH_DST, r.VIRTUAL_MAC),
                a.set_address(_tunnel_field(end or egress.ip), end or egress.ip),
                *((a.set_field(f.TUN_ID, tunnel_key(egress.ip)),) if end else ()),
                r.PKT_DESTINATION.load(r.TO_TUNNEL),
                r.REMOTE_EGRESS.load(1),
            ),
            goto=Stage.SWITCHING,
        )  # fmt: skip

    def _to_host(self, priority: int, *match: bytes) -> Flow:
        to_gateway = r.PKT_DESTINATION.load(r.TO_GATEWAY)
        return self._build.flow(t.EGRESS_MARK, priority, *match, do=(to_gateway,), goto=Stage.SWITCHING)

    def _marked(self, mark: int, *match: bytes, priority: int = NORMAL) -> Flow:
        """Return a flow that sends packets to the host with the mark that selects their SNAT IP."""
        actions = (
            r.EGRESS_MARK.load(mark),
            r.PKT_DESTINATION.load(r.TO_GATEWAY),
            a.set_mac(f.ETH_DST, carrier(mark)),
        )
        goto = t.EGRESS_QOS if self.limits else Stage.SWITCHING
        return self._build.flow(t.EGRESS_MARK, priority, *match, do=actions, goto=goto)

    def _tracked(self, version: int, state: str) -> Iterator[tuple[bytes, ...]]:
        """Yield matches for IP packets in this conntrack state, and for untracked SCTP (userspace)."""
        yield m.ip(version), m.ct_state(state)
        if self._node.userspace_datapath:
            yield (m.protocol(f.PROTO_SCTP, version),)

    def _requests(self, version: int) -> Iterator[tuple[bytes, ...]]:
        """Yield matches for packets in a connection's original direction."""
        yield m.ip(version), m.ct_state("-rpl+trk")
        if self._node.userspace_datapath:
            yield m.protocol(f.PROTO_SCTP, version), r.SCTP_REPLY.match(0)


def limit(local: LocalIP) -> Meter:
    """Return the bandwidth meter of an Egress IP. The meter ID is its mark."""
    assert local.bandwidth is not None
    return Meter(local.mark, local.bandwidth.rate, local.bandwidth.burst, METER_KBPS | METER_BURST)


def tunnel_key(ip: IPAddress) -> int:
    """Return the tunnel key that identifies an Egress IP: 24 bits, never 0, unique within a subnet. It is
    needed because IPsec protects only tunnels between Node IPs.
    """
    return (zlib.crc32(ip.packed[:-3]) + int.from_bytes(ip.packed[-3:])) % 0xFFFFFF + 1


def _tunnel_field(ip: IPAddress) -> f.Field:
    return f.TUN_DST if ip.version == 4 else f.TUN_IPV6_DST
