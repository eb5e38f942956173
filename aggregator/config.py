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
    """Add the labels of both Pods to each record. The manifests, the Helm chart and labs set it to `true`."""


class APIServer(Section):
    api_port: Defaulted[Port] = 10348
    """The TCP port of the API."""
    tls_cipher_suites: str = ""
    """The API's TLS 1.2 cipher suites, separated by commas, such as
    `TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256`. If empty, the TLS library's defaults. TLS 1.3 suites are not
    configurable."""
    tls_min_version: str = ""
    """The minimum TLS version: `VersionTLS12` or `VersionTLS13`. An empty value or an older version means TLS
    1.2."""


class CollectorTLS(Section):
    enable: bool = False
    """Connect to the collector with TLS. Not allowed with `udp`."""
    ca_secret_name: str = ""
    """The Secret whose `ca.crt` verifies the collector. If empty, the system's CAs are trusted."""
    server_name: str = ""
    """The name that the collector's certificate must have. If empty, the host in `flowCollector.address`."""
    client_secret_name: str = ""
    """The Secret with a client certificate, as `tls.crt` and `tls.key`. If empty, none is presented."""
    min_version: str = ""
    """The minimum TLS version: `VersionTLS12` or `VersionTLS13`. An empty value or an older version means TLS
    1.2."""


class FlowCollector(Section):
    enable: bool = False
    """Send records to the collector."""
    address: str = ""
    """The collector, as `HOST[:PORT][:PROTOCOL]`. The protocol is `tcp` (the default), `udp` or `tls`. The
    port defaults to 4739."""
    observation_domain_id: Annotated[int, Meta(ge=0, lt=2**32)] | None = field(
        name="observationDomainID", default=None
    )
    """The 32-bit observation domain ID in IPFIX messages. If unset, it is derived from the cluster's UUID."""
    record_format: Defaulted[str] = "IPFIX"
    """The format of the records: `IPFIX` or `JSON`."""
    template_refresh_timeout: Defaulted[str] = "600s"
    """How often IPFIX templates are sent again over UDP."""
    max_ipfix_msg_size: int = field(name="maxIPFIXMsgSize", default=0)
    """The maximum size of an IPFIX message, from 512 to 65535 bytes. With 0, UDP datagrams are filled to
    1,024 bytes."""
    tls: CollectorTLS = field(default_factory=CollectorTLS)
    """TLS for the connection to the collector."""
    include_k8s_names: bool = field(name="includeK8sNames", default=True)
    """Include the names of Kubernetes objects, such as Pods and Nodes, in the records."""
    include_k8s_uids: bool = field(name="includeK8sUIDs", default=False)
    """Include the UIDs of Kubernetes objects in the records."""


class ClickHouseTLS(Section):
    insecure_skip_verify: bool = False
    """Accept the server's certificate without verifying it."""
    ca_cert: bool = False
    """Trust `ca.crt` of the Secret `clickhouse-ca` instead of the public CAs."""


class ClickHouse(Section):
    enable: bool = False
    """Write records to ClickHouse. Requires `mode: Aggregate`."""
    database: Defaulted[str] = "default"
    """The database that contains the table `flows`."""
    database_url: Defaulted[str] = field(
        name="databaseURL", default="tcp://clickhouse-clickhouse.flow-visibility.svc:9000"
    )
    """The server, as `SCHEME://HOST[:PORT]` without credentials. The scheme is `tcp` (port 9000), `tls`
    (9440), `http` (8123) or `https` (8443)."""
    debug: bool = False
    """Log each insert."""
    compress: bool = True
    """Compress the data that is sent to the server."""
    commit_interval: Defaulted[str] = "8s"
    """How often waiting records are inserted, at least `1s`."""
    tls: ClickHouseTLS = field(default_factory=ClickHouseTLS)
    """Certificate verification for the `tls` and `https` schemes."""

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
    """Upload records to S3. Requires `bucketName` and `mode: Aggregate`."""
    bucket_name: str = ""
    """The name of the bucket that receives the files."""
    bucket_prefix: str = ""
    """The folder for the files within the bucket."""
    region: Defaulted[str] = "us-west-2"
    """The AWS region of the bucket."""
    record_format: Defaulted[str] = "CSV"
    """The format of the files: `CSV` or `Parquet`."""
    compress: bool = True
    """Compress the files, with gzip for CSV and zstd for Parquet."""
    max_records_per_file: Defaulted[Count] = 1_000_000
    """The maximum number of records in a file. A file also ends at 64 MB of waiting records, which is about
    50,000."""
    upload_interval: Defaulted[str] = "60s"
    """How often waiting records are uploaded, at least `1s`."""


class LogFilter(Section):
    ingress_network_policy_rule_actions: list[Action] = []
    """Match flows with one of these ingress actions: `None`, `Allow`, `Drop` or `Reject`. If empty, any
    action."""
    egress_network_policy_rule_actions: list[Action] = []
    """Match flows with one of these egress actions: `None`, `Allow`, `Drop` or `Reject`. If empty, any
    action."""


