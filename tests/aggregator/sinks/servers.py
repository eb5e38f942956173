"""Servers on loopback: Debian's ClickHouse, today's engine (chdb) behind HTTP, and moto's S3."""

from __future__ import annotations

import gzip
import importlib.util
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

import pytest

from aggregator import config, outputs
from apiserver.issuing import create_authority, issue
from lab.ports import reserve
from tests.support.daemons import forbid_in_unit_tier
from tests.support.waiting import wait_until

SERVER = shutil.which("clickhouse-server", path=os.environ["PATH"] + ":/usr/sbin")
INSTALLED = bool(SERVER) and all(map(importlib.util.find_spec, ("chdb", "moto", "clickhouse_driver")))
needs_servers = pytest.mark.skipif(
    not INSTALLED and not os.environ.get("CI"), reason="servers for sinks come with `tools/setup --sinks`"
)

LOGIN = {"CH_USERNAME": "writer", "CH_PASSWORD": "for-tests"}
THEIA = {
    "DateTime DEFAULT now()": "timeInserted",
    "DateTime": "flowStartSeconds flowEndSeconds flowEndSecondsFromSourceNode "
    "flowEndSecondsFromDestinationNode",
    "UInt8": """flowEndReason protocolIdentifier ingressNetworkPolicyRuleAction ingressNetworkPolicyType
        egressNetworkPolicyRuleAction egressNetworkPolicyType flowType""",
    "UInt8 DEFAULT 0": "trusted",
    "UInt16": "sourceTransportPort destinationTransportPort destinationServicePort",
    "UInt64": """packetTotalCount octetTotalCount packetDeltaCount octetDeltaCount reversePacketTotalCount
        reverseOctetTotalCount reversePacketDeltaCount reverseOctetDeltaCount throughput reverseThroughput
        throughputFromSourceNode throughputFromDestinationNode reverseThroughputFromSourceNode
        reverseThroughputFromDestinationNode""",
    "String": """sourceIP destinationIP sourcePodName sourcePodNamespace sourceNodeName destinationPodName
        destinationPodNamespace destinationNodeName destinationClusterIP destinationServicePortName
        ingressNetworkPolicyName ingressNetworkPolicyNamespace ingressNetworkPolicyRuleName
        egressNetworkPolicyName egressNetworkPolicyNamespace egressNetworkPolicyRuleName tcpState
        sourcePodLabels destinationPodLabels clusterUUID egressName egressIP""",
}
_USER = "<profile>default</profile><quota>default</quota><networks><ip>127.0.0.1</ip></networks>"
_CONFIG = """<yandex>
<logger><level>warning</level><console>1</console></logger><timezone>UTC</timezone>
<listen_host>127.0.0.1</listen_host><path>{folder}/data/</path><mark_cache_size>5368709120</mark_cache_size>
<tcp_port>{tcp}</tcp_port><tcp_port_secure>{tls}</tcp_port_secure>
<http_port>{http}</http_port><https_port>{https}</https_port>
<openSSL><server><certificateFile>{folder}/tls.pem</certificateFile><verificationMode>none</verificationMode>
<privateKeyFile>{folder}/tls.pem</privateKeyFile><dhParamsFile>{folder}/dh.pem</dhParamsFile>
</server></openSSL>
<remote_servers><one><shard><replica><host>127.0.0.1</host><port>{tcp}</port></replica></shard></one>
</remote_servers>
<profiles><default/></profiles><quotas><default/></quotas>
<users><default><password/>{user}</default><writer><password>{CH_PASSWORD}</password>{user}</writer></users>
</yandex>"""


def configured(**keys: Any) -> Any:
    """The one sink that the aggregator makes with this configuration."""
    ((name, _, make),) = outputs.wanted(config.AggregatorConfig(**keys), "cluster")
    sink = make()
    assert sink.name == name
    return sink


