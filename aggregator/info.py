"""Report the aggregator's health: its failing sinks, and the resource that ``antctl status`` reads."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping

from aggregator.sink import Sink
from apis.flow.query import GROUP, INFO_NAME, INFOS, VERSION
from apiserver.endpoints import Answer, FunctionEndpoint, Functions
from apiserver.errors import not_found
from apiserver.request import Context
from apiserver.resources import ResourceInfo
from client import healthreport
from runtime import health, version

POLL = 5.0  # seconds

_INFOS = ResourceInfo(group=GROUP, version=VERSION, plural=INFOS, kind="FlowAggregatorInfo", verbs=("get",))


def endpoint() -> FunctionEndpoint:
    return FunctionEndpoint(_INFOS, Functions(get=_get))


async def _get(ctx: Context, namespace: str, name: str) -> Answer:
    if name != INFO_NAME:
        raise not_found(_INFOS, name)
    metadata = {"name": name, "annotations": healthreport.annotation(healthreport.current())}
    return {
        "kind": _INFOS.kind,
        "apiVersion": _INFOS.api_version,
        "metadata": metadata,
        "version": version.FULL,
    }


async def report_sinks(sinks: Mapping[str, Sink]) -> None:
    """Report each sink that keeps failing as a warning, until cancelled. Traffic does not depend on it."""
    outages: defaultdict[str, health.Outage] = defaultdict(health.Outage)
    with health.reporting(lambda: (each for outage in outages.values() for each in outage.findings())):
        while True:
            for name in outages.keys() | sinks.keys():
                outages[name].update(_finding(sinks[name]) if name in sinks else None)
            await asyncio.sleep(POLL)


def _finding(sink: Sink) -> health.Finding | None:
    cause = f"Flow records do not reach the sink {sink.name}: {sink.problem.rstrip('.')}."
    remedy = f"Repair the destination, or correct {sink.name} in flow-aggregator.conf."
    return health.Finding("flow-sink", cause, remedy, health.Severity.WARNING) if sink.problem else None
