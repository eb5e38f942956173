"""When records are due, what they say, and what is dropped."""

from __future__ import annotations

import ipaddress
import json
import time
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.core.nodes.objects import NodeFacts
from agent.core.providers import UsedEgress
from agent.core.services.objects import read_service
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline.registers import DROP_REASON
from agent.datapath.pipeline.tables import DROPPED, Layout
from agent.features.flowexport import backlog, denied
from agent.features.flowexport.connection import Connection, Way, reverse
from agent.features.flowexport.describing import Describer
from agent.features.flowexport.history import Rules
from agent.features.flowexport.http import requests
from agent.net.frame import frame
from agent.net.model import Direction, OFPort, PolicyReference, PolicyRule
from aggregator.redaction import redact
from apis.antrea.drops import DropReason
from apis.flow import words
from apis.flow.record import EndReason, FlowType
from tests.agent.flowexport.parts import POD, Parts, dropped, packed
from tests.agent.packets.events import packet_in
from tests.agent.pipeline.nodes import NODE1

IDLE, ACTIVE, END = EndReason


def test_a_connection_is_told_when_active_when_idle_and_when_it_ends() -> None:
    parts, told = Parts(active=3, idle=5), []
    connection = parts.open(1)
    for second in range(30):
        if second in (1, 2, 3, 4, 5, 20):
            parts.tracker.update(
                connection, (second + 1, 60, 0, 0), "CLOSE" if second == 20 else "ESTABLISHED"
            )
        told += [(second, flow.flow_end_reason, flow.packet_delta_count) for flow in parts.due()]
    assert told == [(2, ACTIVE, 3), (5, ACTIVE, 3), (10, IDLE, 0), (21, END, 15)]


@pytest.mark.parametrize("closes", range(1, 7))
def test_the_final_record_has_the_last_packets_whenever_the_connection_closes(closes: int) -> None:
    parts, flows = Parts(active=3), []
    connection = parts.open(1)
    for second in range(12):
        if second <= closes:
            state = "TIME_WAIT" if second == closes else "ESTABLISHED"
            parts.tracker.update(connection, (second + 1, 60, 0, 0), state)
        flows += parts.due()
    (last,) = [flow for flow in flows if flow.tcp_state == "TIME_WAIT"]
    assert (last.flow_end_reason, last.packet_delta_count) == (END, closes % 3 + 1)


def test_a_closed_connection_that_keeps_counting_is_still_exported() -> None:
    parts, exported = Parts(active=3), []
    connection = parts.open(1)
    for second in range(10):
        parts.tracker.update(connection, (second + 1, 60, 0, 0), "CLOSE")
        exported += [(second, flow.flow_end_reason) for flow in parts.due()]
    assert exported == [(4, ACTIVE), (9, ACTIVE)]


@given(st.lists(st.integers(0, 3)), st.integers(1, 5), st.integers(1, 5))
def test_deltas_add_up_however_seldom_the_collector_takes_records(
    steps: list[int], active: int, idle: int
) -> None:
    parts, flows = Parts(active, idle), []
    connection = parts.open(1)
    for packets in steps:
        if packets:
            parts.tracker.update(connection, (connection.counts[0] + packets, 60, 0, 0), "ESTABLISHED")
        else:
            flows += parts.due()
    parts.tracker.end(connection)
    assert sum(flow.packet_delta_count for flow in flows + parts.due()) == 1 + sum(steps)
    assert len(parts.backlog) == 0


def test_a_flood_of_denied_packets_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(denied, "MOST", 3)
    parts, before = Parts(), dropped("denied")
    store = denied.Denied(parts.tracker, Layout.for_node(NODE1), parts.losses)
    for port in (1, 2, 3, 4, 5, 1):
        packet = frame(
            bytes(6), bytes(6), packed(POD), packed("192.0.2.9"), 17, port.to_bytes(4) + bytes(4), 64
        )
        store.handle(PacketIn(0, packet, 0, 0, 0, b"", b"", b"", b""))
    parts.tracker.begin_poll()
    assert [flow.packet_delta_count for flow in parts.due()] == [2, 1, 1]
    assert dropped("denied") - before == 2


@pytest.mark.parametrize(
    ("reason", "verdict", "egress"),
    [
        (DropReason.STRICT_EGRESS, "dropped by a strict Egress", "out"),
        (DropReason.UNREACHABLE_CLUSTER, "dropped by the ClusterSet", ""),
    ],
)
def test_a_drop_without_a_policy_has_a_record_with_its_reason(
    reason: DropReason, verdict: str, egress: str
) -> None:
    parts, layout = Parts(), Layout.for_node(NODE1)
    parts.tracker.describer = Describer(
        "node-1", parts.pods, parts.places, egress=lambda *_: UsedEgress("out", "", "")
    )
    packet = frame(bytes(6), bytes(6), packed(POD), packed("192.0.2.9"), 17, bytes(8), 64)
    event = packet_in(packet, {2: reason.code << DROP_REASON.first}, table=layout.number(DROPPED))
    denied.Denied(parts.tracker, layout, parts.losses).handle(event)
    parts.tracker.begin_poll()
    (flow,) = parts.due()
    assert flow.egress_name == egress
    for shown in (flow, redact(flow, {"shop"})):
        assert words.drop_reason(shown) is reason
        assert words.verdict(shown).startswith(verdict)
        assert not any(each.isolates for each in words.decisions(shown))


def rule(name: str) -> PolicyRule:
    pods, policy = frozenset([OFPort(3)]), PolicyReference("K8sNetworkPolicy", "x", name, "")
    return PolicyRule(name, policy, Direction.INGRESS, frozenset(), pods, isolated=pods)


