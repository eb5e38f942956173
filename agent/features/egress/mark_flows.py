"""How packets of selected pods leave the cluster with an Egress IP (Antrea v2.7, feature Egress).

    pod ─▶ L3Forwarding ─▶ EgressMark ─┬─ the address is here ────▶ mark ─▶ host: source NAT ─▶ outside
           (not to a pod)              └─ it is on another node ──▶ tunnel to the address itself
                                                                      │
    tunnel ─▶ L3Forwarding ─▶ EgressMark ── tunnelled to the address ─┴▶ mark ─▶ host: source NAT ─▶ outside

Because the tunnel ends at the address and not at its node's, nothing changes on the other nodes when the
address moves. Replies come back over the host and go to the pods through the tunnel (see ``replies``).

If the Egress has a list of addresses, the Pod's flow resubmits the packet to the flows that choose one.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import METER_BURST, METER_KBPS, Meter
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, MISS, NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.sctp import remember_request
from agent.datapath.pipeline.tables import Stage
from agent.features.egress.model import Choice, LocalIP, PodEgress
from agent.host.mac_mark import CARRIERS, CARRIERS_MASK, carrier
from agent.net.model import IPAddress, IPNetwork, NodeConfig, PodInterface
from agent.net.wellknown import METADATA_SERVICES
from apis.antrea.drops import DropReason

_PORT_BUCKETS = 64  # new connections are divided among addresses by six bits of their source port
_BEFORE_SWITCHING = HIGH + 90  # in L2ForwardingCalc, above all flows that choose a port


class EgressMarkFlows:
    """Builds Egress flows, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._node = node
        self._families = families(build.layout)
        self.limits = t.EGRESS_QOS in build.layout

    def excepted(self, cidr: IPNetwork) -> list[Flow]:
        if cidr.version not in self._families:
            return []
        flows = [self._to_host(HIGH, m.nw_dst(cidr))]
        for service in METADATA_SERVICES if self._node.egress else ():
            if service.network_address in cidr:  # another Node must not get this Node's credentials
                remote = r.PKT_SOURCE.match(r.FROM_TUNNEL), m.nw_dst(service)
                flows.append(self._build.drop(DropReason.UNKNOWN_SENDER, t.EGRESS_MARK, HIGH + 1, *remote))
        return flows

    def static(self) -> Iterator[Flow]:
        flow, gateway = self._build.flow, self._node.gateway_mac
        for version in self._families:
            from_tunnel = r.PKT_SOURCE.match(r.FROM_TUNNEL)
            from_pod = r.PKT_SOURCE.match(r.FROM_POD), r.OTHER_IPAM.match(0)
            for first in self._requests(version):
                is_sctp = r.SCTP_REPLY.match(0) in first
                do = (remember_request(self._build, version, 2, (r.SCTP_KNOWN, 1)),) if is_sctp else ()
                yield flow(t.L3_FORWARDING, LOW, *first, *from_pod, do=do, goto=t.EGRESS_MARK)
                yield flow(
                    t.L3_FORWARDING, LOW, *first, from_tunnel,
                    do=(a.set_mac(f.ETH_DST, gateway),), goto=t.EGRESS_MARK,
                )  # fmt: skip
            # Drop traffic tunneled to an Egress IP that has moved: it must not use the Node IP.
            for new in self._tracked(version, "+new+trk"):
                yield self._build.drop(DropReason.EGRESS_NOT_READY, t.EGRESS_MARK, LOW, *new, from_tunnel)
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
                yield self._build.drop(
                    DropReason.EGRESS_NOT_READY, t.EGRESS_MARK, LOW, *tracked, m.in_port(pod.ofport)
                )

    def pod(self, egress: PodEgress, end: IPAddress | None = None) -> Iterator[Flow]:
        """Yield the flows of a Pod's route. For a keyed tunnel, ``end`` is the Egress IP's Node."""
        if egress.version not in self._families:
            return
        priority, match = NORMAL, [m.ip(egress.version), m.in_port(egress.pod.ofport)]
        if egress.destination is not None:
            priority = route_priority(egress.destination)
            match.append(m.nw_dst(egress.destination))
        again = a.resubmit(self._build.layout.number(t.EGRESS_MARK))
        if egress.choices:
            choose = (r.EGRESS_NUMBER.load(egress.choices[0].number), r.EGRESS_STEP.load(r.TO_CHOOSE), again)
            yield self._build.flow(t.EGRESS_MARK, priority, *match, do=choose)
        elif egress.mark:
            for tracked in self._tracked(egress.version, "+trk"):
                yield self._marked(egress.mark, *tracked, *match, priority=priority)
        elif egress.ip is not None:
            yield self._tunneled(egress.ip, end, *match, priority=priority)
        elif egress.egress:  # in two steps, so that Traceflow can report it
            yield self._build.flow(t.EGRESS_MARK, priority, *match, do=(r.EGRESS_STEP.load(r.TO_DROP), again))
        else:
            yield self._to_host(priority, *match)

    def drop(self) -> Flow:
        return self._build.drop(
            DropReason.STRICT_EGRESS, t.EGRESS_MARK, NORMAL + 2, r.EGRESS_STEP.match(r.TO_DROP)
        )

    def choose(self, choices: Sequence[Choice], ends: Mapping[IPAddress, IPAddress | None]) -> Iterator[Flow]:
        """Yield the flows that give a connection one of an Egress's addresses, and keep it there."""
        version = choices[0].ip.version
        if version not in self._families:
            return
        egress = (m.ip(version), r.EGRESS_STEP.match(r.TO_CHOOSE), r.EGRESS_NUMBER.match(choices[0].number))

        def use(
            choice: Choice, priority: int, *match: bytes, step: int = r.TO_REMEMBER, learn: bytes = b""
        ) -> Flow:
            do = (r.EGRESS_NUMBER.load(choice.number), r.EGRESS_STEP.load(step), learn)
            if choice.mark:
                return self._marked(choice.mark, *egress, *match, priority=priority, do=do)
            return self._tunneled(choice.ip, ends.get(choice.ip), *egress, *match, priority=priority, do=do)

        for choice in choices:
            yield use(choice, NORMAL + 5, r.EGRESS_NUMBER_MARK.match(choice.number), step=0)
            yield self._remember(choice)
        # These connections are older than the list, which is expected to begin with the former egressIP.
        unanswered = m.ct_state("+new+trk"), r.CONN_SOURCE.match(r.FROM_POD), r.L7_BEHIND.match(0)  # no trace
        for older in (m.ct_state("-new+trk"),), unanswered:
            yield use(choices[0], NORMAL + 4, *older, r.EGRESS_NUMBER_MARK.match(0))
        preferred = [choice for choice in choices if choice.preferred]
        for index, port, mask in port_shares(len(preferred)):
            for protocol in (f.PROTO_TCP, f.PROTO_UDP) if index else ():
                yield use(preferred[index], NORMAL + 3, m.tp_src(protocol, port, mask, version))
        yield use(preferred[0], NORMAL + 2)
        if not self._node.userspace_datapath:
            return

        # SCTP is not tracked there, so a learned flow takes the place of the connection's mark.
        def remember(choice: Choice) -> bytes:
            return remember_request(self._build, version, 1, (r.SCTP_EGRESS_NUMBER, choice.number))

        sctp = m.protocol(f.PROTO_SCTP, version)
        for choice in choices:
            yield use(choice, NORMAL + 5, sctp, r.SCTP_EGRESS_NUMBER.match(choice.number), step=0)
        yield use(choices[0], NORMAL + 4, sctp, r.SCTP_KNOWN.match(1), step=0, learn=remember(choices[0]))
        yield use(preferred[0], NORMAL + 3, sctp, step=0, learn=remember(preferred[0]))

    def remote(self, ip: IPAddress, end: IPAddress | None) -> Iterator[Flow]:
        """Yield the flow that records a remote Egress IP in new connections. The host never sees them."""
        if ip.version in self._families:
            tunnel = m.exact(f.TUN_ID, tunnel_key(ip)) if end else m.exact(_tunnel_field(ip), int(ip))
            new = m.ct_state("+new+trk"), r.SNAT_MARK.match(0), r.EGRESS_STEP.match(0)
            yield self._commit(ip, b"", *new, r.REMOTE_EGRESS.match(1), tunnel)

    def _remember(self, choice: Choice) -> Flow:
        """Return the flow that stores the choice in the connection."""
        return self._commit(
            choice.ip, r.EGRESS_NUMBER_MARK.load(choice.number), m.ct_state("-rel+trk"),
            r.EGRESS_STEP.match(r.TO_REMEMBER), r.EGRESS_NUMBER.match(choice.number),
        )  # fmt: skip

    def _commit(self, ip: IPAddress, marks: bytes, *match: bytes) -> Flow:
        """Return a flow that commits a connection with its Egress IP in the label.

        It replaces the usual commit, because the userspace datapath has no recirculation to spare.
        """
        marks = r.CONN_SOURCE.load(r.FROM_POD) + marks
        if self._node.flow_export:
            marks += r.ALLOWED_MARK.load(1)
        label = r.HAS_EGRESS_IP_LABEL.load(1) + r.EGRESS_IP_LABEL.load(tunnel_key(ip))
        commit = self._build.commit(ip.version, t.OUTPUT, marks + label)
        return self._build.flow(t.CONNTRACK_COMMIT, NORMAL + 2, m.ip(ip.version), *match, do=(commit,))

    def _tunneled(
        self, ip: IPAddress, end: IPAddress | None, *match: bytes, priority: int, do: tuple[bytes, ...] = ()
    ) -> Flow:
        """Return a flow that tunnels packets to the Egress IP, or to ``end`` with the IP's tunnel key."""
        actions = (
            *do,
            a.set_mac(f.ETH_SRC, self._node.gateway_mac),
            a.set_mac(f.ETH_DST, r.VIRTUAL_MAC),
            a.set_address(_tunnel_field(end or ip), end or ip),
            *((a.set_field(f.TUN_ID, tunnel_key(ip)),) if end else ()),
            r.PKT_DESTINATION.load(r.TO_TUNNEL),
            r.REMOTE_EGRESS.load(1),
        )
        return self._build.flow(t.EGRESS_MARK, priority, *match, do=actions, goto=Stage.SWITCHING)

    def _to_host(self, priority: int, *match: bytes) -> Flow:
        to_gateway = r.PKT_DESTINATION.load(r.TO_GATEWAY)
        return self._build.flow(t.EGRESS_MARK, priority, *match, do=(to_gateway,), goto=Stage.SWITCHING)

    def _marked(self, mark: int, *match: bytes, priority: int = NORMAL, do: tuple[bytes, ...] = ()) -> Flow:
        """Return a flow that sends packets to the host with the mark that selects their SNAT IP."""
        actions = (
            *do,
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


class DropOnlyFlows(EgressMarkFlows):
    """Builds the flows of strict Egresses in bridging or chained mode, which route packets on their own.

    A selected Pod's request visits EgressMark once it is routed to the host or the uplink. So local Pods,
    multicast groups and other clusters need no exception.
    """

    def static(self) -> Iterator[Flow]:
        yield self._to_host(MISS)

    def pod(self, egress: PodEgress, end: IPAddress | None = None) -> Iterator[Flow]:
        yield from super().pod(egress, end)
        unchecked = m.in_port(egress.pod.ofport), r.EGRESS_CHECKED.match(0)
        for request in self._requests(egress.version) if egress.version in self._families else ():
            for port in (r.TO_GATEWAY, r.TO_UPLINK) if self._node.uplink_ofport else (r.TO_GATEWAY,):
                yield self._build.flow(
                    t.L2_FORWARDING_CALC, _BEFORE_SWITCHING, *request, *unchecked,
                    r.PKT_DESTINATION.match(port), goto=t.EGRESS_MARK,
                )  # fmt: skip

    def _to_host(self, priority: int, *match: bytes) -> Flow:
        """Return a flow that lets packets continue on their route."""
        resume = r.EGRESS_CHECKED.load(1), a.resubmit(self._build.layout.number(t.L2_FORWARDING_CALC))
        return self._build.flow(t.EGRESS_MARK, priority, *match, do=resume)


def route_priority(destination: IPNetwork) -> int:
    return MISS + 1 + destination.prefixlen


def port_shares(count: int) -> Iterator[tuple[int, int, int]]:
    """Divide the source ports into ``count`` similar shares. Yield each share's index, port values and masks.

    Low bits count most, so that consecutive ports differ. Bit 0 is ignored, since Linux prefers even ports.
    """

    def split(first: int, size: int, port: int, bit: int) -> Iterator[tuple[int, int, int]]:
        index = first * count // _PORT_BUCKETS
        if index == (first + size - 1) * count // _PORT_BUCKETS:
            yield index, port, bit - 2
        else:
            yield from split(first, size // 2, port, bit * 2)
            yield from split(first + size // 2, size // 2, port | bit, bit * 2)

    return split(0, _PORT_BUCKETS, 0, 2)


def limit(local: LocalIP) -> Meter:
    """Return the bandwidth meter of an Egress IP. The meter ID is its mark."""
    assert local.bandwidth is not None
    return Meter(local.mark, local.bandwidth.rate, local.bandwidth.burst, METER_KBPS | METER_BURST)


def tunnel_key(ip: IPAddress) -> int:
    """Return the tunnel key that identifies an Egress IP: 24 bits, never 0, unique within a subnet."""
    return (zlib.crc32(ip.packed[:-3]) + int.from_bytes(ip.packed[-3:])) % 0xFFFFFF + 1


def _tunnel_field(ip: IPAddress) -> f.Field:
    return f.TUN_DST if ip.version == 4 else f.TUN_IPV6_DST
