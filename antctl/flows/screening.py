"""Find the recorded flows that a suggested policy must not allow unless the user asks for it.

The store also has flows from before a policy was enforced, so enforced policies count as well as staged ones.
The controller's answer comes first, because it knows all objects. The model answers for Pods that are gone.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from antctl.flows.printing import note
from antctl.flows.replay import Replay
from antctl.flows.staged import UNCHECKED, MarkedFlow, StagedMarker, warning
from apis.flow.query import HIDDEN
from apis.flow.record import Flow


def objections(marker: StagedMarker, current: Replay, flows: Sequence[Flow]) -> list[str]:
    """Return for each flow the reason to leave it out, or "". Raises TooComplex."""
    marked = marker.mark(flows, seconds=math.inf)
    if marked.problem or marker.forbidden:
        note(
            f"{marked.problem or 'stagedpolicies cannot be listed'}; using recorded labels, and the policies "
            "that you may read in this Namespace and at cluster scope"
        )
    return [warning(each) or _objection(marker, current, each) for each in marked.flows]


def _objection(marker: StagedMarker, current: Replay, flow: Flow) -> str:
    unchecked = isinstance(flow, MarkedFlow) and flow.staged_verdict == UNCHECKED
    if (denial := current.denial(flow)) and (unchecked or not marker.confirms(flow)):
        return f"would be dropped, because {denial}"
    hidden = HIDDEN in (flow.source_pod_name, flow.destination_pod_name)
    if unchecked and (hidden or not current.allows(flow)):
        return "could not be checked against staged policies"
    return ""
