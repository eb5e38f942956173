"""Upstream's metrics of its three work queues, measured on the batches of the computation.

An object is processed when a change of it is published. Its sync duration is that of its whole batch.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from runtime.metrics import gauge, milliseconds_histogram, unsuffixed_counter


class _Series:
    def __init__(self, name: str, kind: str) -> None:
        self.processed = unsuffixed_counter(
            f"antrea_controller_{name}_processed", f"Published changes of {kind}."
        )
        self.duration = milliseconds_histogram(
            f"antrea_controller_{name}_sync_duration_milliseconds",
            f"Duration of batches that changed {kind}.",
        )
        self.queue = gauge(f"antrea_controller_length_{name}_queue", f"{kind} waiting to be computed.")


_BY_RESOURCE = {
    "addressgroups": _Series("address_group", "AddressGroups"),
    "appliedtogroups": _Series("applied_to_group", "AppliedToGroups"),
    "networkpolicies": _Series("network_policy", "NetworkPolicies"),
}


def record_batch(changes: Mapping[str, int], seconds: float) -> None:
    """Count a batch. ``changes`` has the number of published changes by resource."""
    for resource, count in changes.items():
        if series := _BY_RESOURCE.get(resource):
            series.processed.inc(count)
            series.duration.observe(seconds * 1000)


def export_queue_lengths(length: Callable[[str], int]) -> None:
    """Call ``length`` with each resource whenever the metrics are scraped."""
    for resource, series in _BY_RESOURCE.items():
        series.queue.set_function(partial(length, resource))
