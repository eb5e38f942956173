"""Senders, collectors, the collector sink and the stream over real sockets, with peers that misbehave."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from aggregator import forwarding
from aggregator.collectors import process
from aggregator.config import AggregatorConfig, CollectorTLS, FlowCollector
from aggregator.identity import Identity
from aggregator.metadata import Metadata
from aggregator.pipeline import Pipeline
from aggregator.streamservice import FlowStream
from apis.flow import protobuf
from apis.flow import v1alpha1_pb2 as pb
from apis.flow.ipfix.encoder import Encoder
from apiserver.certificates import KeyPair, ServingTLS
from apiserver.issuing import create_authority, issue
from client.flowsenders import ClientTLS, CollectorError, Format, connect
from lab.ports import reserve
from runtime.errors import ConfigurationError
from tests.aggregator.collector import collecting
from tests.aggregator.processes import children
from tests.aggregator.records import START, record, whole
from tests.aggregator.test_wire import decoded, template
from tests.support.virtualtime import sleep_until
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

HOST = "127.0.0.1"
CA = create_authority("ca")
IDENTITY = Identity(CA.certificate, issue(CA, "server", names=["server", HOST]))
CLIENT, STRANGER = issue(CA, "agent", client=True), issue(create_authority("other"), "agent", client=True)
TLS = ClientTLS(CA.certificate, "server", CLIENT.certificate, CLIENT.key)
all_protocols = pytest.mark.parametrize("protocol", ["tcp", "udp", "tls", "grpc"])


@pytest.fixture
def port() -> int:
    return reserve()


@asynccontextmanager
async def aggregating(protocol: str, port: int) -> AsyncIterator[Pipeline]:
    pipeline = Pipeline(Metadata(""))
    async with process.collecting(pipeline, HOST, port, protocol, IDENTITY):
        yield pipeline


async def failure(protocol: str, port: int, tls: ClientTLS = TLS, timeout: float = 30) -> str:
    """Sends until that fails."""
    with pytest.raises(CollectorError, match=f"{HOST}:{port}") as raised:
        sender = await connect(HOST, port, protocol, observation_domain=1, tls=tls, timeout=timeout)
        try:
            for _ in range(2000):
                await sender.send([whole(app_protocol_name="http", http_vals="x" * 50_000)])
                await asyncio.sleep(0.002)
        finally:
            await sender.close()
    return str(raised.value)


@all_protocols
async def test_records_arrive(protocol: str, port: int) -> None:
    async with aggregating(protocol, port) as pipeline:
        sender = await connect(HOST, port, protocol, observation_domain=1, tls=TLS)
        await sender.send([whole(source_transport_port=number) for number in range(300)])
        await sender.send([whole(app_protocol_name="http", http_vals="x" * (5 << 20))])
        await eventually(lambda: len(pipeline.correlator.connections) == 301)
        await sender.close()
        await eventually(lambda: pipeline.exporters == 0)
        assert (sender.shortened, pipeline.incidents.dropped) == (1, 0)
        with pytest.raises(ConfigurationError, match=f"Cannot listen on port {port}"):
            await aggregating(protocol, port).__aenter__()


@all_protocols
async def test_a_collector_that_is_away_or_goes_away(protocol: str, port: int) -> None:
    await failure(protocol, port)
    async with aggregating(protocol, port) as pipeline:
        sending = asyncio.create_task(failure(protocol, port))
        await eventually(lambda: pipeline.received)
    assert "takes no records" in await sending


@pytest.mark.parametrize("protocol", ["tls", "grpc"])
async def test_both_sides_verify_certificates(protocol: str, port: int) -> None:
    async with aggregating(protocol, port) as pipeline:
        assert "hostname" in (await failure(protocol, port, replace(TLS, server_name="wrong"))).lower()
        await failure(protocol, port, replace(TLS, ca=STRANGER.certificate))
        await failure(protocol, port, replace(TLS, certificate=b"", key=b""))
        await failure(protocol, port, replace(TLS, certificate=STRANGER.certificate, key=STRANGER.key))
        assert pipeline.received == 0


@pytest.mark.parametrize("protocol", ["tls", "grpc"])
async def test_a_busy_aggregator_holds_its_exporters_back(protocol: str, port: int) -> None:
    async with aggregating(protocol, port) as pipeline, pipeline.paused():
        await (await connect(HOST, port, protocol, observation_domain=1, tls=TLS)).close()  # it has started
        assert "no progress" in await failure(protocol, port, timeout=0.3)


def collectors_with(monkeypatch: pytest.MonkeyPatch, setting: str) -> None:
    """They have all the time for their end, too."""
    code = (
        f"from aggregator.collectors import __main__, ipfix, relay; __main__.LINGER_SECONDS = 600; {setting}"
    )
    monkeypatch.setattr(process, "COMMAND", (sys.executable, "-c", f"{code}; __main__.main()"))
    monkeypatch.setattr(process, "CLOSING_SECONDS", 600)


@pytest.mark.parametrize("protocol, count", [("tcp", 10_000), ("tcp", 10), ("udp", 10)])
async def test_what_has_arrived_is_read_before_the_end_even_by_a_collector_that_still_starts(
    protocol: str, count: int, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    collectors_with(monkeypatch, "relay.QUIET_SECONDS = 0.5")
    async with aggregating(protocol, port) as pipeline:
        sender = await connect(HOST, port, protocol, observation_domain=1)
        await sender.send([whole(source_transport_port=number) for number in range(count)])
        await sender.close()
        await eventually(collectors)
    assert pipeline.received == count


def test_a_certificate_is_loaded_without_a_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", "/nonexistent")
    assert IDENTITY.mutual_tls().cert_store_stats()["x509_ca"] == 1


async def test_bad_exporters_are_counted_and_told(
    port: int, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    collectors_with(monkeypatch, "ipfix.STALL_SECONDS = 0.2")
    good = b"".join(Encoder(0).encode([whole()], START))
    async with aggregating("tcp", port) as pipeline:
        for data, ends in (
            (good + b"GET / HTTP", False),
            (template(8, 3) + good, True),
            (good[:-9], True),
            (good[:-9], False),
        ):
            reader, writer = await asyncio.open_connection(HOST, port)
            writer.write(data)
            if ends:
                writer.write_eof()
            with suppress(ConnectionError):
                await reader.read()
            writer.close()
    counts = {kind: count for kind, count in pipeline.incidents.counts.items() if count}
    assert (pipeline.received, counts) == (2, {"malformed": 2, "template": 1, "connection": 1})
    assert "this is not IPFIX" in caplog.text
    assert f"{HOST} is dropped: template 300 is refused" in caplog.text


async def test_lost_datagrams_are_counted_and_templates_come_again(port: int) -> None:
    async with aggregating("udp", port) as pipeline:
        announced, first, _, _, fourth = Encoder(0, size=1).encode([whole()] * 4, START)
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            for each in (b"?", announced, first, fourth):
                sock.sendto(each, (HOST, port))
        sender = await connect(HOST, port, "udp", observation_domain=1, form=Format(template_refresh=0))
        await sender.send([whole()])
        await eventually(lambda: pipeline.received == 3)
        assert (pipeline.incidents.counts["lost"], pipeline.incidents.counts["malformed"]) == (2, 1)
    async with aggregating("udp", port) as restarted:
        await sender.send([whole()])
        await eventually(lambda: restarted.received)
    await sender.close()


def collectors() -> set[int]:
    return children("aggregator.collectors")


async def test_a_collector_runs_from_the_first_exporter_until_the_end(port: int) -> None:
    async with aggregating("tls", port) as pipeline:
        await asyncio.sleep(0.1)
        assert not collectors()
        sender = await connect(HOST, port, "tls", observation_domain=1, tls=TLS)
        await eventually(lambda: pipeline.exporters)
        assert len(collectors()) == 1
    await sender.close()
    assert (collectors(), pipeline.exporters, pipeline.incidents.counts["collector"]) == (set(), 0, 0)


@all_protocols
async def test_a_collector_that_is_killed_is_told_of_and_replaced(
    protocol: str, port: int, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "AGAIN_SECONDS", 0.01)
    async with aggregating(protocol, port) as pipeline:
        for kills in (1, 2):
            sender = await connect(HOST, port, protocol, observation_domain=1, tls=TLS)
            await sender.send([whole()])
            await eventually(lambda: pipeline.received == kills)  # noqa: B023
            os.kill(*collectors(), signal.SIGKILL)
            await eventually(lambda: pipeline.incidents.counts["collector"] == kills)  # noqa: B023
            assert pipeline.exporters == 0
            await sender.close()
    assert f"The process that reads {protocol} has ended with status -9" in caplog.text


async def test_a_collector_that_hangs_does_not_hold_up_the_end(
    port: int, caplog: pytest.LogCaptureFixture
) -> None:
    async with aggregating("udp", port):
        os.kill(*await eventually(collectors), signal.SIGSTOP)
        await asyncio.sleep(0.1)
    assert not collectors()
    assert "its buffered records are lost" in caplog.text


@pytest.mark.usefixtures("virtual_time")
async def test_collector_that_cannot_start_is_reported_and_retried_each_second(
    port: int, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "COMMAND", ("/nonexistent",))
    async with aggregating("udp", port) as pipeline:
        for when, failures in ((0.99, 1), (1.01, 2), (1.99, 2), (2.01, 3)):
            await sleep_until(when)
            assert pipeline.incidents.counts["collector"] == failures
    assert "cannot be started" in caplog.text


async def test_datagrams_wait_while_a_sink_is_replaced(port: int) -> None:
    async with aggregating("udp", port) as pipeline:
        sender = await connect(HOST, port, "udp", observation_domain=1)
        await sender.send([whole()])
        await eventually(lambda: pipeline.received)
        async with pipeline.paused():
            for first in range(0, 3000, 100):  # more than the socket holds
                await sender.send([whole(source_transport_port=first + number) for number in range(100)])
                await eventually(lambda: not waiting_datagrams(port))
        await eventually(lambda: pipeline.received == 3001)
        await sender.close()


def waiting_datagrams(port: int) -> int:
    rows = map(str.split, Path("/proc/net/udp").read_text().splitlines())
    return next(int(row[4].partition(":")[2], 16) for row in rows if row[1].endswith(f":{port:04X}"))


@asynccontextmanager
async def forwarding_to(
    port: int | str, certificates: Path = Path(), **keys: Any
) -> AsyncIterator[forwarding.CollectorSink]:
    section = FlowCollector(address=f"{HOST}:{port}", observation_domain_id=0, **keys)
    config = AggregatorConfig(
        flow_collector=section, record_buffer_size=300, certificate_dir=str(certificates)
    )
    sink = forwarding.CollectorSink(config, "")
    task = asyncio.create_task(sink.run())
    try:
        yield sink
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


@pytest.mark.usefixtures("virtual_time")
async def test_sink_reconnects_with_back_off_of_up_to_30_seconds_while_the_collector_is_down(
    port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("random.random", lambda: 0.0)  # no jitter
    retry = sum([0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 30])
    async with forwarding_to(port, record_format="JSON") as sink:
        sink.take([whole()])
        await sleep_until(retry - 29.9)
        async with collecting(port) as collector:
            await sleep_until(retry - 0.01)
            assert not collector.streams
            await sleep_until(retry + 0.01)
            assert len(collector.records()) == sink.sent == 1


async def test_a_closed_udp_port_stays_a_problem_after_reconnecting(port: int) -> None:
    async with forwarding_to(f"{port}:udp") as sink:

        def problem() -> str:
            sink.take([whole()])
            return sink.problem

        assert "refused" in await eventually(problem)
        for _ in range(10):
            await asyncio.sleep(0.05)
            assert sink.problem


async def test_the_newest_records_wait_for_a_collector(port: int, caplog: pytest.LogCaptureFixture) -> None:
    async with forwarding_to(port, record_format="JSON", include_k8s_names=False) as sink:
        sink.take([whole(source_transport_port=number) for number in range(400)])
        assert "cannot be reached" in await eventually(lambda: sink.problem)
        async with collecting(port) as collector:
            await eventually(lambda: len(collector.records()) == sink.sent == 300)
    first = collector.records()[0]
    assert (first["sourceTransportPort"], first["proxySnatIPv4"], "sourcePodName" in first) == (
        100,
        "0.0.0.0",
        False,
    )
    assert (sink.dropped, sink.problem) == (100, "")
    assert "the oldest are dropped" in caplog.text


@pytest.mark.parametrize("closes", [False, True], ids=["slow", "closing in a record"])
async def test_after_a_failure_a_new_connection_begins_with_its_template(
    closes: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forwarding, "TIMEOUT", 30 if closes else 0.5)
    async with collecting() as collector, forwarding_to(collector.port) as sink:
        collector.reading = False
        sink.take([*[whole(source_pod_labels="x" * 60_000)] * 256, whole()])
        await eventually(lambda: collector.streams)
        collector.reading = True
        if closes:
            collector.hang_up()
        data = bytes(await eventually(lambda: sink.sent and collector.streams[-1]))
    first = int.from_bytes(data[2:4])
    assert (decoded([data[:first], data[first:]]), sink.dropped) == ([whole()], 256)


@pytest.mark.usefixtures("virtual_time")
async def test_sink_reads_the_mounted_certificates_again_on_each_retry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("random.random", lambda: 0.0)  # no jitter
    tls = CollectorTLS(enable=True, ca_secret_name="ca", client_secret_name="own", server_name="wrong")
    async with (
        collecting(tls=IDENTITY.mutual_tls()) as collector,
        forwarding_to(collector.port, tmp_path, tls=tls, record_format="JSON") as sink,
    ):
        sink.take([whole()])
        await eventually(lambda: "mount ca.crt of the Secret ca" in sink.problem)
        (tmp_path / "flow-collector").mkdir()
        for name, data in (("ca.crt", TLS.ca), ("tls.crt", TLS.certificate), ("tls.key", TLS.key)):
            (tmp_path / "flow-collector" / name).write_bytes(data)
        await eventually(lambda: "not valid for 'wrong'" in sink.problem)
        tls.server_name = "server"
        await sleep_until(0.59)  # the delays are 0.2 and 0.4 s
        assert not collector.records()
        await sleep_until(0.61)
        assert collector.records()


async def test_readers_filter_and_follow_the_stream(port: int) -> None:
    stream = FlowStream(4)
    stream.take([whole(1, source_pod_labels='{"app":"web"}'), record(2, end=9, source_ip="192.0.2.1")])
    credentials, direct = grpc.ssl_channel_credentials(CA.certificate), [("grpc.enable_http_proxy", 0)]
    async with (
        stream.serving(HOST, port, IDENTITY),
        grpc.aio.secure_channel(f"{HOST}:{port}", credentials, direct) as channel,
    ):
        call = channel.unary_stream(
            f"/{protobuf.STREAM_SERVICE}/GetFlows",
            pb.GetFlowsRequest.SerializeToString,
            pb.GetFlowsResponse.FromString,
        )

        async def found(*filters: Any, **request: Any) -> list[int]:
            answers = call(pb.GetFlowsRequest(filters=filters, **request))
            return [flow.stats.packet_total_count async for answer in answers for flow in answer.flows]

        assert await found() == [1, 2]
        assert await found(max_count=1) == await found({"pod_label_selector": "app=web"}) == [1]
        assert await found({"namespaces": ["shop"]}) == await found({"service_names": ["api"]}) == [1]
        assert await found(since={"seconds": START + 6}) == await found({"ips": ["192.0.2.0/24"]}) == [2]
        assert await found({"namespaces": ["shop"], "direction": pb.FLOW_FILTER_DIRECTION_TO}) == []
        assert await found({"pod_names": ["web"]}, {"flow_types": [pb.FLOW_TYPE_INTER_NODE]}) == []
        for wrong in (
            {"ips": ["x"]},
            {"pod_label_selector": "a in"},
            {"service_names": ["a"], "direction": 1},
        ):
            with pytest.raises(grpc.RpcError, match="INVALID_ARGUMENT"):
                await found(wrong)

        following = call(pb.GetFlowsRequest(follow=True))
        await following.read()
        stream.take([whole(flow_end_seconds_from_source_node=1, octet_total_count_from_source_node=7)] * 10)
        late = await following.read()
        assert (len(late.flows), late.dropped_count) == (4, 6)
        assert late.flows[0].aggregation.stats_from_source.octet_total_count == 7


async def test_a_ca_as_upstream_leaves_it_can_sign(tmp_path: Path) -> None:
    """It has an RSA key, and a key identifier that is not the usual hash."""
    words = "req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout key -out crt -config /dev/null"
    for extension in (
        "basicConstraints=critical,CA:true",
        "keyUsage=keyCertSign",
        "subjectKeyIdentifier=0102",
    ):
        words += f" -addext {extension}"
    await (await asyncio.create_subprocess_exec("openssl", *words.split(), cwd=tmp_path)).wait()
    authority = KeyPair((tmp_path / "crt").read_bytes(), (tmp_path / "key").read_bytes())
    async with collecting(tls=ServingTLS(issue(authority, "server", names=[HOST])).context) as collector:
        sender = await connect(
            HOST, collector.port, "tls", observation_domain=1, tls=ClientTLS(authority.certificate)
        )
        await sender.close()