@dataclass
class ClickHouse:
    ports: dict[str, int]
    certificates: Path
    tables: tuple[str, ...] = ("flows",)

    def url(self, scheme: str, host: str = "127.0.0.1") -> str:
        return f"{scheme}://{host}:{self.ports[scheme]}"

    def sql(self, text: str) -> str:
        with closing(HTTPConnection("127.0.0.1", self.ports["http"], timeout=120)) as connection:
            connection.request("POST", "/", text.encode())
            response = connection.getresponse()
            answer = response.read().decode()
        assert response.status == 200, answer
        return answer

    def drop_tables(self) -> None:
        for table in self.tables:
            self.sql(f"DROP TABLE IF EXISTS {table}")

    def make_theias_tables(self) -> None:
        self.drop_tables()
        columns = ", ".join(f"{name} {kind}" for kind, names in THEIA.items() for name in names.split())
        self.sql(f"CREATE TABLE {self.tables[-1]} ({columns}) ENGINE = MergeTree ORDER BY timeInserted")
        if "flows_local" in self.tables:
            self.sql(
                "CREATE TABLE flows AS flows_local ENGINE = Distributed(one, default, flows_local, rand())"
            )


@contextmanager
def debians_clickhouse(folder: Path) -> Iterator[ClickHouse]:
    forbid_in_unit_tier("ClickHouse")
    ports = {scheme: reserve() for scheme in ("tcp", "tls", "http", "https")}
    authority = create_authority("clickhouse-ca")
    pair = issue(authority, "clickhouse", names=["127.0.0.1"])
    (folder / "clickhouse").mkdir()
    (folder / "clickhouse/ca.crt").write_bytes(authority.certificate)
    (folder / "tls.pem").write_bytes(pair.certificate + pair.key)
    parameters = ["openssl", "genpkey", "-genparam", "-algorithm", "DH", "-pkeyopt", "group:ffdhe2048"]
    (folder / "dh.pem").write_bytes(subprocess.check_output(parameters))
    (folder / "config.xml").write_text(_CONFIG.format(folder=folder, user=_USER, **ports, **LOGIN))
    server, log = ClickHouse(ports, folder, ("flows", "flows_local")), folder / "log"
    with log.open("w") as file:
        process = subprocess.Popen(
            [SERVER, f"--config-file={folder}/config.xml"], cwd=folder, stdout=file, stderr=file
        )
    try:
        wait_until(
            lambda: process.poll() is not None or server.sql("SELECT 1"),
            log.read_text,
            timeout=120,
            ignoring=OSError,
        )
        assert process.poll() is None, log.read_text()
        yield server
    finally:
        process.kill()
        process.wait()


@contextmanager
def todays_clickhouse(folder: Path) -> Iterator[ClickHouse]:
    """chdb has no listener: this one hands it each request's settings, query and body."""
    from chdb.session import Session

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            asked = dict(parse_qsl(urlsplit(self.path).query))
            body = self.rfile.read(int(self.headers["Content-Length"]))
            body = gzip.decompress(body) if self.headers["Content-Encoding"] else body
            text = f"{asked.pop('query', '')}\n{body.decode()}"
            try:
                for key, value in asked.items():
                    session.query(f"USE {value}" if key == "database" else f"SET {key} = {value}")
                status, answer = 200, session.query(text, "TabSeparated").bytes()
            except Exception as error:
                status, answer = 500, str(error).encode()
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(answer)

    with Session(str(folder)) as session, HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield ClickHouse({"http": server.server_port}, folder)
        finally:
            server.shutdown()


@contextmanager
def s3() -> Iterator[Any]:
    """A client of it. Meanwhile the environment names it and made-up credentials, and nothing else of AWS."""
    environment = {
        k: v for k, v in os.environ.items() if not k.startswith("AWS_") and "proxy" not in k.lower()
    }
    environment |= dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "dummy")
    environment |= dict.fromkeys(
        ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"), os.devnull
    )
    with mock.patch.dict(os.environ, environment, clear=True, AWS_EC2_METADATA_DISABLED="true"):
        from botocore.session import Session
        from moto.server import create_backend_app
        from werkzeug.serving import make_server

        with make_server("127.0.0.1", 0, create_backend_app("s3"), threaded=True) as server:
            url = os.environ["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{server.port}"
            threading.Thread(target=server.serve_forever, args=(0.05,)).start()
            try:
                yield Session().create_client("s3", "us-east-1", endpoint_url=url)
            finally:
                server.shutdown()
