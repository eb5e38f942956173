"""Draw a packet's path as text: one block for each node that it crossed, followed by the outcome.

shop/client → shop/web

  node-1  ● sent by shop/client (10.10.1.2)
          │ through the tunnel to 172.31.0.2
  node-2  │ comes in
          ✗ dropped: no ingress rule allows it, and K8sNetworkPolicy:shop/web isolates the Pod
            drop reason: PolicyIsolation

Succeeded: Dropped on Node node-2 because …
"""

from __future__ import annotations

from typing import Any

from antctl.output.terminal import wrapped
from antctl.traceflow.ends import end_text
from antctl.traceflow.steps import reason_of, steps_of
from apis.antrea.traceflows import PORT_FAULTS

BEGIN, WAY, ARRIVED, STOPPED = "●", "│", "▼", "✗"
MARKS = {"Dropped": STOPPED, "Rejected": STOPPED, "Delivered": ARRIVED, "ForwardedOutOfNetwork": ARRIVED}
PROTOCOLS = {1: "ICMP", 6: "TCP", 17: "UDP", 58: "ICMPv6", 132: "SCTP"}

Document = dict[str, Any]


def drawn(trace: Document) -> str:
    spec, status = trace.get("spec", {}), trace.get("status", {})
    ends = [end_text(spec.get(end, {})) or "any" for end in ("source", "destination")]
    lines = [" → ".join(ends)]
    if packet := status.get("capturedPacket"):
        lines.append(f"captured: {packet_text(packet)}")
    results = status.get("results") or ()
    width = max((len(result.get("node", "")) for result in results), default=0)
    for number, result in enumerate(results):
        if not number:
            lines.append("")
        name = result.get("node", "")
        for place, step in enumerate(steps_of(result)):
            mark = MARKS.get(step.get("action", ""), WAY)
            if not number and not place and mark == WAY:
                mark = BEGIN
            lines.append(wrapped(f"  {name:{width}}  {mark} {step_text(step, ends[0])}", width + 6))
            name = ""
            if dropped := reason_of(step):
                lines.append(f"  {name:{width}}    drop reason: {dropped}")
    reason = status.get("reason")
    phase = status.get("phase") or "Pending"
    return "\n".join([*lines, "", wrapped(f"{phase}: {reason}", 0) if reason else phase]) + "\n"


def step_text(step: Document, source: str) -> str:
    component, action = step.get("component"), step.get("action")
    if component == "SpoofGuard":
        address = step.get("srcPodIP")
        return f"sent by {source}" + (f" ({address})" if address and address != source else "")
    if state := PORT_FAULTS.get(step.get("componentInfo", "")):
        return f"dropped: the port{' of ' + step['pod'] if step.get('pod') else ''} is {state}"
    if component == "NetworkPolicy":
        return _decision(step)
    if component == "LB" and action == "Rejected":
        return "rejected: the Service has no endpoint for it"
    if component == "LB":
        target = step.get("pod") or step.get("translatedDstIP")
        return f"the Service's endpoint is {target}" if target else "to kube-proxy, which finds an endpoint"
    if component == "Egress" and action == "Dropped":
        return f"dropped: Egress {step.get('egress')} has no working address"
    if component == "Egress":
        where = f" on Node {step['egressNode']}" if step.get("egressNode") else ""
        return f"leaves with {step.get('egressIP')} of Egress {step.get('egress')}{where}"
    if step.get("componentInfo") == "TunnelGuard":
        return "dropped: Pods may not send tunnel packets"
    if step.get("componentInfo") == "Hold":
        return "dropped by a hold: another Node has not confirmed the new Pod's address"
    if reason := reason_of(step):
        return f"dropped: {reason.description}"
    if action == "Received":
        return "comes in"
    if action == "Delivered":
        return f"delivered to {step['pod']}" if step.get("pod") else "delivered to the Node itself"
    if step.get("componentInfo") == "Multicluster":
        gateway = step.get("tunnelDstIP")
        return "to another cluster" + (f", through the gateway {gateway}" if gateway else "")
    if action == "ForwardedOutOfNetwork":
        return "leaves the pod network"
    if step.get("tunnelDstIP"):
        return f"through the tunnel to {step['tunnelDstIP']}"
    return "on to the host's routes" if action == "Forwarded" else f"{component}: {action}"


def _decision(step: Document) -> str:
    action, table = str(step.get("action", "")), str(step.get("componentInfo", ""))
    policy, rule = step.get("networkPolicy"), step.get("networkPolicyRule")
    word = "allowed" if action == "Forwarded" else action.lower()
    direction = "ingress" if table.startswith("Ingress") else "egress"
    if not policy and table.endswith("DefaultRule"):
        return f"{word}: no {direction} rule allows it"
    if not policy:
        return f"{word} by a policy that has gone meanwhile"
    if rule:
        return f"{word} by rule {rule} of {policy}"
    if table.endswith("DefaultRule"):
        return f"{word}: no {direction} rule allows it, and {policy} isolates the Pod"
    return f"{word} by {policy}" + (f" in tier {step['tier']}" if "tier" in step else "")


def packet_text(packet: Document) -> str:
    head: Document = packet.get("ipHeader") or packet.get("ipv6Header") or {}
    number = head.get("protocol") or head.get("nextHeader") or 0
    transport: Document = packet.get("transportHeader") or {}
    ports = transport.get("tcp") or transport.get("udp") or {}
    text = f"{PROTOCOLS.get(number, f'protocol {number}')} {packet.get('srcIP')} → {packet.get('dstIP')}"
    if ports:
        text += f", port {ports.get('srcPort')} → {ports.get('dstPort')}"
    return f"{text}, {packet.get('length', 0)} bytes"