def test_an_id_that_is_used_again_names_the_rule_of_the_connections_time() -> None:
    rules, moments = Rules(), [time.monotonic()]
    for name in "old", "new":
        rules.follow(name, rule(name), 2)
        moments.append(time.monotonic())
        rules.follow(name, None, None)
    found = [rules.at(2, moment) for moment in (*moments, moments[-1] + 60)]
    assert [one and one.policy for one in found] == [None, "old", "new", None]


def test_of_several_isolating_policies_the_default_deny_is_named() -> None:
    rules, named = Rules(), []
    for one in rule("c"), rule("b"), replace(rule("a"), staged=True), replace(rule("deny"), action=None):
        rules.follow(one.id, one, None)
        named.append(rules.isolating(Direction.INGRESS, OFPort(3)).policy)
    assert named == ["c", "b", "b", "deny"]


async def cluster() -> Parts:
    parts, address = Parts(), (ipaddress.ip_address("192.0.2.2"),)
    await parts.places.set_nodes([NodeFacts("far", address, address, (ipaddress.ip_network("10.9.0.0/24"),))])
    service = {
        "metadata": {"namespace": "x", "name": "db"},
        "spec": {"clusterIP": "10.96.0.5", "ports": [{"port": 80}]},
    }
    parts.places.follow_service("x/db", None, read_service(json.dumps(service).encode()))
    return parts


def between(source: str, destination: str) -> Connection:
    return Connection((6, packed(source), 999, packed(destination), 80), packed(destination), 80, 1)


@pytest.mark.parametrize(
    ("source", "destination", "kind"),
    [
        (POD, "10.9.0.7", FlowType.INTER_NODE),
        ("10.9.0.1", POD, FlowType.INTER_NODE),
        (POD, "192.0.2.2", FlowType.TO_EXTERNAL),
        ("192.0.2.9", "10.9.0.7", FlowType.FROM_EXTERNAL),
        (POD, "10.9.0.1", None),
        ("10.9.0.7", "192.0.2.9", None),  # it leaves by an Egress IP of this node
    ],
)
async def test_flow_types(source: str, destination: str, kind: FlowType | None) -> None:
    flow = (await cluster()).tracker.describer.describe(between(source, destination), None, None)
    assert (flow and flow.flow_type) == kind


async def test_what_kube_proxy_balances_is_one_flow_with_its_service() -> None:
    parts, first, second = await cluster(), between(POD, "10.96.0.5"), between(POD, "10.9.0.7")
    ways: tuple[Way, Way] = first.asked, reverse(second.asked)
    describer = Describer("node-1", parts.pods, parts.places, dict.fromkeys(ways, ways).get)
    assert describer.describe(first, None, None) is None
    flow = describer.describe(second, None, None, from_host=True)
    assert (flow.destination_ip, flow.destination_service_port_name) == ("10.9.0.7", "x/db")


async def test_kube_proxys_masquerading_to_a_local_pod_is_the_proxy_snat() -> None:
    parts, gateway = await cluster(), str(NODE1.gateway_ips[0])
    connection = between(gateway, POD)
    ways = (6, packed("192.0.2.9"), 5000, packed("192.0.2.1"), 30080), reverse(connection.asked)
    describer = Describer("node-1", parts.pods, parts.places, dict.fromkeys(ways, ways).get)
    flow = describer.describe(connection, None, None, from_host=True)
    assert (flow.source_ip, flow.source_transport_port) == ("192.0.2.9", 5000)
    assert (flow.proxy_snat_ip, flow.proxy_snat_port) == (gateway, 999)


@pytest.mark.parametrize(
    ("destination", "named"), [("192.0.2.9", True), ("192.0.2.2", True), ("10.9.0.7", False)]
)
async def test_the_egress_is_named_for_external_hosts_and_nodes(destination: str, named: bool) -> None:
    parts, egress = await cluster(), ("web", "192.0.2.100", "far", "uid")
    describer = Describer("node-1", parts.pods, parts.places, egress=lambda *_: UsedEgress(*egress))
    flow = describer.describe(between(POD, destination), None, None)
    fields = flow.egress_name, flow.egress_ip, flow.egress_node_name, flow.egress_uid
    assert fields == (egress if named else ("",) * 4)


def event(number: int, port: int = 1, **http: str) -> bytes:
    ends = {"src_ip": POD, "src_port": port, "dest_ip": "192.0.2.9", "dest_port": 80}
    return json.dumps({**ends, "tx_id": number, "http": http}).encode()


async def exported(*events: bytes) -> dict[str, dict[str, str]]:
    parts = Parts()
    waiting = requests.Requests(parts.tracker, parts.losses)
    for line in events:
        waiting.take(line)
    parts.tracker.begin_poll()
    parts.open(1)
    await waiting.join()
    flows = parts.due()
    assert sum(flow.octet_delta_count for flow in flows) == 60
    assert max(len(flow.http_vals.encode()) for flow in flows) < 16_384
    return {key: value for flow in flows for key, value in json.loads(flow.http_vals).items()}


async def test_headers_stay_text_and_are_cut() -> None:
    odd = '=cmd|"x",\r\n\0}'
    found = await exported(
        event(0, http_user_agent=odd), event(1, **dict.fromkeys(requests.LIMITS, "😀" * 250_000))
    )
    assert found["0"]["http_user_agent"] == odd
    assert found["1"]["url"].endswith("😀...")
    assert len(json.dumps(found["1"])) < 2000


@pytest.mark.parametrize(("module", "limit"), [(backlog, "HTTP_BYTES"), (requests, "WAITING")])
async def test_each_request_is_exported_or_counted(
    module: object, limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, limit, 50_000)
    before = dropped("http")
    found = await exported(b"}", event(0, port=2), *map(event, range(998)))
    assert 300 < len(found) == 1000 - (dropped("http") - before) < 500
