"""Decide from the Nodes' results whether a Traceflow is complete, and describe its outcome or timeout."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from apis.antrea.drops import BY_WORD
from apis.antrea.traceflows import (
    DENIED,
    ENDS,
    HOLD,
    PORT_FAULTS,
    TO_OTHER_CLUSTER,
    TUNNEL_GUARD,
    Action,
    Component,
    End,
    NodeResult,
    Observation,
    Traceflow,
)

TIMEOUT: Final = "Traceflow timeout"  # Antrea's message; an explanation is appended
HINT: Final = ". What comes closest: "
AGENTS: Final = "`kubectl -n kube-system get pods -l component=antrea-agent -o wide` shows whether it runs"


def complete(trace: Traceflow) -> bool:
    """Return whether all expected results have arrived."""
    if trace.spec.live_traffic and trace.spec.dropped_only:
        return bool(trace.results)
    begun = any(result.sent_here for result in trace.results) or not trace.spec.source.pod
    return begun and any(result.ends_here for result in trace.results)


def ending(trace: Traceflow) -> str:
    """Describe what happened to the packet of a completed Traceflow."""
    steps = [(node, step) for node, step in _steps(trace) if step.action in ENDS]
    if not steps:
        return ""
    # Prefer a drop or reject over any other final observation.
    node, step = next((found for found in steps if found[1].action in DENIED), steps[-1])
    if step.action in DENIED:
        # While it runs, an agent may have written which rules nearly allow the packet.
        hint = HINT + trace.status.reason if trace.status.reason else ""
        return f"{step.action} on Node {node} {_denial_cause(step, trace.spec.destination)}{hint}"
    if step.action == Action.DELIVERED:
        return (
            f"Delivered to Pod {step.pod} on Node {node}" if step.pod else f"Delivered to Node {node} itself"
        )
    if step.component_info == TO_OTHER_CLUSTER:
        return f"Leaves Node {node} for another cluster"
    egress = next((one for _, one in _steps(trace) if one.action == Action.MARKED_FOR_SNAT), None)
    address = f" with the address {egress.egress_ip} of Egress {egress.egress}" if egress is not None else ""
    return f"Leaves the pod network on Node {node}{address}"


def _denial_cause(step: Observation, destination: End) -> str:
    if state := PORT_FAULTS.get(step.component_info):
        port = f"the port of Pod {step.pod}" if step.pod else "a port on its path"
        return (
            f"because {port} is {state}. The agent repairs the Node's side of a port, and `antctl status` "
            "says if it cannot"
        )
    if step.component == Component.LB:
        service = f"Service {destination}" if destination.service else "the Service"
        return (
            f"because {service} has no endpoint for it: none is ready, or none on this Node if its traffic "
            "policy is Local"
        )
    if step.component == Component.EGRESS:
        return (
            f"because Egress {step.egress} has no working address and sets strictEnforcement: "
            f"see `kubectl describe egress {step.egress}`"
        )
    if step.component_info == TUNNEL_GUARD:
        return (
            "because it looks like a packet of the tunnels between Nodes, which Pods may not send: "
            "use another port, or see allowTunnelPacketsFromPods in antrea-agent.conf"
        )
    if step.component_info == HOLD:
        return (
            "by a hold: the Pod on this Node is new, and another Node has not confirmed its address. "
            "`antctl status` names that Node"
        )
    if step.component == Component.FORWARDING and (reason := BY_WORD.get(step.component_info)):
        return f"with the reason {reason}. {reason.description.removesuffix('.')}"
    direction = "ingress" if step.component_info.startswith("Ingress") else "egress"
    if not step.network_policy:
        return f"by an {direction} rule of a policy that has gone meanwhile"
    if step.component_info.endswith("DefaultRule"):
        return f"because no {direction} rule allows it and the Pod is isolated by {step.network_policy}"
    rule = f"the {direction} rule {step.network_policy_rule}" if step.network_policy_rule else "a rule"
    tier = f" in tier {step.details['tier']}" if "tier" in step.details else ""
    return f"by {rule} of {step.network_policy}{tier}"


def silence(trace: Traceflow) -> str:
    """Return the timeout message with its likely cause."""
    return f"{TIMEOUT}: {_silence(trace)}"


def _silence(trace: Traceflow) -> str:
    spec, seconds = trace.spec, trace.spec.seconds
    if spec.live_traffic and not trace.results:
        what = "was dropped" if spec.dropped_only else "came"
        return (
            f"no packet of a new connection that matches {what} within {seconds} s. "
            "Connections that were open before do not count, nor do packets with a spoofed source"
        )
    sender = next((result for result in trace.results if result.sent_here), None)
    if sender is None:
        end = spec.source if spec.source.pod else spec.destination
        return f"the antrea-agent on the Node of Pod {end} has reported nothing; {AGENTS}"
    return _lost(sender)


def _lost(sender: NodeResult) -> str:
    """Describe a packet that left the sender's pipeline and was not observed again."""
    last = sender.steps[-1]
    if last.component == Component.LB:
        return (
            f"AntreaProxy does not balance the packet, which went to kube-proxy on the host of Node "
            f"{sender.node}, and no Node has seen it come back: the Service may not have this port, or no "
            "endpoint, or one in the network of a Node, or kube-proxy does not run"
        )
    if last.tunnel_dst_ip:
        way = f"through the tunnel to {last.tunnel_dst_ip}"
        hint = "something between the Nodes may drop tunnelled packets"
    else:
        way, hint = "for another Node", "a router between the Nodes may not know the way to Pods"
    return (
        f"the packet left Node {sender.node} {way}, and no Node has seen it arrive: {hint}, or the "
        f"antrea-agent there does not answer; {AGENTS}"
    )


def _steps(trace: Traceflow) -> Iterator[tuple[str, Observation]]:
    """Yield each observation of the Traceflow with the name of its node."""
    for result in trace.results:
        for step in result.steps:
            yield result.node, step
