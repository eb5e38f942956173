"""What Open vSwitch says with a packet, read as the steps that it has taken on this node."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Network, ip_address

import msgspec
import pytest

from agent.core.providers import UsedEgress
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.tables import Layout
from agent.features.traceflow.deciders import Decider
from agent.features.traceflow.near_matches import Refused
from agent.features.traceflow.observations import Observer
from agent.net.model import Action, Address, Direction, IPAddress, NodeConfig, OFPort, TrafficMode
from agent.net.packet import Packet
from tests.agent.packets.events import tcp
from tests.agent.pipeline.nodes import CLI0, NODE1, WEB0
from tests.agent.policies.support import store_of

CLIENT, WEB, FAR, OUTSIDE = "10.77.1.4", "10.77.1.3", "10.77.2.2", "192.0.2.77"
POLICY = "K8sNetworkPolicy:default/web"
RULES = {
    5: Decider(POLICY, "ingress[0]", Action.ALLOW),
    6: Decider("AntreaClusterNetworkPolicy:p", "away", Action.REJECT),
    7: Decider("AntreaClusterNetworkPolicy:p", "no", Action.DROP),
}
NODE = replace(NODE1, egress=True, proxy=True)
SENT = f"SpoofGuard Forwarded {CLIENT}"
RECEIVED, DELIVERED = "Forwarding Received", "Forwarding Output Delivered default/web-0"


class Policies:
    """Isolates the pod web for what comes in, and the client for what it sends to web."""

    def by_number(self, conjunction: int) -> Decider:
        return RULES.get(conjunction, Decider())

    def isolating(self, direction: Direction, pod: Address) -> str:
        return POLICY if (direction, pod) == (Direction.INGRESS, OFPort(WEB0.ofport)) else ""

    async def nearest(self, refused: Refused) -> str:
        return f"{refused.pod} {refused.peer} {refused}"


class Egresses:
    def used_by(self, source: IPAddress, mark: int, destination: IPAddress) -> UsedEgress | None:
        return UsedEgress("out", "192.0.2.9", "up1" if mark else "up2")


def observer(node: NodeConfig = NODE) -> Observer:
    pods = IPv4Network("10.77.0.0/16")
    return Observer(
        node, Layout.for_node(node), store_of(WEB0, CLI0), Policies(), pods.__contains__, Egresses()
    )


def shown(
    table: t.Table, target: str, *fields: bytes, in_port: int = CLI0.ofport, **registers: int
) -> PacketIn:
    """A packet of the client in a table; registers by the names of ``agent.datapath.pipeline.registers``."""
    values: dict[int, int] = {}
    for name, value in registers.items():
        bits = getattr(r, name)
        number = bits.field.number
        values[number] = values.get(number, 0) | value << bits.first
    loaded = [m.reg(number, value) for number, value in values.items()]
    number = Layout.for_node(NODE).tables.index(table)
    metadata = m.match(m.in_port(in_port), *loaded, *fields)
    return PacketIn(0, tcp(CLIENT, 1000, target, 80), number, 0, 0, b"\0", metadata, b"", b"")


def steps(event: PacketIn, node: NodeConfig = NODE, *, by_host: bool = False) -> list[str] | None:
    found = observer(node).result(event, Packet(event.packet), CLI0.ofport, by_host=by_host)
    if found is None:
        return None
    sent_here = found.steps[0].component == "SpoofGuard"
    assert (found.node, found.role) == (NODE.name, "Sender" if sent_here else "Receiver")
    return [" ".join(map(str, msgspec.to_builtins(step).values())) for step in found.steps]


GATEWAY, TUNNEL = NODE.gateway_ofport, NODE.tunnel_ofport


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (
            shown(t.OUTPUT, WEB, TARGET_PORT=WEB0.ofport, INGRESS_CONJUNCTION=5),
            [SENT, f"NetworkPolicy IngressRule Forwarded {POLICY} ingress[0]", DELIVERED],
        ),
        (
            shown(t.OUTPUT, FAR, m.exact(f.TUN_DST, int(ip_address("192.0.2.2"))), TARGET_PORT=TUNNEL),
            [SENT, "Forwarding Output Forwarded 192.0.2.2"],
        ),
        (
            shown(t.OUTPUT, OUTSIDE, TARGET_PORT=TUNNEL, REMOTE_EGRESS=1),
            [SENT, "Egress ForwardedToEgressNode out 192.0.2.9 up2", "Forwarding Output Forwarded"],
        ),
        (shown(t.OUTPUT, OUTSIDE, TARGET_PORT=GATEWAY), [SENT, "Forwarding Output ForwardedOutOfNetwork"]),
        (shown(t.OUTPUT, "10.77.1.1", TARGET_PORT=GATEWAY), [SENT, "Forwarding Output Delivered"]),
        (
            shown(t.OUTPUT, OUTSIDE, m.exact(f.PKT_MARK, 3), TARGET_PORT=GATEWAY, in_port=TUNNEL),
            [RECEIVED, "Egress MarkedForSNAT out 192.0.2.9 up1", "Forwarding Output ForwardedOutOfNetwork"],
        ),
        (
            shown(t.INGRESS_METRIC, WEB, DENIED_CONJUNCTION=6, TARGET_PORT=WEB0.ofport, in_port=TUNNEL),
            [RECEIVED, "NetworkPolicy IngressMetric Rejected AntreaClusterNetworkPolicy:p away"],
        ),
        (
            shown(t.EGRESS_METRIC, WEB, DENIED_CONJUNCTION=7),
            [SENT, "NetworkPolicy EgressMetric Dropped AntreaClusterNetworkPolicy:p no"],
        ),
        (shown(t.EGRESS_METRIC, FAR, DENIED_CONJUNCTION=r.BY_HOLD), [SENT, "Forwarding Hold Dropped"]),
        (shown(t.EGRESS_METRIC, WEB, DENIED_CONJUNCTION=99), [SENT, "NetworkPolicy EgressMetric Dropped"]),
        (
            shown(t.INGRESS_RULE, WEB, TARGET_PORT=WEB0.ofport),
            [SENT, f"NetworkPolicy IngressDefaultRule Dropped {POLICY}"],
        ),
        (shown(t.EGRESS_RULE, WEB), None),  # the client is not isolated, and the packet goes on
        (
            shown(t.OUTPUT, WEB, m.exact(f.CT_NW_DST, int(ip_address("10.96.0.7"))),
                  m.exact(f.CT_NW_SRC, int(ip_address(CLIENT))), TARGET_PORT=WEB0.ofport),
            [SENT, f"LB Forwarded default/web-0 {WEB}", DELIVERED],
        ),
        (shown(t.ENDPOINT_DNAT, "10.96.0.7", NO_ENDPOINT=1), [SENT, "LB EndpointDNAT Rejected"]),
    ],
)  # fmt: skip
def test_steps(event: PacketIn, expected: list[str] | None) -> None:
    assert steps(event) == expected


def test_between_nodes_that_route_a_pod_is_behind_the_gateway() -> None:
    node = replace(NODE, tunnel_ofport=0, traffic_mode=TrafficMode.NO_ENCAP)
    assert steps(shown(t.OUTPUT, FAR, TARGET_PORT=GATEWAY), node) == [SENT, "Forwarding Output Forwarded"]


def test_kube_proxy_gets_what_is_for_a_service_and_has_no_endpoint_yet() -> None:
    found = steps(shown(t.OUTPUT, "10.96.0.7", TARGET_PORT=GATEWAY), by_host=True)
    assert found == [SENT, "Forwarding Output Forwarded", "LB kube-proxy Forwarded"]
    before = m.exact(f.CT_NW_DST, int(ip_address("10.96.0.7")))
    found = steps(shown(t.OUTPUT, OUTSIDE, before, TARGET_PORT=GATEWAY), by_host=True)
    assert found == [SENT, f"LB Forwarded {OUTSIDE}", "Forwarding Output ForwardedOutOfNetwork"]


async def test_a_hint_is_for_packets_that_no_rule_allows() -> None:
    event = shown(t.INGRESS_RULE, WEB, TARGET_PORT=WEB0.ofport)
    refused = observer().refused(event, Packet(event.packet))
    assert refused is not None
    assert await observer().hint(refused) == f"{OFPort(WEB0.ofport)} {CLIENT} TCP 80"
    event = shown(t.INGRESS_METRIC, WEB, DENIED_CONJUNCTION=6)
    assert observer().refused(event, Packet(event.packet)) is None


@pytest.mark.parametrize(
    ("kind", "allowed", "by_host", "dropped"),
    [
        ("stt", False, False, True),
        ("stt", True, False, False),
        ("stt", False, True, False),
        ("geneve", False, False, False),
        ("gre", False, False, False),
        ("", False, False, False),
    ],
)
def test_tcp_to_the_tunnel_port(kind: str, allowed: bool, by_host: bool, dropped: bool) -> None:
    node = replace(NODE, tunnel_type=kind, tunnel_port=80, tunnel_packets_from_pods=allowed)
    found = steps(shown(t.OUTPUT, OUTSIDE, TARGET_PORT=GATEWAY), node, by_host=by_host)
    assert (found == [SENT, "Forwarding TunnelGuard Dropped"]) == dropped
