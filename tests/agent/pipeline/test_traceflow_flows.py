"""The flows of a trace: tables and priorities of Antrea v2.7, but for what no Kubernetes rule allows. What
they do to packets is in tests/e2e/test_traceflow.py."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.traceflow.flows import TraceflowFlows
from agent.features.traceflow.model import LiveTrafficFilter, Trace, TracedPacket
from agent.net.model import NodeConfig, TrafficMode
from apis.antrea.traceflows import TAGS
from tests.agent.pipeline.nodes import NODE1, WEB0, ip

TAG = 7
ROUTED = replace(NODE1, tunnel_ofport=0, traffic_mode=TrafficMode.NO_ENCAP)
PROXY = replace(NODE1, proxy=True)
HTTP = TracedPacket(4, None, ip("10.0.0.9"), 6, destination_port=80)
LIVE = Trace(TAG, live=True, catch=LiveTrafficFilter(WEB0, (HTTP,), received=False))
COPY = "clone(meter:257,controller(reason=no_match,id=1,userdata=00))"
OUT = "reg0=0x200000/0x600000"
TUNNEL, GATEWAY, GATEWAY_IP = (
    f"{OUT},reg1=0x8000",
    f"{OUT},reg1=0x8001",
    f"{OUT},reg1=0x8001,nw_dst=10.77.1.1",
)


def flows(programmer: FlowProgrammer) -> dict[str, list[str]]:
    """By table: priority, match and actions. ``show`` stands for a copy to the agent."""
    found: dict[str, list[str]] = {}
    for flow in programmer.flows(f"traceflow/{TAG}"):
        text = flow.format(programmer.layout.names).replace(COPY, "show")
        parts = re.fullmatch(r".*table=(\w+), priority=(\d+),(.*) actions=(.*)", text)
        assert parts is not None, text
        table, priority, match, actions = parts.groups()
        match = re.sub(r"^ip,|,?nw_tos=28", "", match)
        found.setdefault(table, []).append(f"{priority} {match} {actions}".replace("  ", " "))
    return found


def of(node: NodeConfig, trace: Trace, directory: Path) -> dict[str, list[str]]:
    programmer = FlowProgrammer("/nowhere", node, directory)
    TraceflowFlows(programmer, node).install(None, trace)
    return flows(programmer)


@pytest.mark.parametrize("trace", [Trace(TAG), LIVE, replace(LIVE, dropped_only=True)])
def test_what_is_denied_is_always_shown(trace: Trace, tmp_path: Path) -> None:
    found = of(NODE1, trace, tmp_path)
    assert found["EgressMetric"] == found["IngressMetric"] == ["202 reg0=0x400/0x400 show"]
    assert found["EgressRule"] == ["1 reg0=0x3/0xf show,goto_table:EgressDefaultRule"]
    assert found["IngressRule"] == ["1 show,goto_table:IngressDefaultRule"]


def test_a_made_up_packet_is_a_first_one_and_ends_in_front_of_its_pod(tmp_path: Path) -> None:
    found = of(NODE1, Trace(TAG), tmp_path)
    assert found["ConntrackState"] == [
        "191 goto_table:DNAT",
        "192 ct_state=+rpl+trk,ip set_field:0/0xff00->reg2",
    ]
    assert found["Output"] == [f"203 {TUNNEL} show,output:NXM_NX_REG1[]", f"202 {OUT} show"]


def test_real_traffic_goes_on_without_the_tag(tmp_path: Path) -> None:
    found = of(NODE1, LIVE, tmp_path)
    caught = (
        "190 ct_state=+new+trk,tcp,in_port=1,nw_dst=10.0.0.9,tp_dst=80 set_field:7->ip_dscp,goto_table:DNAT"
    )
    assert found["ConntrackState"] == [caught]
    on = "set_field:0->ip_dscp,output:NXM_NX_REG1[]"
    inspected = f"205 ct_mark=0x80/0x80,ip,{OUT} show,set_field:0->ip_dscp,resubmit(,Output)"
    assert found["Output"] == [f"203 {TUNNEL} show,output:NXM_NX_REG1[]", f"202 {OUT} show,{on}", inspected]
    found = of(NODE1, replace(LIVE, dropped_only=True), tmp_path)
    assert found["Output"] == [
        f"203 {TUNNEL} output:NXM_NX_REG1[]",
        f"202 {OUT} {on}",
        inspected.replace("show,", ""),
    ]


def test_traces_that_look_for_the_same_packets_get_one_each(tmp_path: Path) -> None:
    programmer = FlowProgrammer("/nowhere", NODE1, tmp_path)
    traces = TraceflowFlows(programmer, NODE1)
    received = replace(LIVE, catch=LiveTrafficFilter(WEB0, (HTTP,), received=True))
    for tag in TAGS:
        traces.install(tag, replace(LIVE if tag % 8 == 3 else received, tag=tag))
    wanted = [flow for tag in TAGS for flow in programmer.flows(f"traceflow/{tag}")]
    bodies = {flow.key: flow.body for flow in wanted}
    assert all(bodies[flow.key] == flow.body for flow in wanted), "one match, one meaning"
    kept = [text for text in flows(programmer)["L2ForwardingCalc"] if "ip_dscp" not in text]
    assert len(kept) == len(TAGS) - 1


@pytest.mark.parametrize(("node", "trace"), [(ROUTED, Trace(TAG)), (NODE1, Trace(TAG, by_host=True))])
def test_the_host_gets_what_it_has_to_route(node: NodeConfig, trace: Trace, tmp_path: Path) -> None:
    found = of(node, trace, tmp_path)["Output"]
    assert f"203 {GATEWAY} show,output:NXM_NX_REG1[]" in found
    assert f"204 {GATEWAY_IP} show" in found


def test_a_service_without_endpoints_is_shown(tmp_path: Path) -> None:
    """Who really asks one gets the usual answer."""
    nobody, answer = "202 reg0=0x4000/0x4000", "controller(reason=no_match,id=1,userdata=04)"
    assert of(PROXY, Trace(TAG), tmp_path)["EndpointDNAT"] == [f"{nobody} show"]
    assert of(PROXY, LIVE, tmp_path)["EndpointDNAT"] == [f"{nobody} show,{answer}"]
    assert "EndpointDNAT" not in of(NODE1, Trace(TAG), tmp_path)


def test_kube_proxy_gets_only_what_the_agent_does_not_balance(tmp_path: Path) -> None:
    found = of(PROXY, Trace(TAG, by_host=True), tmp_path)["Output"]
    assert f"203 ct_mark=0/0x10,ip,{GATEWAY} show,output:NXM_NX_REG1[]" in found
    assert f"202 {OUT} show" in found


def test_a_tag_belongs_to_who_had_it_last(tmp_path: Path) -> None:
    """A trace that ends late takes nothing from the next one."""
    programmer = FlowProgrammer("/nowhere", NODE1, tmp_path)
    traces = TraceflowFlows(programmer, NODE1)
    traces.install("old", Trace(TAG))
    traces.install("new", LIVE)
    traces.uninstall("old", TAG)
    assert flows(programmer)["ConntrackState"][0].startswith("190")
    traces.uninstall("new", TAG)
    assert flows(programmer) == {}
