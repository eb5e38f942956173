"""flow-aggregator.conf: upstream's keys, and a few of our own."""

from __future__ import annotations

from collections.abc import Container
from typing import Annotated, Literal
from urllib.parse import urlsplit

import msgspec
from msgspec import Meta, field

from client.flowsenders.address import parse_address
from runtime import config, log, tls
from runtime.config import Defaulted, Section
from runtime.durations import duration
from runtime.errors import ConfigurationError
from runtime.settings import check_address

logger = log.get("aggregator")

DEFAULT_PATH = "/etc/flow-aggregator/flow-aggregator.conf"
CLICKHOUSE_PORTS = {"tcp": 9000, "tls": 9440, "http": 8123, "https": 8443}
READ_ONCE = (
    "mode", "flowAggregatorAddress", "apiServer", "flowStore", "listen", "clientConnection", "runDir",
    "certificateDir",
)  # fmt: skip

Port = Annotated[int, Meta(ge=0, le=65535)]
Count = Annotated[int, Meta(ge=0)]
Positive = Annotated[int, Meta(ge=1)]
Action = Literal["None", "Allow", "Drop", "Reject"]


class RecordContents(Section):
    pod_labels: bool = False


class APIServer(Section):
    api_port: Defaulted[Port] = 10348
    tls_cipher_suites: str = ""
    tls_min_version: str = ""


class CollectorTLS(Section):
    enable: bool = False
    ca_secret_name: str = ""
    server_name: str = ""
    client_secret_name: str = ""
    min_version: str = ""


class FlowCollector(Section):
    enable: bool = False
    address: str = ""
    observation_domain_id: Annotated[int, Meta(ge=0, lt=2**32)] | None = field(
        name="observationDomainID", default=None
    )
    record_format: Defaulted[str] = "IPFIX"
    template_refresh_timeout: Defaulted[str] = "600s"
    max_ipfix_msg_size: int = field(name="maxIPFIXMsgSize", default=0)
    tls: CollectorTLS = field(default_factory=CollectorTLS)
    include_k8s_names: bool = field(name="includeK8sNames", default=True)
    include_k8s_uids: bool = field(name="includeK8sUIDs", default=False)


class ClickHouseTLS(Section):
    insecure_skip_verify: bool = False
    ca_cert: bool = False


class ClickHouse(Section):
    enable: bool = False
    database: Defaulted[str] = "default"
    database_url: Defaulted[str] = field(
        name="databaseURL", default="tcp://clickhouse-clickhouse.flow-visibility.svc:9000"
    )
    debug: bool = False
    compress: bool = True
    commit_interval: Defaulted[str] = "8s"
    tls: ClickHouseTLS = field(default_factory=ClickHouseTLS)

    def server(self) -> tuple[str, str, int]:
        """Parse the server URL. Raises ConfigurationError without the URL, which may hold a password."""
        try:
            url = urlsplit(self.database_url)
            host = (url.hostname or "").encode("idna").decode()
            port = url.port or CLICKHOUSE_PORTS[url.scheme]
            usable = host and url.scheme in CLICKHOUSE_PORTS and "@" not in url.netloc
        except (ValueError, KeyError):
            usable = False
        if not usable:
            raise ConfigurationError(
                "clickHouse.databaseURL must be tcp://, tls://, http:// or https:// and HOST:PORT; "
                "user and password come from CH_USERNAME and CH_PASSWORD"
            )
        return url.scheme, host, port


class S3Uploader(Section):
    enable: bool = False
    bucket_name: str = ""
    bucket_prefix: str = ""
    region: Defaulted[str] = "us-west-2"
    record_format: Defaulted[str] = "CSV"
    compress: bool = True
    max_records_per_file: Defaulted[Count] = 1_000_000
    upload_interval: Defaulted[str] = "60s"


class LogFilter(Section):
    ingress_network_policy_rule_actions: list[Action] = []
    egress_network_policy_rule_actions: list[Action] = []


class FlowLogger(Section):
    enable: bool = False
    path: Defaulted[str] = "/tmp/antrea-flows.log"
    max_size: Defaulted[Count] = 100  # MB
    max_backups: Defaulted[Count] = 3
    max_age: Count = 0  # days
    compress: bool = True
    record_format: Defaulted[str] = "CSV"
    filters: list[LogFilter] = []
    pretty_print: bool = True


