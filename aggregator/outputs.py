"""Which sinks a configuration asks for. One that is off imports no library."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from aiohttp import web

from aggregator.config import AggregatorConfig
from aggregator.forwarding import CollectorSink
from aggregator.sink import Sink
from aggregator.sinks.clickhouse import ClickHouseSink
from aggregator.sinks.logfile import LogSink
from aggregator.sinks.s3 import S3Sink
from apis.flow.query import GROUP, VERSION
from apiserver import errors
from apiserver.endpoints import Endpoint
from apiserver.request import Context
from apiserver.resources import ResourceInfo
from apiserver.server import ApiServer


def wanted(config: AggregatorConfig, cluster: str) -> Iterator[tuple[str, object, Callable[[], Sink]]]:
    """Of each: its section's name, the settings whose change makes it anew, and what makes it (in a thread;
    it may raise ConfigurationError)."""
    if config.flow_collector.enable:
        settings = (config.flow_collector, config.cluster_id, config.record_buffer_size)
        yield "flowCollector", settings, lambda: CollectorSink(config, cluster)
    if config.click_house.enable:
        yield (
            "clickHouse",
            config.click_house,
            lambda: ClickHouseSink(config.click_house, config.certificate_dir),
        )
    if config.s3_uploader.enable:
        yield "s3Uploader", config.s3_uploader, lambda: S3Sink(config.s3_uploader)
    if config.flow_logger.enable:
        yield "flowLogger", config.flow_logger, lambda: LogSink(config.flow_logger)


def store(config: AggregatorConfig, server: ApiServer) -> Sink | None:
    """The embedded store, served as flows.flow.antrea.io."""
    if not config.flow_store.enable or config.mode != "Aggregate":
        server.register(_NoStore())
        return None
    from aggregator.store.endpoint import FlowEndpoint
    from aggregator.store.sink import FlowStore

    made = FlowStore(config.flow_store)
    server.register(FlowEndpoint(made))
    return made


class _NoStore(Endpoint):
    """Keeps the APIService available: one that is not holds up the deletion of every Namespace."""

    def __init__(self) -> None:
        super().__init__(
            ResourceInfo(
                group=GROUP,
                version=VERSION,
                plural="flows",
                kind="Flow",
                namespaced=True,
                verbs=("list", "watch"),
            )
        )

    async def list(self, ctx: Context) -> web.StreamResponse:
        raise errors.bad_request(
            "flow-aggregator keeps no flows: that needs flowStore.enable and the mode Aggregate"
        )

    watch = list
