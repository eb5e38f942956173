"""What goes out, and when, of what two nodes say."""

from __future__ import annotations

import time
from datetime import UTC, datetime

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from aggregator.correlation import Correlator
from aggregator.incidents import Incidents
from aggregator.metadata import REMEMBERED_SECONDS, Metadata
from apis.flow.record import EndReason, Flow, FlowType, RuleAction
from client.informer import Informer
from tests.aggregator.records import DESTINATION, SOURCE, START, from_destination, from_source, record, whole

both_orders = pytest.mark.parametrize("order", [1, -1])


class Bench:
    def __init__(self) -> None:
        self.out: list[Flow] = []
        self.incidents, self.metadata = Incidents(), Metadata("cluster")
        self.table = Correlator(self.metadata.enrich, self.out.append, self.incidents)

    def at(self, now: float, *records: Flow) -> list[Flow]:
        before = len(self.out)
        self.table.take(records, now)
        self.table.expire(now, 1000)
        return self.out[before:]


@both_orders
def test_a_connection_goes_out_as_soon_as_both_halves_are_there(order: int) -> None:
    bench = Bench()
    first, second = [from_source(10), from_destination(9)][::order]
    assert bench.at(0, first) == []
    [flow] = bench.at(1, second)
    assert (SOURCE | DESTINATION).items() <= msgspec.structs.asdict(flow).items()
    assert (flow.packet_delta_count, flow.packet_total_count_from_destination_node) == (10, 9)
    assert (flow.throughput_from_source_node, flow.reverse_throughput_from_destination_node) == (1600, 14400)


def test_counts_wait_for_the_active_timeout_and_an_end_does_not() -> None:
    bench = Bench()
    [first] = bench.at(0, whole(10))
    assert bench.at(5, whole(12, 2, 10), whole(15, 3, 15)) == bench.at(64) == []
    [second] = bench.at(65)
    [last] = bench.at(66, whole(16, 1, 20, flow_end_reason=EndReason.END_OF_FLOW))
    assert [flow.packet_delta_count for flow in (first, second, last)] == [10, 5, 1]
    assert bench.at(66 + 90) == list(bench.table.connections) == []


@given(st.lists(st.tuples(st.booleans(), st.integers(1, 50), st.sampled_from([0, 1, 20, 70])), min_size=1))
def test_no_packet_is_told_twice_or_never(reports: list[tuple[bool, int, int]]) -> None:
    bench, totals, now = Bench(), [0, 0], 0
    for side, packets, pause in reports:
        totals[side] += packets
        now += pause
        bench.at(now, (from_source, from_destination)[side](totals[side], packets, now))
    bench.at(now + 1000)
    assert sum(flow.packet_delta_count for flow in bench.out) == max(totals)
    assert sum(flow.reverse_octet_delta_count for flow in bench.out) == 1000 * max(totals)
    assert sum(flow.packet_delta_count_from_destination_node for flow in bench.out) == totals[1]


@both_orders
@pytest.mark.parametrize("apart", [-7200, 7200])
def test_clocks_apart_change_nothing_and_are_told(
    order: int, apart: int, caplog: pytest.LogCaptureFixture
) -> None:
    bench, start = Bench(), START + apart
    bench.at(0, *[from_source(), from_destination(10, 10, 5 + apart, flow_start_seconds=start)][::order])
    bench.at(5, from_destination(30, 20, 10 + apart, flow_start_seconds=start))
    bench.at(65)
    told = [(flow.flow_start_seconds, flow.flow_end_seconds, flow.throughput) for flow in bench.out]
    assert told == [(START, START + 5, 1600), (START, START + 10, 3200)]
    assert "'node1' and 'node2' are 7200 s apart" in caplog.text


