"""Flows and groups that select an endpoint for Service traffic (Antrea v2.7, feature Service).

    ServiceLB ─▶ group ─▶ a bucket, chosen by the connection: an endpoint, in registers ─▶ EndpointDNAT
                             │                                                                  ▲
                             └─ with session affinity ────▶ ServiceLB ─▶ a learned flow ────────┘
                                                            (next time SessionAffinity decides)

A learned flow does not change with its Service, so ServiceLB checks that its endpoint is in the group.
With session affinity, ovs-vswitchd selects the bucket. If the datapath did, its cached flow would take the
client's next connections to the group too, until OVS had revalidated it.

OVS distributes at most 256 hash values among a group's buckets. With more buckets, its hash ignores UDP
ports, so one endpoint would get all of a client's datagrams. Large endpoint sets are therefore split into
equal groups, selected by bits of the client's source port.
"""

from __future__ import annotations

import functools
import ipaddress
from collections.abc import Iterator, Sequence

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import learn
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import GROUP_SELECT, Bucket, Group
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, NORMAL, Builder
from agent.datapath.pipeline.templates import ByteTemplate
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend
from agent.features.proxy.nodeport_flows import to_node_port
from agent.features.proxy.service_nat import ServiceNAT
from agent.net.model import IPAddress

WEIGHT = 100
MIN_WEIGHT = 8  # gives an endpoint at least 12 hash values; each value costs an upcall and a megaflow
HASHES = 256  # hash values that OVS distributes among a group's buckets by weight
LARGEST = HASHES // 2  # endpoints in a group: some then have three values while others have two
LONGEST = 65535  # seconds that a flow can last
DIRECT_IDLE, DIRECT_END = 160, 5  # seconds for which a connection with direct return keeps its endpoint

PROTOCOLS = {"TCP": f.PROTO_TCP, "UDP": f.PROTO_UDP, "SCTP": f.PROTO_SCTP}
_PORTS = {
    f.PROTO_TCP: (f.TCP_SRC, f.TCP_DST),
    f.PROTO_UDP: (f.UDP_SRC, f.UDP_DST),
    f.PROTO_SCTP: (f.SCTP_SRC, f.SCTP_DST),
}
_ADDRESSES = {4: (f.IPV4_SRC, f.IPV4_DST), 6: (f.IPV6_SRC, f.IPV6_DST)}


