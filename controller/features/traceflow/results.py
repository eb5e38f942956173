"""Convert the agents' results to the form of Antrea v2.7 when a Traceflow ends.

Agents report more than upstream's do, and clients compare observations field by field. The additional values
move to ``details``. The controller does this, so the result is the same with agents of every version.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from msgspec.structs import replace

from apis.antrea.traceflows import PORT_FAULTS, Action, Component, NodeResult, Observation, Traceflow

PodLookup = Callable[[str], Awaitable[str]]
"""Returns NAMESPACE/NAME of the Pod with an IP address, or an empty string."""

_RULE_POSITION: Final = re.compile(r"(ingress|egress)\[\d+\]")


async def finalize(trace: Traceflow, find_pod: PodLookup | None) -> list[NodeResult]:
    """Return the results to store for a Traceflow that has ended."""
    results = []
    for result in trace.results:
        steps = []
        for reported in result.steps:
            if not trace.spec.source.pod and _precedes_capture(reported):
                continue
            moved = {key: getattr(reported, field) for field, key in _additional_fields(reported, result)}
            cleared = {field: "" for field, _ in _additional_fields(reported, result)}
            details = reported.details | {key: value for key, value in moved.items() if value}
            step = replace(reported, **cleared, details=details)
            if step.translated_dst_ip and not step.pod and find_pod is not None:
                step.pod = await find_pod(step.translated_dst_ip)  # an agent knows only its own Pods
            steps.append(step)
        results.append(replace(result, observations=tuple(steps)))
    return results


def _precedes_capture(step: Observation) -> bool:
    """Return whether an observation is of load balancing or an egress rule that forwarded the packet.

    These happen before a Traceflow without a source Pod tags the packet.
    """
    return step.action == Action.FORWARDED and (
        step.component == Component.LB or step.component_info == "EgressRule"
    )


def _additional_fields(step: Observation, result: NodeResult) -> Iterator[tuple[str, str]]:
    """Yield the attribute and the JSON key of each field that upstream leaves empty in this step."""
    if step.action == Action.DELIVERED or step.component_info in PORT_FAULTS:
        yield "pod", "pod"
    if step.component_info.endswith("DefaultRule"):
        yield "network_policy", "networkPolicy"
    if _RULE_POSITION.fullmatch(step.network_policy_rule):
        yield "network_policy_rule", "networkPolicyRule"
    if step.action == Action.MARKED_FOR_SNAT and not result.sent_here:
        yield "egress", "egress"
        yield "egress_node", "egressNode"
