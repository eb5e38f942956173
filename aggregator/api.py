"""The aggregator's diagnostic API: /flowrecords, /recordmetrics and its metrics."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
from aiohttp import web
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from aggregator.incidents import KINDS
from aggregator.pipeline import STEP, Pipeline
from apis.flow.ipfix.named import named
from apis.flow.ipfix.templates import Templates
from apis.flow.words import PROTOCOLS
from apiserver.request import JSON, Context
from apiserver.server import ApiServer
from runtime import metrics
from runtime.pace import paced

_PROTOCOLS = {name.lower(): number for number, name in PROTOCOLS.items()}
_FILTERS = {
    "srcip": "source_ip",
    "dstip": "destination_ip",
    "proto": "protocol_identifier",
    "srcport": "source_transport_port",
    "dstport": "destination_transport_port",
}
_EXPORTERS = {"clickHouse": "ClickHouse", "s3Uploader": "S3", "flowLogger": "Log", "flowCollector": "IPFIX"}

_RECEIVED = metrics.define(
    "counter", "antrea_flow_aggregator_records_received_total", "Flow records received from agents."
)
_EXPORTED = metrics.define(
    "counter", "antrea_flow_aggregator_records_exported_total", "Flow records passed to the sinks."
)
_FLOWS = metrics.define(
    "gauge", "antrea_flow_aggregator_flows", "Connections in the flow table, which holds at most `maxFlows`."
)
_CONNECTED = metrics.define(
    "gauge", "antrea_flow_aggregator_exporters", "Agents that are connected over TCP or gRPC."
)
_INCIDENTS = metrics.define(
    "counter",
    "antrea_flow_aggregator_incidents_total",
    f"Problems with incoming flow records. The kind is one of `{'`, `'.join(KINDS)}`.",
    "kind",
)
_SENT = metrics.define(
    "counter", "antrea_flow_aggregator_sink_records_sent_total", "Flow records delivered to the sink.", "sink"
)
_DROPPED = metrics.define(
    "counter",
    "antrea_flow_aggregator_sink_records_dropped_total",
    "Flow records that were dropped instead of being delivered to the sink.",
    "sink",
)
_UP = metrics.define(
    "gauge",
    "antrea_flow_aggregator_sink_up",
    "0 while the sink is failing, otherwise 1. Sinks are named as in the configuration, such as "
    "`clickHouse`.",
    "sink",
)


class Reports(Collector):
    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline

    def serve(self, server: ApiServer) -> None:
        server.path("/flowrecords", self._flow_records)
        server.path("/recordmetrics", self._record_metrics)

    async def _flow_records(self, ctx: Context) -> web.StreamResponse:
        try:
            wanted = _wanted(ctx.query)
        except ValueError as error:
            return web.Response(status=404, text=f"{error}\n")  # upstream's status
        # Not in the table's order, which takes ten times as long to walk.
        connections = list(dict.values(self._pipeline.correlator.connections))
        response = web.StreamResponse(headers={"Content-Type": JSON})
        await response.prepare(ctx.http)
        await response.write(b"[")
        separator = b""
        async for start in paced(range(0, len(connections), STEP)):
            if found := [
                named(each.current(), Templates("Aggregate"))
                for each in connections[start : start + STEP]
                if all(getattr(each.flow, field) == value for field, value in wanted.items())
            ]:
                await response.write(separator + msgspec.json.encode(found)[1:-1])
                separator = b","
        await response.write(b"]\n")
        return response

    async def _record_metrics(self, ctx: Context) -> web.StreamResponse:
        pipeline, sinks = self._pipeline, self._pipeline.sinks
        figures = {
            "numRecordsExported": pipeline.exported,
            "numRecordsReceived": pipeline.received,
            "numRecordsDropped": pipeline.dropped,
            "numFlows": len(pipeline.correlator.connections),
            "numConnToCollector": pipeline.exporters,
            **{f"with{word}Exporter": name in sinks for name, word in _EXPORTERS.items()},
            "problems": {name: sink.problem for name, sink in sinks.items() if sink.problem},
        }
        return web.json_response({key: value for key, value in figures.items() if value})

    def collect(self) -> Iterator[Metric]:
        pipeline = self._pipeline
        yield _RECEIVED.sample(pipeline.received)
        yield _EXPORTED.sample(pipeline.exported)
        yield _FLOWS.sample(len(pipeline.correlator.connections))
        yield _CONNECTED.sample(pipeline.exporters)
        yield _INCIDENTS.samples(pipeline.incidents.counts.items())
        yield _SENT.samples((name, sink.sent) for name, sink in pipeline.sinks.items())
        yield _DROPPED.samples((name, sink.dropped) for name, sink in pipeline.sinks.items())
        yield _UP.samples((name, not sink.problem) for name, sink in pipeline.sinks.items())


def _wanted(query: Mapping[str, str]) -> dict[str, Any]:
    """Return the query's filter values by record field. Raises ValueError."""
    wanted: dict[str, Any] = {}
    for flag, field in _FILTERS.items():
        if (text := query.get(flag, "")) in ("", "0"):
            continue
        if flag.endswith("ip"):
            wanted[field] = str(ipaddress.ip_address(text))
        elif flag == "proto" and text.lower() in _PROTOCOLS:
            wanted[field] = _PROTOCOLS[text.lower()]
        elif text.isdecimal() and int(text) < (256 if flag == "proto" else 65536):
            wanted[field] = int(text)
        else:
            raise ValueError(f"{flag} is {text[:40]!r}: write the number of a protocol or a port")
    return wanted
