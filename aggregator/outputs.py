"""Create the sinks that the configuration enables. The libraries of disabled sinks are not imported."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from importlib.util import find_spec

from aggregator.config import AggregatorConfig
from aggregator.forwarding import CollectorSink
from aggregator.sink import Sink
from aggregator.sinks.clickhouse import ClickHouseSink
from aggregator.sinks.logfile import LogSink
from aggregator.sinks.s3 import S3Sink
from aggregator.store.resource import NoStore
from apiserver.server import ApiServer
from runtime import extras
from runtime.errors import ConfigurationError


def wanted(config: AggregatorConfig, cluster: str) -> Iterator[tuple[str, object, Callable[[], Sink]]]:
    """Yield each enabled sink's name, the settings whose change restarts it, and its factory.

    The factory runs in a thread and may raise ConfigurationError.
    """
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
        yield "s3Uploader", config.s3_uploader, lambda: _s3_sink(config)
    if config.flow_logger.enable:
        yield "flowLogger", config.flow_logger, lambda: LogSink(config.flow_logger)


def store(config: AggregatorConfig, server: ApiServer) -> Sink | None:
    """Set up the embedded flow store and serve it as flows.flow.antrea.io."""
    if not config.flow_store.enable or config.mode != "Aggregate":
        server.register(NoStore())
        return None
    _require_duckdb("flowStore.enable")
    from aggregator.store.endpoint import FlowEndpoint
    from aggregator.store.sink import FlowStore

    made = FlowStore(config.flow_store)
    server.register(FlowEndpoint(made))
    return made


def _s3_sink(config: AggregatorConfig) -> Sink:
    if config.s3_uploader.record_format == "Parquet":
        _require_duckdb("s3Uploader.recordFormat: Parquet")
    return S3Sink(config.s3_uploader)


def _require_duckdb(setting: str) -> None:
    if find_spec("duckdb") is None:
        raise ConfigurationError(
            f'{setting} needs DuckDB, which is in the extra "store": '
            f"{extras.remedy('store')}, or change the setting."
        )
