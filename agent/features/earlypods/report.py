"""Decide which Pods without a port to report, and build the condition PodsProtected."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from agent.core.problems import Problem
from agent.features.earlypods.pods import NetworkedPod
from apis.antrea.agentinfos import NOT_ATTACHABLE, NOT_CONNECTED, AgentCondition, unprotected_message
from runtime.loopclock import loop_time

GRACE = 20.0  # seconds in which kubelet reports that a Pod has ended, or has a new sandbox


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Why a Pod is not attached."""

    reason: str
    text: str  # the cause and the remedy


OTHER_PLUGIN = Obstacle(
    "NotConnected",
    f"{NOT_CONNECTED}, usually because another CNI plugin started them. They bypass policies, or have no "
    "network. Recreate them.",
)


def not_attachable(cause: str) -> Obstacle:
    remedy = "Recreate such Pods, for example with antctl install --restart-unprotected-pods."
    return Obstacle(NOT_ATTACHABLE, f"{cause}. {remedy}")


class Report:
    def __init__(self) -> None:
        self._since: dict[NetworkedPod, float] = {}
        self._lasting: dict[NetworkedPod, Obstacle] = {}
        self._undecided: set[NetworkedPod] | None = None  # the Pods of the first check that are within GRACE

    def update(self, obstacles: Mapping[NetworkedPod, Obstacle]) -> None:
        """Record the result of a check of all Pods."""
        now = loop_time()
        self._since = {pod: self._since.get(pod, now) for pod in obstacles if pod.is_running}
        self._lasting = {pod: obstacles[pod] for pod, since in self._since.items() if now - since >= GRACE}
        recent = self._since.keys() - self._lasting.keys()
        self._undecided = recent if self._undecided is None else self._undecided & recent

    def problems(self) -> set[Problem]:
        return {
            Problem(pod.key, pod.uid, "PodNotProtected", f"No network policy applies to this Pod. {why.text}")
            for pod, why in self._lasting.items()
        }

    def failed_condition(self) -> dict[str, str]:
        """Return the condition only if it is false, so that a Pod that is starting never fails a check."""
        return self.condition() if self._lasting else {}

    def condition(self) -> dict[str, str]:
        condition = {"type": AgentCondition.PODS_PROTECTED.value}
        if self._lasting:
            # An obstacle that concerns the whole Node comes first, because restarting Pods would not help.
            why = min(self._lasting.values(), key=lambda each: (each.reason == NOT_ATTACHABLE, each.text))
            message = unprotected_message(why.text, [pod.key for pod in self._lasting])
            return condition | {"status": "False", "reason": why.reason, "message": message}
        if self._undecided is None or self._undecided:
            message = "It has not finished attaching the Pods that started before it."
            return condition | {"status": "Unknown", "reason": "Attaching", "message": message}
        return condition | {"status": "True"}
