"""The registry of a daemon's lasting problems.

The Info objects, ``antctl status``, the UI's overview, the metric ``antrea_health_findings`` and its alerts
all show this registry. Reconcilers, watches and supervised tasks report to it without further code. A feature
overrides ``Feature.findings``, and any other component registers a source for as long as it runs:

    with health.reporting(self._findings):
        await self._loop.run()

The registry calls its sources whenever it is read, so a source returns stored results and does no I/O.
"""

from __future__ import annotations

import asyncio
import enum
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from runtime import log, metrics
from runtime.loopclock import loop_time

logger = log.get(__name__)

LASTING = 60.0  # seconds; a restart of Open vSwitch, a controller or kube-apiserver takes less
REMEMBERED = 3600.0  # seconds for which an `Incident` is reported

_FINDINGS = metrics.define(
    "gauge",
    "antrea_health_findings",
    "Lasting problems of the process, which `antctl status` describes. The severity is `failure` or "
    "`warning`. A healthy component has no series.",
    "component",
    "severity",
)


class Severity(enum.StrEnum):
    FAILURE = "failure"  # traffic, new Pods or policies are affected, and antctl status fails
    WARNING = "warning"


class Finding(NamedTuple):
    """A lasting problem. Its text must not change while it lasts, because each change is written to the
    Kubernetes API.
    """

    component: str  # a metric label, so it never contains the name of an object
    cause: str  # whole sentences
    remedy: str = ""  # empty if the daemon's log is the next step
    severity: Severity = Severity.FAILURE
    nodes: tuple[str, ...] = ()  # other Nodes, if the fault may be theirs or on the path to them


Source = Callable[[], Iterable[Finding]]

_sources: dict[object, Source] = {}


@contextmanager
def reporting(source: Source) -> Iterator[None]:
    """Include the findings of ``source`` in the registry until the block ends."""
    key = object()
    _sources[key] = source
    try:
        yield
    finally:
        del _sources[key]


async def keep_reporting(*sources: Source) -> None:
    """Include the findings of ``sources`` until cancelled."""
    with ExitStack() as stack:
        for source in sources:
            stack.enter_context(reporting(source))
        await asyncio.Event().wait()


def _read(source: Source) -> list[Finding]:
    """A bug in one source must not stop the metrics and the heartbeat, or hide the other findings."""
    try:
        return list(source())
    except Exception as error:
        logger.debug("A health check failed", exc_info=error)
        name = getattr(source, "__qualname__", "")
        cause = f"The health check {name} fails with {type(error).__name__}, so its result is unknown."
        return [Finding("health", cause, "Report this as a bug.", Severity.WARNING)]


def findings() -> list[Finding]:
    """Return the current findings without duplicates, failures first."""
    found = {finding for source in list(_sources.values()) for finding in _read(source)}
    return sorted(found, key=lambda finding: (finding.severity is not Severity.FAILURE, finding))


class Outage:
    """Holds back a finding until the problem has lasted for ``grace`` seconds without a break."""

    def __init__(self, grace: float = LASTING) -> None:
        self._grace = grace
        self._since = 0.0
        self._finding: Finding | None = None

    def update(self, finding: Finding | None) -> None:
        """Record the latest result, which is None if the problem is gone."""
        if self._finding is None and finding is not None:
            self._since = loop_time()
        self._finding = finding

    def findings(self) -> Iterator[Finding]:
        if self._finding is not None and loop_time() - self._since >= self._grace:
            yield self._finding


class Incident:
    """Reports a problem that is over, but that the user must learn of, for ``REMEMBERED`` seconds."""

    def __init__(self) -> None:
        self._times: dict[Finding, float] = {}

    def report(self, finding: Finding) -> None:
        self._times[finding] = loop_time()

    def findings(self) -> list[Finding]:
        return [finding for finding, time in self._times.items() if loop_time() - time < REMEMBERED]


class _Collector(Collector):
    def collect(self) -> Iterable[Metric]:
        yield _FINDINGS.samples(Counter((each.component, each.severity.value) for each in findings()).items())

    def describe(self) -> Iterable[Metric]:
        return ()


metrics.REGISTRY.register(_Collector())
