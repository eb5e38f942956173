"""The phases and columns of the rows "Pod starts", which show what acknowledgements and claims cost.

``--churn`` Pods a second start on random Nodes. Each is written with its announcement, claimed, reported as
by kubelet, and deleted after `LIFETIME`. All are the peers of a Drop rule, in one of two shapes:

- **small groups**: each Namespace has its own policy and group, which about 15 Nodes use.
- **one group**: all new Pods are in one group, which every Node uses.

Each shape also runs with **no acks**: the Pods are the same, but the agents behave like older ones, without
checkpoints, acknowledgements, claims and address queries. Columns:

    p50, longest ms   from the announcement until the agent has the decision, and the Pod's checkpoint
    held %            Pods that start with holds
    not started %     Pods that were refused, or got no decision in time
    added cores       the difference to "no acks"; empty if a replica was always busy, which hides the cost
"""

from __future__ import annotations

import statistics
from typing import Any

from benchmarks.common import Row
from benchmarks.load import Answer
from benchmarks.scale.dataset import DAEMON, NEW

LIFETIME = 5.0  # seconds
SATURATED = 90  # busy %


def _drop_new_pods(targets: dict[str, str]) -> dict[str, Any]:
    rule = {"name": "deny", "action": "Drop", "from": [{"podSelector": {"matchLabels": NEW}}]}
    return {"priority": 1, "appliedTo": [{"podSelector": {"matchLabels": targets}}], "ingress": [rule]}


# The spec of each shape's policy, and whether it is cluster-scoped. Otherwise each Namespace has one.
SHAPES = {
    "small groups": (_drop_new_pods({"app": "app-0"}), False),
    "one group": (_drop_new_pods(DAEMON), True),
}


def summarize(result: Answer, seconds: float, acknowledged: bool) -> Row:
    """Return the columns for the result of the load generator's command "stop pods"."""
    pods, waits = result["pods"], [1000 * each for each in result["waits"] or ()]
    row: Row = {"Pods/s": round(pods / seconds)}
    if acknowledged:
        row |= {
            "p50 ms": statistics.median(waits) if waits else None,
            "longest ms": max(waits, default=None),
            "held %": 100 * result["held"] / pods,
            "not started %": 100 * (pods - len(waits) + result["refused"]) / pods,
        }
    return row


def with_added_cores(without: Row, acknowledged: Row) -> tuple[Row, Row]:
    """Return both rows of a shape, with the cost of acknowledgements in the second."""
    is_saturated = max(without["busy %"], acknowledged["busy %"]) > SATURATED
    added = None if is_saturated else acknowledged["cores"] - without["cores"]
    return without, acknowledged | {"added cores": added}