class FlowStreamService(Section):
    enable: bool = False
    require_authentication: bool = False  # true in the shipped file; older files keep their open port


class FlowStore(Section):
    enable: bool = True
    path: Defaulted[str] = "/var/lib/flow-aggregator"  # a directory
    max_size: Defaulted[Count] = 1024  # MB
    retention: Defaulted[str] = "6h"


class Listen(Section):
    address: str = ""  # empty: every IPv4 and IPv6 address
    ipfix_port: Defaulted[Port] = 4739
    grpc_port: Defaulted[Port] = 14739
    stream_port: Defaulted[Port] = 14740


class ClientConnection(Section):
    kubeconfig: str = ""


class AggregatorConfig(Section):
    """The contents of flow-aggregator.conf. The last block of keys is specific to antrea-py."""

    mode: Defaulted[str] = "Aggregate"
    active_flow_record_timeout: Defaulted[str] = "60s"
    inactive_flow_record_timeout: Defaulted[str] = "90s"
    aggregator_transport_protocol: Defaulted[str] = "tls"
    flow_aggregator_address: str = ""
    record_contents: RecordContents = field(default_factory=RecordContents)
    api_server: APIServer = field(default_factory=APIServer)
    flow_collector: FlowCollector = field(default_factory=FlowCollector)
    click_house: ClickHouse = field(default_factory=ClickHouse)
    s3_uploader: S3Uploader = field(default_factory=S3Uploader)
    flow_logger: FlowLogger = field(default_factory=FlowLogger)
    flow_stream_service: FlowStreamService = field(default_factory=FlowStreamService)
    record_buffer_size: Defaulted[Count] = 8192
    cluster_id: str = field(name="clusterID", default="")

    flow_store: FlowStore = field(default_factory=FlowStore)
    max_flows: Positive = 500_000
    correlation_timeout: Defaulted[str] = "10s"
    listen: Listen = field(default_factory=Listen)
    client_connection: ClientConnection = field(default_factory=ClientConnection)
    run_dir: Defaulted[str] = "/var/run/antrea"
    certificate_dir: Defaulted[str] = "/etc/flow-aggregator/certs"  # where the sinks' Secrets are mounted


def seconds(text: str) -> float:
    """Convert an already validated duration to seconds."""
    return duration(text)


def load(path: str) -> AggregatorConfig:
    """Read and check the file; an empty path means the defaults. Raises ConfigurationError."""
    return validate(config.load(path, AggregatorConfig, strict=False), path) if path else AggregatorConfig()


def parse(text: str, source: str, *, changed: Container[str] = ()) -> AggregatorConfig:
    """Validate the text of a file as the aggregator does, on any machine. Raises ConfigurationError.

    The durations and choices among the ``changed`` keys must be valid even if their sink is disabled.
    """
    return validate(config.parse(text, AggregatorConfig, source, strict=False), source, changed=changed)


def validate(
    loaded: config.Loaded[AggregatorConfig], path: str, *, changed: Container[str] = ()
) -> AggregatorConfig:
    """Log the file's warnings and return its checked configuration. Raises ConfigurationError."""
    for warning in loaded.warnings:
        logger.warning("%s", warning)
    return checked(loaded.value, path, changed=changed)


def checked(value: AggregatorConfig, path: str, *, changed: Container[str] = ()) -> AggregatorConfig:
    """Validate the configuration and return it. Raises ConfigurationError."""
    _fill_defaults(value)
    value.aggregator_transport_protocol = value.aggregator_transport_protocol.lower()
    _check(value, path, changed)
    _check_listeners(value, path)
    _check_sinks(value, path)
    return value


def needing_restart(old: AggregatorConfig, new: AggregatorConfig) -> list[str]:
    """Return the changed configuration keys that take effect only after a restart."""
    before, now = msgspec.to_builtins(old), msgspec.to_builtins(new)
    return [key for key in READ_ONCE if before[key] != now[key]]


def _fill_defaults(section: Section) -> None:
    """Replace "" and 0 with each key's default in a configuration that was not read from a file."""
    for key in msgspec.structs.fields(section):
        value = getattr(section, key.name)
        if isinstance(value, Section):
            _fill_defaults(value)
        elif not value and type(key.default) in (str, int):
            setattr(section, key.name, key.default)


