"""Report this Node's held Pods to antctl and Prometheus."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence, Sized

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.features.pods.claims import HeldPod
from apis.antrea.heldpods import MAX_NODES, MAX_PODS, Cause, Report
from runtime import metrics, version

_HELD = metrics.define(
    "gauge",
    "antrea_agent_held_pods",
    "Pods on this Node with a hold, because another Node has not confirmed their addresses.",
)


def summarize(held: Sequence[HeldPod]) -> Report:
    # In a large outage, most Pods wait for the same Nodes, so each set of Nodes is visited once.
    by_nodes: dict[frozenset[str], list[str]] = {}
    for each in held:
        nodes = frozenset(hold.node for hold in each.holds or ()) if each.claim.version else frozenset({""})
        by_nodes.setdefault(nodes, []).append(f"{each.claim.namespace}/{each.claim.name}")
    late = sorted(frozenset[str]().union(*by_nodes))
    causes = []
    for node in late[:MAX_NODES]:
        pods = sorted(pod for nodes, some in by_nodes.items() if node in nodes for pod in some)
        causes.append(Cause(node, len(pods), tuple(pods[:MAX_PODS])))
    return Report(version.FULL, len(held), tuple(causes), len(late) - len(causes))


class HoldCollector(Collector):
    def __init__(self, held: Callable[[], Sized]) -> None:
        self._held = held

    def collect(self) -> Iterable[Metric]:
        yield _HELD.sample(len(self._held()))
