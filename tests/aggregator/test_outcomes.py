"""The outcome of a connection: from one record, from those of two Nodes, and in the store."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from aggregator.correlation import OUTCOME_WAIT
from aggregator.sinks import columnar
from apis.flow.batch import Batch
from apis.flow.outcome import OUTCOMES, derive
from apis.flow.query import FlowQuery
from apis.flow.record import EndReason, Flow, RuleAction
from tests.aggregator.records import START, from_destination, from_source, whole
from tests.aggregator.store.shop import flow, put
from tests.aggregator.store.test_file import ports, store_in
from tests.aggregator.test_correlation import Bench, both_orders

IDLE, ACTIVE, END = EndReason


def seen(state: str, reason: int, sent: list[int], received: list[int], **more: Any) -> dict[str, Any]:
    """Return the fields of a record with packets of these sizes."""
    fields = {"tcp_state": state, "flow_end_reason": reason}
    for kind in ("total", "delta"):
        fields |= {f"packet_{kind}_count": len(sent), f"octet_{kind}_count": sum(sent)}
        fields |= {
            f"reverse_packet_{kind}_count": len(received),
            f"reverse_octet_{kind}_count": sum(received),
        }
    return fields | more


SYN = seen("SYN_SENT", ACTIVE, [60], [])
SILENCE = seen("SYN_SENT", IDLE, [60, 60], [])
SYN_ACK = seen("SYN_RECV", ACTIVE, [60], [60])
RESET = seen("CLOSE", END, [60], [40])
OPEN = seen("ESTABLISHED", ACTIVE, [60, 52], [60])
CASES = {
    "in the handshake": (SYN, "connecting"),
    "idle after its SYN": (SILENCE, "unanswered"),
    "still repeating its SYN": (SYN | {"flow_end_seconds": START + 15}, "unanswered"),
    "refused in the kernel": (RESET, "refused"),
    "refused over IPv6": (seen("CLOSE", END, [80], [60], destination_ip="fd00::1"), "refused"),
    "refused in userspace": (seen("TIME_WAIT", END, [60, 60], [40]), "refused"),
    "refused by a padded frame": (seen("TIME_WAIT", END, [60], [46]), "refused"),
    "open, without counters": (seen("ESTABLISHED", ACTIVE, [], []), "answered"),
    "closed, without counters": (seen("TIME_WAIT", END, [], []), ""),
    "reset by the server later": (seen("CLOSE", END, [60, 52], [60, 40]), "answered"),
    "reset by a scanner": (seen("CLOSE", END, [44, 40], [44]), "answered"),
    "reset after its counters restarted": (seen("TIME_WAIT", END, [152], [40]), ""),
    "one-way UDP": (seen("", IDLE, [60], [], protocol_identifier=17), ""),
    "UDP with a reply": (seen("", IDLE, [60], [40], protocol_identifier=17), "answered"),
    "dropped by a policy": (SILENCE | {"ingress_network_policy_rule_action": RuleAction.DROP}, ""),
}


@pytest.mark.parametrize(("fields", "expected"), CASES.values(), ids=CASES)
def test_one_record_proves_its_outcome(fields: dict[str, Any], expected: str) -> None:
    assert derive(whole(**fields)) == expected


async def test_a_store_without_the_column_derives_the_same_outcomes(tmp_path: Path) -> None:
    sizes = [], [40], [46], [60], [80], [40, 40], [60, 40], [39, 42]
    states = "", "SYN_SENT", "ESTABLISHED", "CLOSE", "TIME_WAIT"
    flows = [whole(**fields) for fields, _ in CASES.values()] + [
        whole(end=end, destination_ip=address, protocol_identifier=protocol, **seen(*values))
        for end, address, protocol in [(-1, "10.0.0.1", 6), (10, "fd00::1", 6), (11, "", 6), (0, "", 132)]
        for values in itertools.product(states, EndReason, sizes, sizes)
    ]
    flows = [replace(each, destination_transport_port=number) for number, each in enumerate(flows)]
    store = store_in(tmp_path)
    await put(store, *flows)
    store.close()
    with columnar.connect(str(store.path)) as database:
        database.execute("ALTER TABLE flows DROP outcome")
    rows = (await store.ask(FlowQuery(limit=10_000))).rows
    assert [each.outcome for _, each in reversed(rows)] == list(map(derive, flows))
    for name in OUTCOMES:
        expected = [number for number, each in enumerate(flows) if (derive(each) or "unknown") == name]
        assert await ports(store, outcome=name) == expected != []


async def test_failed_connections_have_their_own_sums(tmp_path: Path) -> None:
    store, udp = store_in(tmp_path), {"port": 53, "protocol_identifier": 17}
    tcp = [flow(outcome=each) for each in ("answered", "refused", "refused", "unanswered")]
    await put(store, *tcp, flow(**udp), flow(**udp, reverse_packet_total_count=0))
    sums = (await store.ask(FlowQuery(top="connections"))).rows
    assert sorted((each.destination_transport_port, each.outcome, each.connections) for _, each in sums) == [
        (53, "answered", 2),
        (80, "answered", 1),
        (80, "refused", 2),
        (80, "unanswered", 1),
    ]


def test_a_batch_keeps_outcomes() -> None:
    for names in ["refused"] * 2, ["", "answered"]:
        flows = [whole(outcome=each) for each in names]
        assert Batch.of(flows).flows() == flows


def outcomes(flows: list[Flow]) -> list[str]:
    return [each.outcome for each in flows]


@pytest.mark.parametrize(
    ("later", "expected"), [(OPEN, "answered"), (SILENCE, "unanswered"), (RESET, "refused")]
)
def test_a_handshake_goes_out_once_with_its_outcome(later: dict[str, Any], expected: str) -> None:
    for first, last in [
        ([whole(**SYN)], whole(**later)),
        ([from_source(**SYN)], from_source(**later)),
        ([from_source(**SYN), from_destination(**SYN)], from_source(**later)),
    ]:
        bench = Bench()
        bench.table.active = 1
        assert bench.at(0, *first) == bench.at(OUTCOME_WAIT - 1) == []
        assert outcomes(bench.at(OUTCOME_WAIT - 1, last)) == [expected]
        assert bench.out[0].packet_delta_count == last.packet_total_count
        assert bench.at(1000) == []


def test_a_handshake_without_another_record_is_not_lost() -> None:
    bench = Bench()
    assert outcomes(bench.at(0, whole(**SYN)) + bench.at(OUTCOME_WAIT)) == ["connecting"]
    bench.at(50, whole(**SYN, source_transport_port=1))
    bench.table.export_pending(10)
    assert outcomes(bench.out) == ["connecting"] * 2


@both_orders
@pytest.mark.parametrize(
    ("source", "destination", "expected"),
    [
        (RESET, RESET, "refused"),
        (SILENCE, SYN_ACK, "unanswered"),  # the reply was lost between the Nodes
        (OPEN, SYN, "answered"),
        (seen("TIME_WAIT", END, [], []), RESET, "refused"),  # the source's Node has no counters
        (RESET, seen("", IDLE, [60], [], ingress_network_policy_rule_action=RuleAction.REJECT), ""),
        (SYN, seen("", IDLE, [60], [], ingress_network_policy_rule_action=RuleAction.DROP), ""),
    ],
)
def test_two_nodes_give_one_outcome(order: int, source: Any, destination: Any, expected: str) -> None:
    assert outcomes(Bench().at(0, *[from_source(**source), from_destination(**destination)][::order])) == [
        expected
    ]


def test_a_late_answer_goes_out_at_once_and_no_reset_undoes_it() -> None:
    bench = Bench()
    for now, fields in enumerate([SILENCE, OPEN, seen("TIME_WAIT", END, [60], [40])]):
        bench.at(now, whole(**fields))
    assert outcomes(bench.out) == ["unanswered", "answered", "answered"]