def _check(value: AggregatorConfig, source: str, changed: Container[str]) -> None:
    enabled = {  # upstream ignores the settings of a disabled sink
        "flowCollector": value.flow_collector.enable,
        "clickHouse": value.click_house.enable,
        "s3Uploader": value.s3_uploader.enable,
        "flowLogger": value.flow_logger.enable,
    }

    def is_ignored(key: str) -> bool:
        return key not in changed and not enabled.get(key.partition(".")[0], True)

    for key, given, choices in (
        ("mode", value.mode, ("Aggregate", "Proxy")),
        ("aggregatorTransportProtocol", value.aggregator_transport_protocol, ("tls", "tcp", "udp", "none")),
        ("flowCollector.recordFormat", value.flow_collector.record_format, ("IPFIX", "JSON")),
        ("flowCollector.tls.minVersion", value.flow_collector.tls.min_version, tuple(tls.VERSIONS)),
        ("s3Uploader.recordFormat", value.s3_uploader.record_format, ("CSV", "Parquet")),
        ("flowLogger.recordFormat", value.flow_logger.record_format, ("CSV",)),
    ):
        usable = not given or given in choices or is_ignored(key)
        config.check(usable, key, source, given, f"write {' or '.join(choices)}")
    for key, given, least in (
        ("activeFlowRecordTimeout", value.active_flow_record_timeout, 0),
        ("inactiveFlowRecordTimeout", value.inactive_flow_record_timeout, 0),
        ("correlationTimeout", value.correlation_timeout, 0),
        ("flowCollector.templateRefreshTimeout", value.flow_collector.template_refresh_timeout, 0),
        ("clickHouse.commitInterval", value.click_house.commit_interval, 1),
        ("s3Uploader.uploadInterval", value.s3_uploader.upload_interval, 1),
        ("flowStore.retention", value.flow_store.retention, 1),
    ):
        try:
            usable = seconds(given) >= least
        except ValueError:
            usable = False
        remedy = f"write a duration of at least {least}s, such as 90s or 2h"
        config.check(usable or is_ignored(key), key, source, given, remedy)


def _check_listeners(value: AggregatorConfig, source: str) -> None:
    name = value.flow_aggregator_address
    config.check(name.isascii(), "flowAggregatorAddress", source, name, "a certificate needs an ASCII name")
    owners: dict[int, str] = {}
    for key, port, listens in (
        ("apiServer.apiPort", value.api_server.api_port, True),
        ("listen.grpcPort", value.listen.grpc_port, True),
        ("listen.ipfixPort", value.listen.ipfix_port, value.aggregator_transport_protocol in ("tls", "tcp")),
        ("listen.streamPort", value.listen.stream_port, value.flow_stream_service.enable),
    ):
        owner = owners.setdefault(port, key) if listens else key
        config.check(owner == key, key, source, port, f"{owner} has that port; change one of them")
    if value.listen.address:
        check_address(value.listen.address, "listen.address", source)
    tls.minimum_version(value.api_server.tls_min_version, source)
    tls.cipher_suites(value.api_server.tls_cipher_suites, source)


def _check_sinks(value: AggregatorConfig, source: str) -> None:
    if value.click_house.enable or value.s3_uploader.enable or value.flow_logger.enable:
        remedy = "clickHouse, s3Uploader and flowLogger need the mode Aggregate"
        config.check(value.mode == "Aggregate", "mode", source, value.mode, remedy)
    if value.click_house.enable:
        value.click_house.server()
    if value.s3_uploader.enable:
        config.check(
            bool(value.s3_uploader.bucket_name), "s3Uploader.bucketName", source, "", "name a bucket"
        )
    collector = value.flow_collector
    if not collector.enable:
        return
    size = collector.max_ipfix_msg_size
    config.check(
        size == 0 or 512 <= size <= 65535, "flowCollector.maxIPFIXMsgSize", source, size, "write 512 to 65535"
    )
    try:
        protocol = parse_address(collector.address, "tcp", ("tcp", "udp", "tls")).protocol
        remedy = "flowCollector.tls needs tcp" if collector.tls.enable and protocol == "udp" else ""
    except ValueError as error:
        remedy = str(error)
    config.check(not remedy, "flowCollector.address", source, collector.address, remedy)
