"""What the observations of the nodes mean, in a sentence."""

from __future__ import annotations

import itertools

import msgspec
import pytest

from apis.antrea.traceflows import (
    Action,
    Component,
    End,
    NodeResult,
    Observation,
    Traceflow,
    TraceflowSpec,
    TraceflowStatus,
)
from controller.features.traceflow import outcome

CLIENT, WEB = End("shop", "client"), End("shop", "web")
SENT = Observation(Component.SPOOF_GUARD, action=Action.FORWARDED)
RECEIVED = Observation(Component.FORWARDING, action=Action.RECEIVED)
TUNNEL = Observation(Component.FORWARDING, "Output", Action.FORWARDED, tunnel_dst_ip="172.31.0.2")
ROUTED = Observation(Component.FORWARDING, "Output", Action.FORWARDED)
TO_HOST = Observation(Component.LB, "kube-proxy", Action.FORWARDED)
DELIVERED = Observation(Component.FORWARDING, "Output", Action.DELIVERED, pod="shop/web")
NOBODY = Observation(Component.LB, "EndpointDNAT", Action.REJECTED)
OUT = Observation(Component.FORWARDING, "Output", Action.OUT_OF_NETWORK)
SNAT = Observation(Component.EGRESS, action=Action.MARKED_FOR_SNAT, egress="out", egress_ip="172.31.0.9")


def decision(
    table: str, action: Action, policy: str = "K8sNetworkPolicy:shop/web", rule: str = ""
) -> Observation:
    return Observation(
        Component.NETWORK_POLICY, table, action, network_policy=policy, network_policy_rule=rule
    )


ISOLATED = decision("IngressDefaultRule", Action.DROPPED)
NATIVE = decision("EgressMetric", Action.REJECTED, "AntreaNetworkPolicy:x/p", "away")


def trace(*nodes: tuple[Observation, ...], reason: str = "", **spec: object) -> Traceflow:
    results = tuple(NodeResult(f"node-{number}", observations=steps) for number, steps in enumerate(nodes, 1))
    wanted = TraceflowSpec(**{"source": CLIENT, "destination": WEB, **spec})  # type: ignore[arg-type]
    return Traceflow(spec=wanted, status=TraceflowStatus("Running", reason, results=results or None))


@pytest.mark.parametrize(
    ("nodes", "reason", "ending"),
    [
        ([(SENT, DELIVERED)], "", "Delivered to Pod shop/web on Node node-1"),
        ([(SENT, TUNNEL), (RECEIVED, DELIVERED)], "", "Delivered to Pod shop/web on Node node-2"),
        ([(SENT, OUT)], "", "Leaves the pod network on Node node-1"),
        (
            [(SENT, TUNNEL), (RECEIVED, SNAT, OUT)],
            "",
            "Leaves the pod network on Node node-2 with the address 172.31.0.9 of Egress out",
        ),
        (
            [(SENT, Observation(Component.EGRESS, action=Action.DROPPED, egress="out"))],
            "",
            "Dropped on Node node-1 because Egress out has no working address and sets strictEnforcement: "
            "see `kubectl describe egress out`",
        ),
        ([(SENT, NATIVE)], "", "Rejected on Node node-1 by the egress rule away of AntreaNetworkPolicy:x/p"),
        (
            [(SENT, TUNNEL), (RECEIVED, ISOLATED)],
            "rule ingress[0] allows others",
            "Dropped on Node node-2 because no ingress rule allows it and the Pod is isolated by "
            "K8sNetworkPolicy:shop/web. What comes closest: rule ingress[0] allows others",
        ),
        (
            [(SENT, decision("IngressMetric", Action.DROPPED, ""))],
            "",
            "Dropped on Node node-1 by an ingress rule of a policy that has gone meanwhile",
        ),
    ],
)  # fmt: skip
def test_an_end(nodes: list[tuple[Observation, ...]], reason: str, ending: str) -> None:
    """Only all of it is complete, and nodes report in any order."""
    whole = trace(*nodes, reason=reason)
    for results in itertools.permutations(whole.results):
        found = msgspec.structs.replace(whole, status=msgspec.structs.replace(whole.status, results=results))
        assert outcome.complete(found)
        assert outcome.ending(found) == ending
    for one in whole.results if len(nodes) > 1 else ():
        part = msgspec.structs.replace(whole, status=msgspec.structs.replace(whole.status, results=(one,)))
        assert not outcome.complete(part)


@pytest.mark.parametrize(
    ("destination", "who"), [(End("shop", service="web"), "Service shop/web"), (WEB, "the Service")]
)
def test_a_service_that_nobody_answers_for(destination: End, who: str) -> None:
    found = trace((SENT, NOBODY), destination=destination)
    assert outcome.complete(found)
    assert outcome.ending(found).startswith(f"Rejected on Node node-1 because {who} has no endpoint for it")


@pytest.mark.parametrize(
    ("found", "meaning"),
    [
        (trace(), "antrea-agent on the Node of Pod shop/client has reported nothing"),
        (trace((RECEIVED, DELIVERED)), "antrea-agent on the Node of Pod shop/client has reported nothing"),
        (trace((SENT, TUNNEL)), "left Node node-1 through the tunnel to 172.31.0.2, and no Node has seen it"),
        (trace((SENT, ROUTED)), "left Node node-1 for another Node, and no Node has seen it arrive"),
        (trace((SENT, ROUTED, TO_HOST)), "AntreaProxy does not balance the packet, which went to kube-proxy"),
        (trace(live_traffic=True, timeout=7), "no packet of a new connection that matches came within 7 s"),
        (trace(live_traffic=True, dropped_only=True), "matches was dropped within 20 s"),
        (trace(live_traffic=True, dropped_only=True), "nor do packets with a spoofed source"),
    ],
)  # fmt: skip
def test_a_silence(found: Traceflow, meaning: str) -> None:
    assert not outcome.complete(found)
    assert outcome.silence(found).startswith("Traceflow timeout: ")
    assert meaning in outcome.silence(found)


def test_of_live_traffic_that_is_dropped_one_node_knows_enough() -> None:
    assert outcome.complete(trace((RECEIVED, ISOLATED), live_traffic=True, dropped_only=True))
    assert not outcome.complete(trace((RECEIVED, ISOLATED), live_traffic=True))
    assert outcome.complete(trace((RECEIVED, ISOLATED), live_traffic=True, source=End()))
