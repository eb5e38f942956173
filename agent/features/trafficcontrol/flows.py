"""Flows that copy or divert a Pod's packets after its policies and layer 7 rules have allowed them.

    from the Pod:  … EgressMetric ─▶ target ┄ return ─▶ Classifier, as from the Pod's port ─▶ …
    to the Pod:    … Output ─▶ TrafficControl ─▶ target ┄ return ─▶ Pod

README.md explains the addresses that the target sees, and how returned packets are recognized.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterator, Sequence

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, NO_DROP, NORMAL, Builder
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.undo_dnat import PORT_TRANSLATED, undo_dnat
from agent.features.trafficcontrol.state import Binding
from agent.net.model import Direction, IPAddress, NodeConfig, PodInterface
from apis.antrea.drops import DropReason

_EGRESS = HIGH + 20  # in EgressMetric: below layer 7 rules, above the rules' counters
_EXEMPT = _EGRESS + 5
_PENDING = r.TC_ACTION.match(0)
_DELIVER = a.output_field(r.TARGET_PORT.field)
_PORT_FIELDS = (
    (f.PROTO_TCP, f.TCP_SRC, f.TCP_DST),
    (f.PROTO_UDP, f.UDP_SRC, f.UDP_DST),
    (f.PROTO_SCTP, f.SCTP_SRC, f.SCTP_DST),
)
_SOURCE_ADDRESS = {4: f.IPV4_SRC, 6: f.IPV6_SRC}
_ICMP_ERRORS = {4: (3, 11, 12), 6: (1, 2, 3, 4)}


class TrafficControlFlows:
    """Builds the flows, without side effects. ``secret`` must be unknown to Pods and other hosts."""

    def __init__(self, build: Builder, node: NodeConfig, secret: bytes) -> None:
        self._flow = build.flow
        self._drop = build.drop
        self._layout = build.layout
        self._gateway_mac = node.gateway_mac
        self._userspace = node.userspace_datapath
        self._secret = secret
        self._continue = a.resubmit(build.layout.number(t.EGRESS_METRIC))

    def static(self) -> Iterator[Flow]:
        yield self._flow(t.TRAFFIC_CONTROL, LOW, r.DELIVERING.match(1), do=(_DELIVER,))
        # The agent sends these packets, not the Pod.
        yield self._exempt(r.REJECTION.match(1))
        yield self._exempt(r.L7_STATE.match(r.L7_INJECTED))
        # A redirected packet passes the egress rules twice, and is logged once.
        again = (r.OUTPUT.match(r.TO_CONTROLLER), r.TC_ACTION.match(r.TC_REDIRECTED), r.DENIED.match(0))
        egress = TABLES[Direction.EGRESS]
        for table in (egress.native, egress.kubernetes, egress.default):
            if table in self._layout:
                decided = r.PACKET_IN_TABLE.match(self._layout.number(table))
                yield self._flow(t.OUTPUT, _EGRESS, *again, decided, do=(NO_DROP,))

    def pod(self, pod: PodInterface, binding: Binding, ofports: Sequence[int]) -> Iterator[Flow]:
        """Yield a Pod's flows. ``ofports`` has the target and any return port, unless one is missing."""
        ingress, egress = binding.direction != "Egress", binding.direction != "Ingress"
        if binding.action == "Mirror":
            if ofports:
                yield from self._mirror(pod, ofports[0], ingress, egress)
        elif ofports:
            yield from self._redirect(pod, ofports[0], ofports[1], ingress, egress)
        else:
            if ingress:
                yield self._drop(DropReason.TRAFFIC_CONTROL, t.TRAFFIC_CONTROL, NORMAL, _to(pod))
            if egress:
                yield self._drop(DropReason.TRAFFIC_CONTROL, t.EGRESS_METRIC, _EGRESS, _from(pod))

    def _mirror(self, pod: PodInterface, target: int, ingress: bool, egress: bool) -> Iterator[Flow]:
        copy = a.output(target)
        if ingress:
            yield self._flow(t.TRAFFIC_CONTROL, NORMAL, _to(pod), do=(a.clone(copy), _DELIVER))
            yield self._only_once(pod, r.TC_MIRRORED, target)
        if egress:
            done = (r.TC_ACTION.load(r.TC_MIRRORED), r.TC_TARGET.load(target), self._continue)
            yield from self._egress(pod, copy, done)

    def _redirect(
        self, pod: PodInterface, target: int, return_port: int, ingress: bool, egress: bool
    ) -> Iterator[Flow]:
        deliver = (
            a.set_mac(f.ETH_SRC, self._gateway_mac),
            a.set_mac(f.ETH_DST, pod.mac),
            a.output(pod.ofport),
        )
        as_from_pod = (
            a.set_mac(f.ETH_SRC, pod.mac),
            a.set_field(f.IN_PORT_16, pod.ofport),
            # The cluster's tunnel would inherit these from a return tunnel.
            *(a.set_field(field, 0) for field in (f.TUN_ID, f.TUN_DST, f.TUN_IPV6_DST)),
            r.HOST_LOCAL_MARK.load(0),
            r.EGRESS_MARK.load(0),
        )
        classify = a.resubmit(self._layout.number(t.CLASSIFIER))
        reenter = (
            *as_from_pod,
            r.TC_ACTION.load(r.TC_REDIRECTED),
            r.TC_TARGET.load(target),
            r.L7_STATE.load(r.L7_INSPECTED),
            r.EGRESS_COPIED.load(1),  # staged rules have counted it
            classify,
        )
        if ingress:
            token = self._token(pod, "ingress", target)
            # A multicast packet goes on to other Pods, which must not see the token.
            divert = a.clone(a.set_mac(f.ETH_SRC, token) + a.output(target))
            yield self._flow(t.TRAFFIC_CONTROL, NORMAL, _to(pod), do=(divert,))
            yield self._only_once(pod, r.TC_REDIRECTED, target)
            routed = (a.set_mac(f.ETH_DST, self._gateway_mac), r.REWRITE_MAC.load(1), *reenter)
            yield from self._returned(return_port, token, deliver, routed)
        if egress:
            token = self._token(pod, "egress", target)
            send = a.set_mac(f.ETH_SRC, token) + a.output(target)
            yield from self._egress(pod, send, ())
            yield from self._without_nat(pod, send)
            yield from self._returned(return_port, token, reenter, deliver)
        if egress and self._userspace:
            # Egress rules need the endpoint's address, so these fragments meet them when they return.
            token = self._token(pod, "unchecked", target)
            unanswered = (_from(pod), m.ct_state("+new+trk"), r.SERVICE_MARK.match(1), r.L7_STATE.match(0))
            send = a.set_mac(f.ETH_SRC, token) + a.output(target)
            for ip in pod.ips:
                yield self._flow(t.CONNTRACK_STATE, LOW + 1, *unanswered, m.fragment(ip.version), do=(send,))
            unchecked = (*as_from_pod, r.TC_ACTION.load(r.TC_EXEMPT), classify)
            yield from self._returned(return_port, token, unchecked, deliver)

    def _without_nat(self, pod: PodInterface, send: bytes) -> Iterator[Flow]:
        """Yield flows that redirect packets untranslated if no action could undo their NAT."""
        for ip in pod.ips:
            look_up = a.ct(r.ZONE[ip.version], table=self._layout.number(t.CONNTRACK_STATE))
            kinds = [m.icmp(kind, version=ip.version) for kind in _ICMP_ERRORS[ip.version]]
            if self._userspace:
                kinds.append(m.fragment(ip.version))
            for kind in kinds:
                match = (_from(pod), r.REJECTION.match(0), kind)
                yield self._flow(t.CONNTRACK_ZONE, NORMAL + 1, *match, do=(look_up,))
                yield self._flow(t.EGRESS_METRIC, _EXEMPT + 1, *match, do=(send,))
                if not self._userspace:  # skip the proxy's flow that translates a client's errors
                    related = m.ct_state("-new+rel+trk")
                    yield self._flow(
                        t.CONNTRACK_STATE, LOW + 3, *match, related, goto=t.Stage.EGRESS_SECURITY
                    )

    def _returned(
        self, port: int, token: str, forward: tuple[bytes, ...], backward: tuple[bytes, ...]
    ) -> Iterator[Flow]:
        """Yield the flows for a returned packet, and for a reset with swapped addresses."""
        yield self._flow(t.CLASSIFIER, NORMAL, m.in_port(port), m.dl_src(token), do=forward)
        yield self._flow(t.CLASSIFIER, LOW, m.in_port(port), m.dl_dst(token), do=backward)

    def _token(self, pod: PodInterface, direction: str, target: int) -> str:
        """Return the locally administered MAC address that identifies redirected packets."""
        digest = hmac.digest(
            self._secret, f"{pod.container_id}/{pod.name}/{direction}/{target}".encode(), "sha256"
        )
        return bytes((digest[0] & 0xFC | 0x02, *digest[1:6])).hex(":")

    def _only_once(self, pod: PodInterface, action: int, target: int) -> Flow:
        """Return the flow that delivers a packet which the target saw leaving another local Pod."""
        seen = (r.TC_ACTION.match(action), r.TC_TARGET.match(target), r.SERVICE_MARK.match(0))
        return self._flow(t.TRAFFIC_CONTROL, HIGH, _to(pod), *seen, do=(_DELIVER,))

    def _exempt(self, *match: bytes) -> Flow:
        return self._flow(
            t.EGRESS_METRIC, _EXEMPT, _PENDING, *match, do=(r.TC_ACTION.load(r.TC_EXEMPT), self._continue)
        )

    def _egress(self, pod: PodInterface, send: bytes, then: tuple[bytes, ...]) -> Iterator[Flow]:
        """Yield flows that apply ``send`` to a copy without NAT, and ``then`` to the packet."""
        yield self._flow(t.EGRESS_METRIC, _EGRESS, _from(pod), do=(a.clone(send), *then))
        service = (_from(pod), r.SERVICE_MARK.match(1))
        for ip in pod.ips:
            yield self._exempt(*service, m.nw_dst(ip))  # hairpin: the Pod connects to itself
            if self._userspace and then:
                # Rewriting an address corrupts the payload of later fragments there, so a Mirror copies them
                # as they are.
                unchanged = (a.clone(send), *then)
                yield self._flow(t.EGRESS_METRIC, _EGRESS + 4, *service, m.fragment(ip.version), do=unchanged)
            for rank, match, undo in _undo_service_nat(ip):
                yield self._flow(
                    t.EGRESS_METRIC, _EGRESS + rank, *service, *match, do=(a.clone(undo + send), *then)
                )
            for number, source_port, _ in _PORT_FIELDS:
                direct = (_from(pod), m.protocol(number, ip.version), PORT_TRANSLATED)
                restored = a.clone(a.move(f.CT_TP_SRC, source_port) + send)
                yield self._flow(t.EGRESS_METRIC, _EGRESS + 1, *direct, do=(restored, *then))


