"""Report this Node's held Pods as health findings and as a metric."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence, Sized

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.features.pods.claims import HeldPod
from apis.antrea.health import HELD_PODS
from runtime import metrics
from runtime.health import Finding
from runtime.text import abbreviate

_PAGE = "docs/operations/new-pods.md"
_HELD = metrics.define(
    "gauge",
    "antrea_agent_held_pods",
    "Pods on this Node with a hold, because another Node has not confirmed their addresses.",
)


def hold_findings(held: Sequence[HeldPod]) -> Iterator[Finding]:
    if announced := [each for each in held if each.claim.version]:
        late = sorted({hold.node for each in announced for hold in each.holds or ()})
        yield Finding(
            HELD_PODS,
            f"The agent on {abbreviate(late)} has not confirmed the addresses of these Pods, so some of "
            f"their connections with it are held: {_names(announced)}.",
            "Start or repair that Node's agent, or delete the Node if it is gone for good. Until then, "
            f"denied connections can pass through kube-proxy or an external load balancer ({_PAGE}).",
            nodes=tuple(late),
        )
    if unannounced := [each for each in held if not each.claim.version]:
        yield Finding(
            HELD_PODS,
            "It could not announce the addresses of these Pods, so some of their connections are held: "
            f"{_names(unannounced)}.",
            f"Let the ServiceAccount antrea-agent patch pods/status, and check the agent's log ({_PAGE}).",
        )


def _names(held: Iterable[HeldPod]) -> str:
    return abbreviate(sorted(f"{each.claim.namespace}/{each.claim.name}" for each in held))


class HoldCollector(Collector):
    def __init__(self, held: Callable[[], Sized]) -> None:
        self._held = held

    def collect(self) -> Iterable[Metric]:
        yield _HELD.sample(len(self._held()))