class FlowLogger(Section):
    enable: bool = False
    """Write records to a log file. Requires `mode: Aggregate`."""
    path: Defaulted[str] = "/tmp/antrea-flows.log"
    """The path of the log file in the aggregator's container."""
    max_size: Defaulted[Count] = 100
    """The size, in MiB, at which the log is rotated."""
    max_backups: Defaulted[Count] = 3
    """The number of rotated files to keep."""
    max_age: Count = 0
    """The number of days to keep rotated files. 0 means no limit."""
    compress: bool = True
    """Compress rotated files with gzip."""
    record_format: Defaulted[str] = "CSV"
    """The format of the lines. Only `CSV` is supported."""
    filters: list[LogFilter] = []
    """Log only flows that meet all conditions of at least one filter. If empty, all flows are logged."""
    pretty_print: bool = True
    """Write names instead of numbers, such as `TCP` and `Drop` instead of 6 and 2."""


class FlowStreamService(Section):
    enable: bool = False
    """Serve the stream on `listen.streamPort`."""
    require_authentication: bool = False
    """Require readers to send a Kubernetes token. With `false`, **any client can read all flows**. New
    installations and labs set it to `true`; the default keeps the readers of older installations working."""


class FlowStore(Section):
    enable: bool = True
    """Store flow records. The store works only with `mode: Aggregate`."""
    path: Defaulted[str] = "/var/lib/flow-aggregator"
    """The directory that contains the store's file, `flows.duckdb`."""
    max_size: Defaulted[Count] = 1024
    """The maximum size of the store, in MiB, of which 40 are kept free for writing. Less than 64 counts as
    64."""
    retention: Defaulted[str] = "6h"
    """How long records are kept, at least `1s`."""


class Listen(Section):
    address: str = ""
    """The IP address to listen on. If empty, all IPv4 and IPv6 addresses."""
    ipfix_port: Defaulted[Port] = 4739
    """The TCP or UDP port for IPFIX records from agents."""
    grpc_port: Defaulted[Port] = 14739
    """The TCP port for gRPC records from agents."""
    stream_port: Defaulted[Port] = 14740
    """The TCP port of `flowStreamService`."""


class ClientConnection(Section):
    kubeconfig: str = ""
    """The path of a kubeconfig file. If empty, the Pod's ServiceAccount is used."""


class AggregatorConfig(Section):
    """The contents of flow-aggregator.conf. The last block of keys is specific to antrea-py."""

    mode: Defaulted[str] = "Aggregate"
    """`Aggregate` joins both Nodes' records of a connection. `Proxy` forwards each record as it arrives, and
    supports only `flowCollector` and `flowStreamService`."""
    active_flow_record_timeout: Defaulted[str] = "60s"
    """How often a record is sent for a connection that has only new packet and byte counts."""
    inactive_flow_record_timeout: Defaulted[str] = "90s"
    """How long a connection without new records stays in the flow table."""
    aggregator_transport_protocol: Defaulted[str] = "tls"
    """The transport for IPFIX from agents: `tls`, `tcp`, `udp`, or `none` to accept only gRPC. With `tcp` or
    `udp`, any client that reaches the port can send records."""
    flow_aggregator_address: str = ""
    """An additional DNS name or IP address for the aggregator's certificate."""
    record_contents: RecordContents = field(default_factory=RecordContents)
    """Optional fields of flow records."""
    api_server: APIServer = field(default_factory=APIServer)
    """The aggregator's API, which serves antctl, health probes and metrics."""
    flow_collector: FlowCollector = field(default_factory=FlowCollector)
    """Export to
    [an IPFIX or JSON collector](docs/tasks/flow-aggregator.md#send-flows-to-an-ipfix-or-json-collector)."""
    click_house: ClickHouse = field(default_factory=ClickHouse)
    """Export to [ClickHouse](docs/tasks/flow-sinks.md#send-flows-to-clickhouse)."""
    s3_uploader: S3Uploader = field(default_factory=S3Uploader)
    """Export to [an S3 bucket](docs/tasks/flow-sinks.md#upload-flows-to-s3-as-csv-or-parquet)."""
    flow_logger: FlowLogger = field(default_factory=FlowLogger)
    """Export to [a log file](docs/tasks/flow-sinks.md#write-flows-to-a-log-file)."""
    flow_stream_service: FlowStreamService = field(default_factory=FlowStreamService)
    """The [gRPC stream](docs/tasks/flow-aggregator.md#stream-flows-over-grpc) of flow records."""
    record_buffer_size: Defaulted[Count] = 8192
    """The number of recent records that are kept for a slow or unreachable collector, and for stream
    readers."""
    cluster_id: str = field(name="clusterID", default="")
    """The cluster's identifier in the records for the collector. If empty, the cluster's UUID."""

    flow_store: FlowStore = field(default_factory=FlowStore)
    """The store that [`antctl flows`](docs/tasks/flows.md) queries."""
    max_flows: Positive = 500_000
    """The maximum number of connections in the flow table. When it is full, the connection that has been idle
    longest is sent early and evicted."""
    correlation_timeout: Defaulted[str] = "10s"
    """How long one Node's record of a connection waits for the other Node's. Keep it above the agents' export
    timeouts."""
    listen: Listen = field(default_factory=Listen)
    """The address and ports on which the aggregator listens."""
    client_connection: ClientConnection = field(default_factory=ClientConnection)
    """The connection to the Kubernetes API."""
    run_dir: Defaulted[str] = "/var/run/antrea"
    """The directory in which the aggregator writes the token for antctl in its Pod."""
    certificate_dir: Defaulted[str] = "/etc/flow-aggregator/certs"
    """The directory in which the TLS Secrets for `flowCollector` and `clickHouse` are mounted."""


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
    if protocol == "udp":
        logger.warning(
            "flowCollector.address in %s has %r, so records that the network drops are lost without an "
            "error: prefer tcp or tls.",
            source,
            collector.address,
        )
