"""Records in ClickHouse, Debian's server and today's engine, and the dashboard's queries of them."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from aggregator import config
from aggregator.sinks import batching, clickhouse, clickhouse_protocols
from aggregator.sinks.clickhouse import ClickHouseSink
from apis.flow.record import Flow
from runtime.errors import ConfigurationError
from tests.aggregator.processes import children
from tests.aggregator.sinks import servers
from tests.aggregator.sinks.servers import ClickHouse
from tests.aggregator.store.shop import HTTP, NASTY, NOW, decided, flow, put
from tests.support.waiting import eventually

pytestmark = [pytest.mark.daemons, servers.needs_servers]
SHIPPED = Path(__file__).parents[3] / "deploy/clickhouse"


@pytest.fixture(scope="module")
def debians(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClickHouse]:
    with servers.debians_clickhouse(tmp_path_factory.mktemp("clickhouse")) as server:
        yield server


@pytest.fixture(scope="module")
def todays(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClickHouse]:
    with servers.todays_clickhouse(tmp_path_factory.mktemp("chdb")) as server:
        yield server


@pytest.fixture(autouse=True)
def login(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in servers.LOGIN.items():
        monkeypatch.setenv(name, value)


def sink_of(server: ClickHouse, scheme: str, host: str = "127.0.0.1", **tls: bool) -> ClickHouseSink:
    trust = config.ClickHouseTLS(**{"ca_cert": True} | tls)
    settings = config.ClickHouse(enable=True, database_url=server.url(scheme, host), tls=trust)
    return servers.configured(click_house=settings, certificate_dir=str(server.certificates))


@pytest.mark.parametrize(
    "which, scheme", [*(("debians", s) for s in config.CLICKHOUSE_PORTS), ("todays", "http")]
)
async def test_theias_table_without_the_later_columns_and_with_them(
    which: str, scheme: str, request: Any, caplog: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clickhouse, "RECHECK", 0)
    server = request.getfixturevalue(which)
    server.make_theias_tables()
    sink = sink_of(server, scheme)
    names = [(name, kind) for kind, text in servers.THEIA.items() if " " not in kind for name in text.split()]
    values = {
        name: {"String": name, "DateTime": NOW + n}.get(kind, n) for n, (name, kind) in enumerate(names)
    }
    await put(sink, msgspec.convert(values | {"httpVals": HTTP}, Flow))
    read = ", ".join(f"toUInt32({name})" if kind == "DateTime" else name for name, kind in names)
    stored = server.sql(f"SELECT {read} FROM flows WHERE timeInserted > now() - 3600")
    assert stored.split() == [str(value) for value in values.values()]
    await put(sink, flow(port=2**20), flow(flow_end_seconds=5), flow(flow_end_seconds=2**40), Flow())

    for table in server.tables:
        for column in ("appProtocolName", "httpVals", "egressNodeName"):
            server.sql(f"ALTER TABLE default.{table} ADD COLUMN {column} String;")
    huge = NASTY + "x" * 2**20
    await put(
        sink, *(flow(app_protocol_name="http", http_vals=v, egress_node_name="n") for v in (HTTP, huge))
    )
    stored = server.sql(
        "SELECT hex(httpVals) FROM flows WHERE appProtocolName = 'http' AND egressNodeName = 'n'"
    )
    assert {bytes.fromhex(each).decode() for each in stored.split()} == {HTTP, huge}
    assert (sink.sent, sink.dropped, server.sql("SELECT count() FROM flows")) == (7, 0, "7\n")
    (warning,) = caplog.messages
    assert "lacks the columns egressNodeName, appProtocolName, httpVals:" in warning


@pytest.mark.parametrize("scheme", ["tcp", "http"])
async def test_records_wait_for_a_table_that_is_away(debians: ClickHouse, scheme: str) -> None:
    debians.make_theias_tables()
    sink = sink_of(debians, scheme)
    await put(sink)
    debians.drop_tables()
    sink.take([flow()])
    assert not await sink.flush()
    assert "default.flows doesn't exist" in sink.problem
    debians.make_theias_tables()
    debians.sql("ALTER TABLE flows DROP COLUMN egressIP")
    await put(sink)
    assert (debians.sql("SELECT count() FROM flows"), sink.problem) == ("1\n", "")


def drivers() -> set[int]:
    return children("aggregator.sinks.workerprocess")


@pytest.mark.parametrize("writing", [False, True], ids=["idle", "writing"])
async def test_no_record_is_lost_with_the_drivers_process(
    debians: ClickHouse, writing: bool, monkeypatch: Any
) -> None:
    debians.make_theias_tables()
    sink, others = sink_of(debians, "tcp"), drivers()
    assert await sink.flush()
    [pid] = drivers() - others
    os.kill(pid, signal.SIGTERM)
    sink.take([flow()])
    assert await sink.flush()
    assert pid in drivers(), "that signal is for the aggregator"
    sink.take([flow()])
    if writing:
        monkeypatch.setattr("runtime.worker._has_ended", lambda _: False)  # it does so a moment later
    os.kill(pid, signal.SIGKILL)
    await asyncio.to_thread(os.waitid, os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    if writing:
        assert not await sink.flush()
        assert "the process of ClickHouse's driver does not answer" in sink.problem
    assert await sink.flush()
    sink.close()
    assert debians.sql("SELECT count() FROM flows") == "2\n"
    assert drivers() <= others


async def test_a_sink_that_cannot_end_in_time_says_what_is_at_stake(
    tmp_path: Path, caplog: Any, monkeypatch: Any
) -> None:
    monkeypatch.setattr(batching, "LATE", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as mute:
        sink = sink_of(ClickHouse({"http": mute.getsockname()[1]}, tmp_path), "http")
        sink.take([flow()] * 2)
        task = asyncio.create_task(sink.run())
        await asyncio.sleep(0)
        sink.take([flow()])
        task.cancel()
        await eventually(lambda: "3 records may be lost" in caplog.text, timeout=120)
    await asyncio.wait([task])


@pytest.mark.parametrize("scheme", ["tls", "https"])
async def test_certificate_and_password_are_checked(
    debians: ClickHouse, scheme: str, monkeypatch: Any
) -> None:
    debians.make_theias_tables()
    for sink in (sink_of(debians, scheme, ca_cert=False), sink_of(debians, scheme, "127.1")):  # another name
        assert not await sink.flush()
        assert "certificate verify failed" in sink.problem
    await put(sink_of(debians, scheme, "127.1", ca_cert=False, insecure_skip_verify=True), flow())
    monkeypatch.setenv("CH_PASSWORD", "mistaken")
    assert not await (sink := sink_of(debians, scheme)).flush()
    assert "Wrong password" in sink.problem
    assert "mistaken" not in sink.problem


@pytest.mark.parametrize("scheme", ["tcp", "http"])
async def test_a_server_that_says_nothing_is_given_up(scheme: str, monkeypatch: Any, tmp_path: Path) -> None:
    monkeypatch.setattr(clickhouse_protocols, "TIMEOUT", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as mute:
        sink = sink_of(ClickHouse({scheme: mute.getsockname()[1]}, tmp_path), scheme)
        assert not await sink.flush()
    assert "timed out" in sink.problem


@pytest.mark.parametrize(
    "url", ["127.0.0.1:1", "udp://127.0.0.1:1", "tcp://:x", "tcp://u:hidden@127.0.0.1:1"]
)
def test_bad_urls(url: str) -> None:
    with pytest.raises(ConfigurationError, match="databaseURL must be") as refused:
        ClickHouseSink(config.ClickHouse(database_url=url), "")
    assert "hidden" not in str(refused.value)


def expanded(sql: str, namespace: str) -> str:
    """As Grafana and its ClickHouse plugin expand a query, for the last hour by minutes."""
    sql = re.sub(
        r"\$__timeFilter\((\w+)\)", rf"\1 >= toDateTime({NOW - 3600}) AND \1 <= toDateTime({NOW})", sql
    )
    sql = re.sub(r"\$__timeInterval\((\w+)\)", r"toStartOfInterval(toDateTime(\1), INTERVAL 60 second)", sql)
    sql = sql.replace("$__interval_s", "60").replace("${namespace:sqlstring}", f"'{namespace}'")
    return f"{sql} SETTINGS date_time_output_format = 'unix_timestamp'"


async def test_every_query_of_the_dashboard_on_the_shipped_table(todays: ClickHouse, caplog: Any) -> None:
    todays.drop_tables()
    todays.sql((SHIPPED / "flows.sql").read_text())
    await put(
        sink_of(todays, "http"),
        flow(sent=5700, destination_service_port_name="shop/db:sql"),
        flow(to="192.0.2.9", egress_name="out", egress_ip="192.0.2.40", http_vals=HTTP),
        flow("shop/pc", **decided("ingress", 2, "shop/db", 2)),
        flow("office/pc", "bank/db", **decided("egress", 2)),
        flow(flow_end_seconds=NOW - 7200),
    )
    assert not caplog.messages, "no column is missing"
    panels = json.loads((SHIPPED / "grafana-dashboard.json").read_text())["panels"]
    queries = {panel["title"]: target["rawSql"] for panel in panels for target in panel["targets"]}
    assert {title: " ".join(todays.sql(expanded(sql, "shop")).split()) for title, sql in queries.items()} == {
        "Connections": "3",
        "Denied connections": "1",
        "Bytes": "9000",
        "Throughput by source Namespace": f"{NOW} shop 1200",
        "Denied connections over time": f"{NOW} 1",
        "Top talkers": "shop/web shop/db 80 6000 shop/web 192.0.2.9 80 1500",
        "Services": "shop/db:sql 1 6000",
        "What policies stopped": "shop/pc shop/db 80 shop/db 1",
        "To the outside": "shop/web 192.0.2.9 80 out 192.0.2.40 1500",
        "HTTP requests": f"{NOW} shop/web GET www.example.com / 301",
    }
    assert "bank/db\t80\t(egress isolation)" in todays.sql(expanded(queries["What policies stopped"], ""))