@both_orders
def test_a_client_from_outside_keeps_its_address_across_nodes(order: int) -> None:
    arrival = record(flow_type=FlowType.FROM_EXTERNAL, source_ip="192.0.2.1", source_transport_port=5)
    arrival.proxy_snat_ip, arrival.proxy_snat_port = "10.10.1.2", 40000
    [flow] = Bench().at(0, *[arrival, from_destination()][::order])
    assert (flow.source_ip, flow.source_transport_port, flow.destination_pod_name) == ("192.0.2.1", 5, "api")
    assert flow.flow_type == FlowType.FROM_EXTERNAL


def test_ports_used_again_and_a_new_verdict_are_new_flows() -> None:
    again = {"flow_start_seconds": START + 3}
    denied = whole(1, ingress_network_policy_rule_action=RuleAction.DROP, **again)
    assert [flow.packet_delta_count for flow in Bench().at(0, whole(10), whole(2, **again), denied)] == [
        10,
        2,
        1,
    ]


def test_a_node_that_counts_anew_does_not_have_old_packets_told_again() -> None:
    bench = Bench()
    bench.at(0, from_source(1000), from_destination(1000))
    [flow] = bench.at(5, from_destination(0, flow_start_seconds=START + 9), from_source(1005, 5, 10))
    assert (flow.packet_total_count, flow.packet_delta_count) == (1005, 5)


def test_requests_that_both_nodes_see_are_told_once() -> None:
    halves = [
        half(app_protocol_name="http", http_vals=text)
        for text in "ab"
        for half in (from_source, from_destination)
    ]
    assert [flow.http_vals for flow in Bench().at(0, *halves)] == ["a", "b"]


def test_a_full_table_hands_its_oldest_on() -> None:
    bench = Bench()
    bench.table.capacity = 3
    early = bench.at(0, *(from_source(source_transport_port=port) for port in range(5)))
    assert [flow.source_transport_port for flow in early] == [0, 1]
    assert (len(bench.table.connections), bench.incidents.counts["evicted"]) == (3, 2)


async def listed(table: Informer, *objects: object) -> None:
    await table.list_started()
    await table.list_page([msgspec.Raw(msgspec.json.encode(each)) for each in objects])
    await table.list_finished()


def pod(name: str, created: int) -> object:
    metadata = {"name": name, "namespace": "backend", "uid": name, "labels": {"app": name}}
    return {
        "metadata": {**metadata, "creationTimestamp": datetime.fromtimestamp(created, UTC)},
        "spec": {"nodeName": "node2"},
        "status": {"podIPs": [{"ip": "10.10.2.3"}]},
    }


async def test_a_lone_half_goes_out_with_the_pod_that_had_the_address() -> None:
    bench = Bench()
    bench.metadata.with_labels = True
    await listed(bench.metadata.pods, pod("old", START - 100))
    await listed(bench.metadata.pods, pod("new", START + 2))
    assert (
        bench.at(0, from_source(), from_source(flow_start_seconds=START + 3, source_transport_port=1)) == []
    )
    told = [(flow.destination_pod_name, flow.destination_pod_labels) for flow in bench.at(10)]
    assert told == [("old", '{"app":"old"}'), ("new", '{"app":"new"}')]
    assert bench.incidents.counts["unpaired"] == 2

    bench.metadata.expire(time.monotonic() + REMEMBERED_SECONDS + 1)
    bench.metadata.with_labels = False
    [denied] = bench.at(11, from_source(egress_network_policy_rule_action=RuleAction.DROP))
    assert (denied.destination_pod_name, denied.destination_pod_labels) == ("new", "")


async def test_uids_are_looked_up() -> None:
    bench = Bench()
    bench.metadata.with_uids = True
    await listed(bench.metadata.nodes, {"metadata": {"name": "node1", "uid": "n"}})
    await listed(bench.metadata.services, {"metadata": {"name": "api", "namespace": "shop", "uid": "s"}})
    [flow] = bench.at(0, whole())
    assert (flow.source_node_uid, flow.destination_service_uid) == ("n", "s")


@both_orders
def test_the_domain_name_comes_from_the_source_node(order: int) -> None:
    [flow] = Bench().at(0, *[from_source(destination_domain_name="api.test"), from_destination()][::order])
    assert flow.destination_domain_name == "api.test"
