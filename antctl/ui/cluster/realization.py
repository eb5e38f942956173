"""Determine whether policies are realized on their nodes.

Most kinds report that in their status. A Kubernetes NetworkPolicy has none, so its PolicyState is used.
"""

from __future__ import annotations

from typing import NamedTuple

from antctl.ui.cluster.catalog import Policy
from antctl.ui.cluster.computed import Computed
from antctl.ui.cluster.states import States


class Standing(NamedTuple):
    tone: str
    word: str
    why: str = ""


REALIZED = Standing("good", "Realized")
UNASKED = Standing("off", "Checking")
UNSEEN = Standing("warn", "Pending", "The controller has not computed this version yet.")


class Realization:
    def __init__(self, states: States, computed: Computed) -> None:
        self._states = states
        self._computed = computed

    def of(self, policy: Policy) -> Standing:
        if policy.kind.gate in self._computed.off:
            return Standing("warn", "Ignored", f"The feature gate {policy.kind.gate} is off.")
        if policy.short != "netpol":
            return _by_status(policy)
        states = self._states.within(policy.namespace)
        if isinstance(states, str):
            return Standing("off", "Unknown", states) if states else UNASKED
        state = states.get(policy.uid)
        if state is None or state["metadata"]["generation"] != policy.value.metadata.generation:
            return UNSEEN
        if state["failures"]:
            return Standing("bad", "Failed", "; ".join(state["failures"]))
        if late := ", ".join(state["pendingNodes"]):
            return Standing(
                "warn",
                "Realizing",
                f"On {state['realizedNodes']} of {state['desiredNodes']} Nodes. Waiting for {late}.",
            )
        return REALIZED


def _by_status(policy: Policy) -> Standing:
    status = policy.value.status
    conditions = {each.type: each for each in status.conditions or ()} if status else {}
    if own := conditions.get("Realized"):
        phase, generation, why = own.reason, own.observed_generation, own.message
    elif getattr(status, "phase", ""):
        phase, generation = status.phase, status.observed_generation
        counted = f"On {status.current_nodes_realized} of {status.desired_nodes_realized} Nodes."
        why = " ".join([counted, *(each.message for kind, each in conditions.items() if kind != "Staged")])
    else:
        return UNSEEN
    if generation != policy.value.metadata.generation:
        return UNSEEN
    return REALIZED if phase == "Realized" else Standing("bad" if phase == "Failed" else "warn", phase, why)