def _from(pod: PodInterface) -> bytes:
    return m.match(m.in_port(pod.ofport), _PENDING, r.DENIED.match(0))


def _to(pod: PodInterface) -> bytes:
    return m.match(r.DELIVERING.match(1), r.TARGET_PORT.match(pod.ofport))


def _undo_service_nat(ip: IPAddress) -> Iterator[tuple[int, tuple[bytes, ...], bytes]]:
    """Yield (priority offset, match, actions) to restore the addresses that the Pod at ``ip`` used."""
    request, service_ip = m.ct_state("-rpl-inv+trk"), undo_dnat(ip.version, ports=None)
    reply, pod_ip = m.ct_state("+rpl-inv+trk"), a.set_address(_SOURCE_ADDRESS[ip.version], ip)
    yield 1, (m.ip(ip.version), request), service_ip
    yield 1, (m.ip(ip.version), reply), pod_ip
    label = r.ENDPOINT_PORT_LABEL
    for number, source_port, destination_port in _PORT_FIELDS:
        protocol = m.protocol(number, ip.version)
        yield 2, (protocol, request), undo_dnat(ip.version, (source_port, destination_port))
        yield 2, (protocol, reply), pod_ip + a.move(label.field, source_port, (label.first, label.last), to=0)
    yield 3, (m.ip(ip.version), reply, label.match(0)), pod_ip  # opened before the gate was enabled
