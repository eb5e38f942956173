"""Upstream's metrics of flow operations. Each flow is one operation; its latency is that of its bundle."""

from __future__ import annotations

from agent.datapath.pipeline.results import CommitResult
from runtime.metrics import milliseconds_histogram, unsuffixed_counter

_PREFIX = "antrea_agent_ovs_flow_ops"
_COUNT = unsuffixed_counter(
    f"{_PREFIX}_count", "Flows changed in OVS. The operation is `add`, `modify` or `delete`.", "operation"
)
_ERRORS = unsuffixed_counter(f"{_PREFIX}_error_count", "Flow operations that failed.", "operation")
_LATENCY = milliseconds_histogram(
    f"{_PREFIX}_latency_milliseconds",
    "Duration of the OpenFlow bundles that contained the operation.",
    "operation",
)


class Operation:
    """The count, error and latency metrics of one kind of flow operation, exported even while zero."""

    def __init__(self, name: str) -> None:
        self.count = _COUNT.labels(name)
        self.errors = _ERRORS.labels(name)
        self.latency = _LATENCY.labels(name)


ADD, MODIFY, DELETE = Operation("add"), Operation("modify"), Operation("delete")


def record_commit(result: CommitResult, seconds: float) -> None:
    for operation, count in ((ADD, result.added), (MODIFY, result.modified), (DELETE, result.deleted)):
        if count:
            operation.count.inc(count)
            operation.latency.observe(seconds * 1000)
