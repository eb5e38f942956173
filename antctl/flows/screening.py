"""Set aside the recorded flows that a suggested policy must not allow unless the user asks for it."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final

from antctl.flows.printing import note
from antctl.flows.staged import UNCHECKED, MarkedFlow, StagedMarker, warning
from antctl.session import Session
from apis.flow.record import Flow

INCLUDE_FLAG: Final = "--include-would-drop"


def objections(session: Session, namespace: str, flows: Sequence[Flow]) -> list[str]:
    """Return for each flow the reason to leave it out, or ""."""
    marker = StagedMarker(session, namespace)
    marked = marker.mark(flows, seconds=math.inf)
    if marked.problem:
        note(marked.problem)
    if marker.forbidden:
        note("stagedpolicies cannot be listed, so flows that they would drop may be allowed")
    return [
        "could not be checked against staged policies" if _is_unchecked(each) else warning(each)
        for each in marked.flows
    ]


def _is_unchecked(flow: Flow) -> bool:
    return isinstance(flow, MarkedFlow) and flow.staged_verdict == UNCHECKED
