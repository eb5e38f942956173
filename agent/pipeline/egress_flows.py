"""How packets of selected pods leave the cluster with an Egress IP (Antrea v2.7, feature Egress).

    pod ─▶ L3Forwarding ─▶ EgressMark ─┬─ the address is here ────▶ mark ─▶ host: source NAT ─▶ outside
           (not to a pod)              └─ it is on another node ──▶ tunnel to the address itself
                                                                      │
    tunnel ─▶ L3Forwarding ─▶ EgressMark ── tunnelled to the address ─┴▶ mark ─▶ host: source NAT ─▶ outside

Because the tunnel ends at the address and not at its node's, nothing changes on the other nodes when the
address moves. Replies come back over the host and go to the pods as any other packet does.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

from agent.egress.crossing import CARRIERS, CARRIERS_MASK, carrier
from agent.egress.model import LocalIP, PodEgress
from agent.model import IPAddress, IPNetwork, NodeConfig, PodInterface
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.codec.messages import METER_BURST, METER_KBPS, Meter
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import HIGH, LOW, MISS, NORMAL, Builder
from agent.pipeline.cookies import Category
from agent.pipeline.entry import families
from agent.pipeline.programmer import FlowProgrammer
from agent.pipeline.tables import Stage
from runtime import log

logger = log.get(__name__)

STATIC = "egress"
HELD = f"{STATIC}/held"


class EgressFlows:
    """Declares which pods leave with which address; ``programmer.commit()`` installs all that has changed as
    one bundle. So no packet meets a pod between two addresses, where it would leave with the node's.

    Only for nodes whose pipeline has the tables of Egress (``NodeConfig.egress``)."""

    def __init__(
        self,
        programmer: FlowProgrammer,
        node: NodeConfig,
        tunnelled: Callable[[Collection[IPAddress]], None] = lambda _: None,
    ) -> None:
        """``tunnelled`` is told to which addresses of other nodes pods are sent (userspace datapath:
        ``Underlay.follow``)."""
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
        """What holds without any Egress. Where packets of selected pods go with the node's address all the
        same: exceptCIDRs, the nodes and the Service CIDRs; call it again when these change."""
        self._programmer.want(STATIC, list(self._flows.static()))
        before, self._excepted = self._excepted, set(excepted)
        for cidr in before - self._excepted:
            self._programmer.drop(f"{STATIC}/except/{cidr}")
        for cidr in self._excepted - before:
            self._programmer.want(f"{STATIC}/except/{cidr}", self._flows.excepted(cidr))

    def hold_back(self, pods: Iterable[PodInterface]) -> None:
        """Nobody knows yet with which address these pods leave. Until ``apply`` they do not leave at all."""
        self._programmer.want(HELD, [flow for pod in pods for flow in self._flows.held(pod)])
        self._owners.add(HELD)

    def apply(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None:
        """From now on these addresses leave from here, and these pods use an address; no others."""
        wanted = {f"{STATIC}/ip/{local.ip}": list(self._flows.ip(local)) for local in ips}
        if self._keyed:
            wanted[f"{STATIC}/keys"] = [
                flow for one in self._distinct(ips) for flow in self._flows.keyed(one)
            ]
        for pod in pods:
            flows = list(self._flows.pod(pod, self.ends.get(pod.ip)))
            wanted[f"{STATIC}/pod/{pod.pod.name}/{pod.ip.version}"] = flows
        for owner in self._owners - wanted.keys():
            self._programmer.drop(owner)
        for owner, flows in wanted.items():
            self._programmer.want(owner, flows)
        self._owners = set(wanted)
        for mark in self._limited:
            self._programmer.forget_meter(mark)
        limited = [local for local in ips if self._flows.limits and local.bandwidth is not None]
        for local in limited:
            self._programmer.want_meter(f"{STATIC}/ip/{local.ip}", limit(local))
        self._limited = {local.mark for local in limited}
        self._tunnelled({pod.ip for pod in pods if not pod.mark})

    def _distinct(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """Those whose key no other has: no pod may leave with the address of another Egress."""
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
    """The flows themselves, without side effects."""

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
            # Somebody still tunnels to an address that has left: it must not go on with this node's.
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
        """An address that leaves from here: what other nodes tunnel to it."""
        if local.ip.version not in self._families:
            return
        field = _tunnel_field(local.ip)
        for tracked in self._tracked(local.ip.version, "+trk"):
            yield self._marked(local.mark, *tracked, m.exact(field, int(local.ip)))
        if self.limits and local.bandwidth is not None:
            yield self._build.flow(
                t.EGRESS_QOS, NORMAL, r.EGRESS_MARK.match(local.mark),
                do=(a.meter(local.mark),), goto=Stage.SWITCHING,
            )  # fmt: skip

    def keyed(self, local: LocalIP) -> Iterator[Flow]:
        """What other nodes tunnel to this node's own address, with the key of an Egress IP."""
        if local.ip.version in self._families:
            for tracked in self._tracked(local.ip.version, "+trk"):
                key = m.exact(f.TUN_ID, tunnel_key(local.ip))
                yield self._marked(local.mark, *tracked, key, priority=NORMAL + 1)

    def held(self, pod: PodInterface) -> Iterator[Flow]:
        for version in self._families:
            for tracked in self._tracked(version, "+trk"):
                yield self._build.flow(t.EGRESS_MARK, LOW, *tracked, m.in_port(pod.ofport))

    def pod(self, egress: PodEgress, end: IPAddress | None = None) -> Iterator[Flow]:
        """A pod that leaves with an address of this node, or with one of another. The tunnel leads to that
        address, or with its key to ``end``."""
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
        """To the host, which learns from the mark which address the packet gets."""
        actions = (
            r.EGRESS_MARK.load(mark),
            r.PKT_DESTINATION.load(r.TO_GATEWAY),
            a.set_mac(f.ETH_DST, carrier(mark)),
        )
        goto = t.EGRESS_QOS if self.limits else Stage.SWITCHING
        return self._build.flow(t.EGRESS_MARK, priority, *match, do=actions, goto=goto)

    def _tracked(self, version: int, state: str) -> Iterator[tuple[bytes, ...]]:
        """IP packets with this connection state. SCTP has none on the userspace datapath (see sctp)."""
        yield m.ip(version), m.ct_state(state)
        if self._node.userspace_datapath:
            yield (m.protocol(f.PROTO_SCTP, version),)

    def _requests(self, version: int) -> Iterator[tuple[bytes, ...]]:
        """Packets in the direction in which their connection was opened."""
        yield m.ip(version), m.ct_state("-rpl+trk")
        if self._node.userspace_datapath:
            yield m.protocol(f.PROTO_SCTP, version), r.SCTP_REPLY.match(0)


def limit(local: LocalIP) -> Meter:
    """The meter of an address has the number of its mark."""
    assert local.bandwidth is not None
    return Meter(local.mark, local.bandwidth.rate, local.bandwidth.burst, METER_KBPS | METER_BURST)


def tunnel_key(ip: IPAddress) -> int:
    """IPsec protects tunnels between the nodes' own addresses only, so the tunnel's key names the Egress
    IP: 24 bits, never 0, and another for each address of a subnet."""
    return (zlib.crc32(ip.packed[:-3]) + int.from_bytes(ip.packed[-3:])) % 0xFFFFFF + 1


def _tunnel_field(ip: IPAddress) -> f.Field:
    return f.TUN_DST if ip.version == 4 else f.TUN_IPV6_DST