def groups_needed(endpoints: Sequence[Endpoint]) -> int:
    """Return the number of groups needed for these endpoints, a power of two."""
    return 1 << max(0, (len(endpoints) - 1) // LARGEST).bit_length()


class LoadBalancerFlows:
    """Builds the flows and groups of a Service port, without side effects.

    The ``cluster`` and ``local`` arguments are group IDs. The first ID is kept in a register to identify the
    Service throughout the pipeline.
    """

    def __init__(self, build: Builder, nat: ServiceNAT) -> None:
        self._build = build
        self._nat = nat
        self._lb = build.layout.number(t.SERVICE_LB)
        self._after_lb = build.next(t.SERVICE_LB)
        self._dnat = build.layout.number(t.ENDPOINT_DNAT)
        self._policies = t.ANTREA_POLICY_EGRESS_RULE in build.layout
        self._choice = functools.cache(self._make_choice)
        self._acceptance = functools.cache(self._make_acceptance)
        self._translation = functools.cache(self._make_translation)

    # --- groups ---

    def groups(
        self, numbers: Sequence[int], endpoints: Sequence[Endpoint], affinity: bool
    ) -> Iterator[Group]:
        if not endpoints:
            no_endpoint = r.NO_ENDPOINT.load(1) + a.resubmit(self._dnat)
            yield Group(numbers[0], GROUP_SELECT, (Bucket(no_endpoint, WEIGHT),))
            return
        buckets = [
            Bucket(
                self._choice(endpoint.ip.version, endpoint.remote, affinity).fill(*_values(endpoint)), WEIGHT
            )
            for endpoint in endpoints
        ]
        for index, number in enumerate(numbers):
            part = tuple(buckets[index :: len(numbers)])
            if affinity and len(buckets) > 1:
                yield Group(number, GROUP_SELECT, part, by_source=True)
            else:
                yield Group(number, GROUP_SELECT, _even(part))

    def _make_choice(self, version: int, remote: bool, affinity: bool) -> ByteTemplate:
        """Return the template for a bucket's actions, which load an endpoint into registers."""
        sample = _SAMPLE[version]
        actions = (
            (r.REMOTE_ENDPOINT.load(1) if remote else b"")
            + r.ENDPOINT_IP[version].load(int(sample.ip))
            + r.ENDPOINT_PORT.load(sample.port)
            + a.resubmit(self._lb if affinity else self._build.layout.number(self._after_lb))
        )
        return ByteTemplate(actions, *_values(sample))

    # --- frontends ---

    def frontend(
        self,
        port: BalancedPort,
        version: int,
        frontend: Frontend,
        cluster: Sequence[int],
        local: Sequence[int],
    ) -> Iterator[Flow]:
        usual, other = (local, cluster) if frontend.local_only else (cluster, local)
        if not usual:
            return
        protocol = PROTOCOLS[port.protocol]
        if frontend.ip is None:
            there = to_node_port(protocol, frontend.port, version)
        else:
            there = m.tp_dst(protocol, frontend.port, version=version), m.nw_dst(frontend.ip)
        state = r.TO_LEARN if port.affinity else r.SELECTED

        def select(priority: int, groups: Sequence[int], *match: bytes) -> Iterator[Flow]:
            do = [r.REWRITE_MAC.load(1), r.ENDPOINT_STATE.load(state)]
            if frontend.external:
                do.append(r.TO_EXTERNAL.load(1))
            if self._policies or _checks_learned(port):
                do.append(r.SERVICE_GROUP.load(groups[0]))
            match = (*there, r.ENDPOINT_STATE.match(r.TO_SELECT), *match)
            for index, number in enumerate(groups):
                # The last bit is left out: Linux prefers even ports.
                bits = m.tp_src(protocol, index << 1, len(groups) - 1 << 1, version)
                yield self._build.flow(t.SERVICE_LB, priority, *match, bits, do=(*do, a.group(number)))

        yield from select(NORMAL, usual)
        if frontend.external and frontend.local_only and other:
            # Local clients ignore externalTrafficPolicy.
            yield from select(HIGH, other, r.FROM_LOCAL.match(1))
        if frontend.direct_return and local:
            # Another node has balanced it already, and has chosen this one.
            yield from select(HIGH, local, r.PKT_SOURCE.match(r.FROM_TUNNEL))
        if port.affinity:
            yield self._keep(port, version, frontend, there, usual[0])
        if frontend.direct_return and cluster:
            yield self._keep_direct(protocol, version, there, cluster[0])
        if _checks_learned(port):
            direct = () if port.protocol == "UDP" else (r.DIRECT_RETURN.match(0),)
            again = (r.DIRECT_RETURN.load(0), r.REMOTE_ENDPOINT.load(0), r.ENDPOINT_STATE.load(r.TO_SELECT))
            learned = (*there, r.ENDPOINT_STATE.match(r.SELECTED), *direct)
            yield self._build.flow(t.SERVICE_LB, LOW, *learned, do=(*again, a.resubmit(self._lb)))

    def learnable(self, port: BalancedPort, group: int, endpoints: Sequence[Endpoint]) -> Iterator[Flow]:
        """Yield the flows that accept a learned endpoint. Any other one is selected again (``frontend``)."""
        for endpoint in endpoints if _checks_learned(port) else ():
            key, body = self._acceptance(endpoint.ip.version)
            yield Flow(key.fill(group.to_bytes(4), *_values(endpoint)), self._build.cookie, body)

    def _make_acceptance(self, version: int) -> tuple[ByteTemplate, bytes]:
        sample = _SAMPLE[version]
        match = (m.ip(version), r.SERVICE_GROUP.match(_SAMPLE_GROUP), *_selected(sample))
        flow = self._build.flow(t.SERVICE_LB, NORMAL, *match, goto=self._after_lb)
        return ByteTemplate(flow.key, _SAMPLE_GROUP.to_bytes(4), *_values(sample)), flow.body

    def _keep(
        self, port: BalancedPort, version: int, frontend: Frontend, there: Sequence[bytes], group: int
    ) -> Flow:
        """Return the flow that learns a client's endpoint for session affinity (new connections only)."""
        source, target = _ADDRESSES[version]
        tp_dst = _PORTS[PROTOCOLS[port.protocol]][1]
        specs = [
            *self._kind(version, PROTOCOLS[port.protocol]),
            *(learn.match_field(field, field) for field in (tp_dst, target, source)),
            _load_current(r.ENDPOINT_PORT),
            _load_current(r.REMOTE_ENDPOINT),
            _load_current(r.ENDPOINT_IP[version]),
            _load(r.ENDPOINT_STATE, r.SELECTED),
            _load(r.REWRITE_MAC, 1),
        ]
        if frontend.external:
            specs.append(_load(r.TO_EXTERNAL, 1))
        specs.append(_load_current(r.SERVICE_GROUP))
        timeout = min(port.affinity, LONGEST)
        return self._learning(
            t.SERVICE_LB, LOW, (*there, r.ENDPOINT_STATE.match(r.TO_LEARN)), specs, group,
            r.ENDPOINT_STATE.load(r.SELECTED), priority=NORMAL, hard_timeout=timeout,
        )  # fmt: skip

    def _keep_direct(self, protocol: int, version: int, there: Sequence[bytes], group: int) -> Flow:
        """Return the flow that learns a DSR connection's endpoint; conntrack sees only one direction."""
        source, target = _ADDRESSES[version]
        tp_src, tp_dst = _PORTS[protocol]
        specs = [
            *self._kind(version, protocol),
            *(learn.match_field(field, field) for field in (tp_src, tp_dst, target, source)),
            _load_current(r.ENDPOINT_PORT),
            _load(r.ENDPOINT_STATE, r.SELECTED),
            _load(r.DIRECT_RETURN, 1),
            _load_current(r.ENDPOINT_IP[version]),
        ]
        specs.append(_load_current(r.SERVICE_GROUP))
        match = (
            *there, r.REMOTE_ENDPOINT.match(1), r.FROM_EXTERNAL.match(1), r.DIRECT_RETURN.match(0),
        )  # fmt: skip
        return self._learning(
            t.DSR_SERVICE_MARK, NORMAL, match, specs, group, r.DIRECT_RETURN.load(1),
            priority=HIGH, idle_timeout=DIRECT_IDLE, fin_idle_timeout=DIRECT_END,
        )  # fmt: skip

    def _learning(
        self,
        table: t.Table,
        rank: int,
        match: Sequence[bytes],
        specs: Sequence[bytes],
        group: int,
        then: bytes,
        **how: int,
    ) -> Flow:
        """Return a flow that learns into SessionAffinity. Deleting it deletes the learned flows, by
        cookie.
        """
        build = self._build
        cookie = build.cookie | group
        written = learn.learn(
            build.layout.number(t.SESSION_AFFINITY), *specs, cookie=cookie, flags=learn.DELETE_LEARNED, **how
        )
        flow = build.flow(table, rank, *match, do=(written, then), goto=build.next(table))
        return Flow(flow.key, cookie, flow.body)

    @staticmethod
    def _kind(version: int, protocol: int) -> tuple[bytes, bytes]:
        return (
            learn.match_value(f.ETH_TYPE, f.ETH_IPV4 if version == 4 else f.ETH_IPV6),
            learn.match_value(f.IP_PROTO, protocol),
        )

    # --- endpoints ---

    def endpoint(self, protocol: int, endpoint: Endpoint) -> Iterator[Flow]:
        """Yield an endpoint's DNAT and hairpin flows, which all Services that use it share."""
        key, body = self._translation(protocol, endpoint.ip.version)
        values = _values(endpoint)
        yield Flow(key.fill(*values), self._build.cookie, body.fill(*values))
        if endpoint.local:
            yield self._itself(endpoint.ip)

    def _make_translation(self, protocol: int, version: int) -> tuple[ByteTemplate, ByteTemplate]:
        """Return the key and body templates of an endpoint's DNAT flow."""
        build, sample = self._build, _SAMPLE[version]
        translate = a.ct(
            r.ZONE[version],
            table=build.layout.number(build.next(t.ENDPOINT_DNAT)),
            commit=True,
            nat=a.nat(target=str(sample.ip), port=sample.port),
            execute=r.SERVICE_MARK.load(1) + self._nat.remember,
        )
        match = (m.protocol(protocol, version), *_selected(sample))
        flow = build.flow(t.ENDPOINT_DNAT, NORMAL, *match, do=(translate,))
        values = _values(sample)
        return ByteTemplate(flow.key, *values), ByteTemplate(flow.body, *values)

    def _itself(self, ip: IPAddress) -> Flow:
        """Return the hairpin flow that marks a local endpoint's connection to itself for SNAT."""
        both = (m.ct_state("+new+trk"), m.nw_src(ip), m.nw_dst(ip))
        return self._build.flow(t.SNAT_MARK, LOW, *both, do=(self._nat.marked(ip.version, hairpin=True),))


# Template placeholders, whose bytes occur nowhere else in a flow.
_SAMPLE_GROUP = 0xE1E2E3E4
_SAMPLE = {
    4: Endpoint(ipaddress.ip_address("201.202.203.204"), 0xD1D2),
    6: Endpoint(ipaddress.ip_address("c1c2:c3c4:c5c6:c7c8:c9ca:cbcc:cdce:cfd0"), 0xD1D2),
}


def _checks_learned(port: BalancedPort) -> bool:
    """Return whether a learned flow could outlive its endpoint. One for a TCP connection must do so."""
    return bool(port.affinity) or (
        port.protocol == "UDP" and any(each.direct_return for each in port.frontends)
    )


def _selected(endpoint: Endpoint) -> tuple[bytes, ...]:
    return (
        r.ENDPOINT_IP[endpoint.ip.version].match(int(endpoint.ip)),
        r.ENDPOINT_PORT.match(endpoint.port),
        r.ENDPOINT_STATE.match(r.SELECTED),
    )


def _even(buckets: Sequence[Bucket]) -> tuple[Bucket, ...]:
    """Adjust equal-weight buckets so that each gets about the same number of hash values.

    OVS uses just enough values to give the lightest bucket one: 16 for 12 buckets, so a third would get
    double traffic. Splitting a light bucket off the first makes it use more values.
    """
    count = len(buckets)
    if count & (count - 1) == 0:
        return tuple(buckets)
    light = max(MIN_WEIGHT, -(-count * WEIGHT // HASHES))
    first, *others = buckets
    return Bucket(first.actions, WEIGHT - light), *others, Bucket(first.actions, light)


def _values(endpoint: Endpoint) -> tuple[bytes, ...]:
    """Return an endpoint's port and IP as template values. IPv6 is split into two 64-bit registers."""
    packed, port = endpoint.ip.packed, endpoint.port.to_bytes(2, "big")
    return (port, packed) if len(packed) == 4 else (port, packed[:8], packed[8:])


def _load_current(bits: r.Bits) -> bytes:
    return learn.load_field(bits.field, bits.first, bits.last)


def _load(bits: r.Bits, value: int) -> bytes:
    return learn.load_value(bits.field, value, bits.first, bits.last)
