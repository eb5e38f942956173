"""Build the status of a LocalTraceflow, without the Pods and policies of other Namespaces."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from typing import Final

from msgspec.structs import replace

from apis.antrea.traceflows import Observation, Phase, Traceflow, TraceflowStatus
from controller.features.traceflow import outcome

HIDDEN_POD: Final = "(hidden)"
HIDDEN_POLICY: Final = "a policy of another Namespace"
# Errors of an agent that describe only the request. Others may quote flows.
_REQUEST_ERROR: Final = re.compile(
    r'Node: \S+, error: (failed to get the destination \w+: \w+ "\S+" not found'
    r"|(destination|source|invalid|the Pod) [\w ]+)"
)


def redact(trace: Traceflow, tier_of: Callable[[str], str], pod_ips: Collection[str]) -> TraceflowStatus:
    """Return the status that users of the Namespace ``trace.owner`` may see.

    ``tier_of`` returns the tier of a cluster policy, given as TYPE:NAME. ``pod_ips`` are the traced Pod's.
    """
    status = TraceflowStatus(trace.phase, start_time=trace.status.start_time)
    packet = trace.status.captured_packet
    # A packet from outside the pod network can carry the tag by chance.
    if packet is not None and (packet.src_ip in pod_ips or packet.dst_ip in pod_ips):
        status.captured_packet = packet
    if trace.results:
        status.results = tuple(
            replace(result, observations=tuple(_step(step, trace.owner, tier_of) for step in result.steps))
            for result in trace.results
        )
    status.reason = _reason(trace, status)
    return status


def _step(step: Observation, namespace: str, tier_of: Callable[[str], str]) -> Observation:
    visible = replace(
        step,
        pod=step.details.get("pod", step.pod),
        network_policy=step.details.get("networkPolicy", step.network_policy),
        network_policy_rule=step.details.get("networkPolicyRule", step.network_policy_rule),
        egress=step.details.get("egress", step.egress),
        egress_node=step.details.get("egressNode", step.egress_node),
        dst_mac="",
        details={},
    )
    if visible.pod and not visible.pod.startswith(f"{namespace}/"):
        visible.pod = HIDDEN_POD
    owners = _namespaces(visible.network_policy)
    if owners != {namespace}:
        visible.network_policy_rule = ""
        if owners:
            visible.network_policy = HIDDEN_POLICY
        elif tier := tier_of(visible.network_policy):
            visible.details = {"tier": tier}
    return visible


def _namespaces(text: str) -> set[str]:
    """Return the Namespaces of the policies that a text names as TYPE:NAMESPACE/NAME."""
    return set(re.findall(r"Policy:([^\s/]+)/", text))


def _reason(trace: Traceflow, visible: TraceflowStatus) -> str:
    reason = trace.status.reason
    if trace.phase == Phase.PENDING:
        return reason
    if trace.phase == Phase.SUCCEEDED:
        hint = reason.partition(outcome.HINT)[2]
        own_hint = hint if _namespaces(hint) == {trace.owner} else ""
        return outcome.ending(replace(trace, status=replace(visible, reason=own_hint)))
    if trace.phase != Phase.FAILED:
        return ""  # while it runs, the field holds an agent's hint
    if reason.startswith(outcome.TIMEOUT):
        return outcome.silence(replace(trace, status=visible))
    if not _REQUEST_ERROR.fullmatch(reason):
        return f"The trace failed on a Node. An administrator can read why in Traceflow {trace.metadata.name}"
    if reason.endswith("not found") and trace.spec.destination.namespace != trace.owner:
        return f"{reason}. Name a Pod of another Namespace by its IP address"
    return reason
