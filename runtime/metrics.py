"""The process's Prometheus registry, and the metrics common to all processes.

Define a metric at module level, with ``counter``, ``gauge`` or ``histogram``, or with ``define`` if a
collector reads it at scrape time. The manual's reference is generated from these definitions.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Literal, NamedTuple

import prometheus_client
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

__all__ = ["REGISTRY", "Counter", "Gauge", "Histogram", "exposition", "watch_loop_lag"]

# The library's own default registry adds garbage-collector callbacks that cost time in every collection.
REGISTRY = CollectorRegistry(auto_describe=True)
ProcessCollector(registry=REGISTRY)

Kind = Literal["counter", "gauge", "histogram"]


class Definition(NamedTuple):
    kind: Kind
    name: str  # as Prometheus sees it
    text: str
    labels: tuple[str, ...]

    def samples(self, rows: Iterable[tuple[str | Sequence[str], float]]) -> Metric:
        """Return a collector's counter or gauge. A row has one label value or several, and a number."""
        family_type = CounterMetricFamily if self.kind == "counter" else GaugeMetricFamily
        family = family_type(self.name, self.text, labels=self.labels)
        for labels, value in rows:
            family.add_metric((labels,) if isinstance(labels, str) else labels, value)
        return family

    def sample(self, value: float) -> Metric:
        """Return a collector's counter or gauge without labels."""
        return self.samples([((), value)])


DEFINITIONS: dict[str, Definition] = {}  # of all imported modules, by name


def define(kind: Kind, name: str, text: str, *labels: str) -> Definition:
    """Define a metric without registering it. A counter's name always gets the suffix _total."""
    if kind == "counter":
        name = name.removesuffix("_total") + "_total"
    DEFINITIONS[name] = Definition(kind, name, text, labels)
    return DEFINITIONS[name]


def counter(name: str, text: str, *labels: str) -> Counter:
    define("counter", name, text, *labels)
    return Counter(name, text, labels, registry=REGISTRY)


def gauge(name: str, text: str, *labels: str) -> Gauge:
    define("gauge", name, text, *labels)
    return Gauge(name, text, labels, registry=REGISTRY)


def histogram(name: str, text: str, *labels: str, buckets: Sequence[float]) -> Histogram:
    define("histogram", name, text, *labels)
    return Histogram(name, text, labels, buckets=buckets, registry=REGISTRY)


LOOP_LAG = histogram(
    "antrea_event_loop_lag_seconds",
    "How long a scheduled callback was delayed by other work on the event loop.",
    buckets=(0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0),
)
LOOP_LAG_MAX = gauge(
    "antrea_event_loop_lag_max_seconds", "The largest event loop lag since the process started."
)
TASK_CRASHES = counter(
    "antrea_task_crashes_total",
    "Unexpected errors in background tasks and reconcilers. The log has the traceback.",
    "task",
)


def exposition(accept: str = "") -> tuple[str, bytes]:
    """The content type and the body of ``/metrics``, in OpenMetrics where the client asks for it."""
    from prometheus_client.exposition import choose_encoder

    encoder, content_type = choose_encoder(accept)
    return content_type, encoder(REGISTRY)


async def watch_loop_lag(period: float = 0.1) -> None:
    """Measure event loop lag, as the overshoot of a periodic sleep, until cancelled."""
    loop = asyncio.get_running_loop()
    largest = 0.0
    while True:
        due = loop.time() + period
        await asyncio.sleep(period)
        lag = max(0.0, loop.time() - due)
        LOOP_LAG.observe(lag)
        if lag > largest:
            largest = lag
            LOOP_LAG_MAX.set(lag)


def forget_default_registry() -> None:
    """Drop the collectors that importing prometheus_client has put into its own registry."""
    for collector in (
        prometheus_client.GC_COLLECTOR,
        prometheus_client.PLATFORM_COLLECTOR,
        prometheus_client.PROCESS_COLLECTOR,
    ):
        with suppress(KeyError):  # already dropped
            prometheus_client.REGISTRY.unregister(collector)


def unsuffixed_counter(name: str, text: str, *labels: str) -> Gauge:
    """Register a counter under exactly this name. It is a Gauge, because a Counter gets the suffix _total."""
    return gauge(name, f"{text} Cumulative.", *labels)


def milliseconds_histogram(name: str, text: str, *labels: str) -> Histogram:
    """Register a histogram with upstream's buckets, which end at 10 ms, and three larger ones."""
    buckets = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 100, 1000, 10000)
    return histogram(name, text, *labels, buckets=buckets)
