"""What-if marks the closing connections that recorded flows use, and says what it could not check."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from antctl.api.transport import TransportError
from antctl.repository import state
from antctl.whatif import preview, usage
from apis.flow.query import FlowSum
from computation.whatif.report import Report
from tests.support.whatif import antrea_policy, manifest, pod, policy

Preview = Callable[..., Report]

WEB, OLD_WEB = "web-5d9c7b6f4-x7k2p", "web-7c4b8d9f5-q2w4z"
CLUSTER = "".join(
    pod(name, f"app: {name[:3]}", 80).replace("spec: {", "spec: {nodeName: a, ")
    + f"status: {{podIPs: [{{ip: 10.0.0.{number}}}]}}\n"
    for number, name in enumerate((WEB, "db"), 2)
) + "".join(
    manifest("v1", "Node", name, "", "")
    + f"status: {{addresses: [{{type: InternalIP, address: 172.16.0.{number}}}]}}\n"
    for number, name in enumerate("ab", 1)
)
ISOLATE = policy("p", "policyTypes: [Ingress, Egress]")


def drop(rule: str, allowed: str = "") -> str:
    first = allowed and f"{{action: Allow, {allowed}}}, "
    return antrea_policy("p", f"egress: [{first}{{action: Drop, {rule}}}]")


def flow(source: str, destination: str, port: int = 80, protocol: int = 6, **fields: Any) -> FlowSum:
    for role, name, address in (("source", source, "10.0.0.2"), ("destination", destination, "10.0.0.3")):
        fields[f"{role}_ip"] = name if name[0].isdigit() else address
        if not name[0].isdigit():
            fields |= {f"{role}_pod_namespace": "shop", f"{role}_pod_name": name, f"{role}_node_name": "a"}
    return FlowSum(connections=2, destination_transport_port=port, protocol_identifier=protocol, **fields)


def to_domain(name: str) -> FlowSum:
    return flow(WEB, "192.0.2.1", destination_domain_name=name)


def answer(*flows: FlowSum, status: int = 200, **fields: object) -> object:
    return SimpleNamespace(
        status=status, body=msgspec.json.encode({"metadata": {}, "items": flows, **fields})
    )


@pytest.fixture
def marked(tmp_path: Path) -> Preview:
    def run(change: str, *answers: object) -> Report:
        states = []
        for text in (CLUSTER, CLUSTER + change):
            (tmp_path / "all.yaml").write_text(text)
            states.append(state.of_files(str(tmp_path)))
        found = preview.compare(*states)
        usage.mark(Mock(request=Mock(side_effect=answers)), found, *states)
        return found

    return run


BLOCK = drop("to: [{ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.0/30]}}]")
ONLY_DOMAIN = drop("", "to: [{fqdn: '*.example.com'}]")
ONE_OF_DOMAIN = drop("to: [{fqdn: '*.example.com'}]", "to: [{fqdn: a.example.com}]")


@pytest.mark.parametrize(
    ("change", "recorded", "certain"),
    [
        (ISOLATE, flow(WEB, "db"), True),
        (ISOLATE, flow(WEB, "db", 81), True),
        (ISOLATE, flow(OLD_WEB, "db"), True),
        (ISOLATE, flow("db", OLD_WEB, 0, 1), True),
        (ISOLATE, flow("192.0.2.1", "db"), True),
        (ISOLATE, flow("172.16.0.2", "db"), True),
        (ISOLATE, flow("172.16.0.1", "db"), None),  # the Pod's own Node
        (drop(""), flow("192.0.2.1", "db"), None),
        (drop("ports: [{port: 80}]"), flow(WEB, "db", 80, 17), None),
        (drop("protocols: [{icmp: {icmpType: 8}}]"), flow(WEB, "db", 0, 1), False),
        (BLOCK, flow(WEB, "192.0.2.4"), True),
        (BLOCK, flow(WEB, "192.0.2.3"), None),
        (ONLY_DOMAIN, to_domain("example.org"), True),
        (ONLY_DOMAIN, to_domain("a.example.com"), None),
        (ONLY_DOMAIN, to_domain(""), False),
        (ONE_OF_DOMAIN, to_domain("b.example.com"), True),
        (ONE_OF_DOMAIN, to_domain("a.example.com"), None),
    ],
)
def test_flow_marks_only_the_entry_that_includes_it(
    marked: Preview, change: str, recorded: FlowSum, certain: bool | None
) -> None:
    changes = marked(change, answer(recorded)).changes
    assert changes
    assert [each.in_use.certain for each in changes if each.in_use] == ([] if certain is None else [certain])


def test_flows_add_up_across_a_rollout(marked: Preview) -> None:
    found = marked(ISOLATE, answer(flow(WEB, "db", flow_end_seconds=60), flow(OLD_WEB, "db")))
    assert msgspec.to_builtins([each.in_use for each in found.changes if each.in_use]) == [
        {
            "certain": True,
            "connections": 4,
            "lastSeen": "1970-01-01T00:01:00Z",
            "example": f"shop/{WEB} → shop/db TCP/80",
        }
    ]


@pytest.mark.parametrize(
    ("response", "note"),
    [
        (answer(status=404), "not marked: no flow aggregator is installed"),
        (answer(status=403), "not marked: you may not read"),
        (TransportError("timed out"), "not marked: timed out"),
        (answer(items=1), "not marked: "),
        (answer(), "has no allowed flows"),
        (answer(problem="the disk is full"), "recent flows are missing: the disk is full"),
        (answer(flow(WEB, "db", flow_end_seconds=60)), "1970-01-01T00:00:00Z to 1970-01-01T00:01:00Z"),
        (answer(flow(WEB, "db"), more=True), "others may be in use"),
        (answer(flow("backup-29000000-x7k2p", "db")), "the flows of shop/backup were not checked"),
        (answer(flow(WEB, "db"), queryVersion=2), "unanswered connections are marked too: upgrade"),
        (answer(to_domain("")), "turn on flowExporter.domainNames"),
    ],
)
def test_note_says_what_was_checked(marked: Preview, response: object, note: str) -> None:
    assert any(note in each.message for each in marked(ONE_OF_DOMAIN, response).findings)


def test_no_flows_are_requested_if_nothing_closes(marked: Preview) -> None:
    assert marked(pod("new", "")).changes
