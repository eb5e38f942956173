"""From a FlowExporterDestination to collectors on loopback, good ones and bad ones."""

from __future__ import annotations

import asyncio
import base64
import functools
import itertools
import json
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest

from agent.core.services.watches import ServiceWatches
from agent.features.flowexport import backlog
from agent.features.flowexport.destination import Destination
from agent.features.flowexport.targets import Dialer, Target, read_destination
from apis.flow import protobuf
from apis.flow.ipfix.decoder import Decoder
from client import kubeconfig
from client.flowsenders import CollectorError
from client.rest import RestClient
from lab.api.pki import ClusterKeys
from runtime import health
from runtime.metrics import REGISTRY
from runtime.tasks import Supervisor
from tests.agent.flowexport.parts import Parts, dropped
from tests.aggregator.collector import Collector, collecting
from tests.lab.api.process import LabApi
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

TLS = {
    "caConfigMap": {"namespace": "default", "name": "ca"},
    "clientSecret": {"namespace": "default", "name": "client"},
}
CORE = "/api/v1/namespaces/default"


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> ClusterKeys:
    return ClusterKeys.ensure(tmp_path_factory.mktemp("keys"))


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory, keys: ClusterKeys) -> Iterator[LabApi]:
    lab = LabApi(tmp_path_factory.mktemp("lab-api"), ["--no-scheduler"])
    lab.start()
    try:
        certificate, key = (base64.b64encode(pem).decode() for pem in keys.authority.issue("agent"))
        lab.create(
            f"{CORE}/configmaps",
            {"metadata": {"name": "ca"}, "data": {"ca.crt": keys.authority.pem.decode()}},
        )
        lab.create(
            f"{CORE}/secrets",
            {"metadata": {"name": "client"}, "data": {"tls.crt": certificate, "tls.key": key}},
        )
        yield lab
    finally:
        lab.stop()


@asynccontextmanager
async def exporting(
    api: LabApi, port: int, transport: str = "tcp", **spec: Any
) -> AsyncIterator[tuple[Parts, Destination]]:
    """With one connection, from port 1."""
    protocol = {"grpc": {}} if transport == "grpc" else {"ipfix": {"transport": transport}}
    timeouts = {"activeFlowExportTimeoutSeconds": 1, "idleFlowExportTimeoutSeconds": 99}
    spec = {"address": f"127.0.0.1:{port}", "protocol": protocol, **timeouts, **spec}
    parts, supervisor = Parts(), Supervisor()

    async def poll() -> None:
        while True:
            destination.polled(parts.tracker.now + 1)
            await asyncio.sleep(0.01)

    async with RestClient(await kubeconfig.load(str(api.state / "kubeconfig"))) as kube:
        dialer = Dialer(kube, ServiceWatches(kube, all_endpoints=True), "node-1")
        target = read_destination(json.dumps({"spec": spec}).encode())
        destination = Destination("tests", target, dialer.connect, 0.01, parts.losses, None, dialer.has_moved)
        parts.tracker.backlogs = [destination.backlog]
        parts.open(1)
        supervisor.start("polls", poll)
        supervisor.start("destination", destination.run)
        try:
            yield parts, destination
        finally:
            await supervisor.close()


def ports(collector: Collector) -> list[int]:
    """Of the records on its last connection."""
    data, decoder, found = bytes(b"".join(collector.streams[-1:])), Decoder(), []
    while len(data) >= (length := max(4, int.from_bytes(data[2:4]))):
        found += [flow.source_transport_port for flow in decoder.decode(data[:length])]
        data = data[length:]
    return found


async def test_a_collector_that_stays_down_is_a_warning(api: LabApi, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(health, "Outage", functools.partial(health.Outage, 0))
    async with collecting() as collector:
        port = collector.port
    async with exporting(api, port):
        [finding] = await eventually(health.findings)
        assert finding.cause.startswith("Flow records do not reach tests: ")
        assert finding.severity == "warning"
        async with collecting(port=port):
            await eventually(health.findings, equals=[])


async def test_udp(api: LabApi) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind(("127.0.0.1", 0))
        sock.settimeout(30)
        async with exporting(api, sock.getsockname()[1], "udp"):
            decoder = Decoder()
            _, (flow,) = [decoder.decode(await asyncio.to_thread(sock.recv, 2000)) for _ in range(2)]
    assert flow.source_pod_namespace == "shop"


async def test_udp_to_a_closed_port_is_a_warning_without_a_break(
    api: LabApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "Outage", functools.partial(health.Outage, 1))
    with socket.socket(type=socket.SOCK_DGRAM) as sock:  # connected, so it refuses other senders
        sock.bind(("127.0.0.1", 0))
        sock.connect(sock.getsockname())
        async with exporting(api, sock.getsockname()[1], "udp") as (parts, _):
            numbers = itertools.count(2)

            def lasting() -> list[health.Finding]:
                parts.open(next(numbers))
                return health.findings()

            [finding] = await eventually(lasting, interval=0.3)
    assert "refused" in finding.cause


async def test_udp_follows_the_ready_endpoints_of_a_service(api: LabApi) -> None:
    port = {"name": "ipfix", "port": 4739, "protocol": "UDP"}
    api.create(f"{CORE}/services", {"metadata": {"name": "udp"}, "spec": {"ports": [port]}})
    async with RestClient(await kubeconfig.load(str(api.state / "kubeconfig"))) as kube:
        services, supervisor = ServiceWatches(kube, all_endpoints=True), Supervisor()
        dialer = Dialer(kube, services, "node-1")
        target = Target("default/udp", 4739, "udp", 1, 1)
        supervisor.start("services", services.service_watch.run)
        try:
            await services.services.wait_synced()
            with pytest.raises(CollectorError, match="default/udp has no ready endpoint"):
                await dialer.connect(target)
        finally:
            await supervisor.close()

    def move(address: str, ready: bool = True) -> None:
        """The API rejects loopback addresses, so the slice goes directly into the cache."""
        metadata = {"name": "udp", "namespace": "default", "labels": {"kubernetes.io/service-name": "udp"}}
        endpoints = [{"addresses": [address], "conditions": {"ready": ready}}]
        found = {"metadata": metadata, "addressType": "IPv4", "ports": [port], "endpoints": endpoints}
        services.endpoints.update(json.dumps(found).encode())

    move("127.0.0.2")
    sender = await dialer.connect(target)
    await sender.close()
    assert (sender.address.host, dialer.has_moved(target, sender)) == ("127.0.0.2", False)
    move("127.0.0.3")
    assert dialer.has_moved(target, sender)
    move("127.0.0.2", ready=False)
    with pytest.raises(CollectorError, match="no ready endpoint"):
        dialer.has_moved(target, sender)


async def test_grpc_with_a_client_certificate(api: LabApi, keys: ClusterKeys) -> None:
    flows = []

    async def export(messages: AsyncIterator[bytes], _: object) -> bytes:
        async for message in messages:
            flows.extend(protobuf.decode(message))
        return b""

    methods = {"Export": grpc.stream_unary_rpc_method_handler(export)}
    server = grpc.aio.server(
        handlers=[grpc.method_handlers_generic_handler(protobuf.EXPORT_SERVICE, methods)]
    )
    certificate, key = keys.authority.issue("collector", names=["flows.test"], server=True)
    credentials = grpc.ssl_server_credentials([(key, certificate)], keys.authority.pem, True)
    port = server.add_secure_port("127.0.0.1:0", credentials)
    await server.start()
    try:
        async with exporting(api, port, "grpc", tlsConfig={**TLS, "serverName": "flows.test"}):
            assert (await eventually(lambda: flows))[0].source_pod_namespace == "shop"
    finally:
        await server.stop(0)


@pytest.mark.parametrize(
    ("spec", "problem"),
    [
        ({"tlsConfig": {**TLS, "serverName": "flows.test"}}, ""),
        ({"tlsConfig": {**TLS, "serverName": "other.test"}}, "not valid for 'other.test'"),
        ({"tlsConfig": {"caConfigMap": {"namespace": "default", "name": "no"}}}, "configmaps/no of the"),
        ({}, "needs spec.tlsConfig"),
        ({"address": "default/nothing:4739"}, "there is no Service default/nothing"),
    ],
)
async def test_tls(api: LabApi, keys: ClusterKeys, spec: dict[str, Any], problem: str) -> None:
    context = keys.serving_context(["flows.test"])
    context.verify_mode = ssl.CERT_REQUIRED
    async with (
        collecting(tls=context) as collector,
        exporting(api, collector.port, "tls", **spec) as (_, destination),
    ):
        await eventually(lambda: ports(collector) or destination.problem)
        assert problem in destination.problem
        assert ports(collector) == ([] if problem else [1])


async def test_a_collector_that_was_away_gets_what_there_was_room_for(
    api: LabApi, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(backlog, "SPARE", 3)
    with socket.socket() as held:  # refuses, and keeps the port ours
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.0.0.1", 0))
        async with exporting(api, held.getsockname()[1]) as (parts, destination):
            await eventually(lambda: "cannot be reached" in destination.problem)
            for port in range(2, 11):
                parts.tracker.end(parts.open(port))
            parts.losses.log_pending()
            assert "has dropped 7 records" in caplog.text
            async with collecting(held.getsockname()[1]) as collector:
                await eventually(lambda: ports(collector) == [1, 2, 3] and not destination.problem)


async def test_one_that_closes_between_records_loses_none(api: LabApi) -> None:
    again = functools.partial(REGISTRY.get_sample_value, "antrea_agent_flow_collector_reconnection_count")
    async with collecting() as collector, exporting(api, collector.port) as (parts, destination):
        await eventually(lambda: ports(collector))
        before = again()
        collector.hang_up()
        await eventually(lambda: destination.problem)
        parts.open(2)
        await eventually(lambda: ports(collector) == [2])
        assert again() == before + 1


async def test_one_that_stalls_and_closes_within_a_record_costs_one_batch(api: LabApi) -> None:
    before = dropped("send")
    async with collecting() as collector:
        collector.reading = False
        async with exporting(api, collector.port) as (parts, destination):
            while len(destination.backlog) < 5000:  # until the sockets are full
                for port in range(500):
                    parts.tracker.end(parts.open(port))
                for _ in range(10):
                    await asyncio.sleep(0.001)
            parts.open(9999)
            collector.reading = True
            collector.hang_up()
            await eventually(lambda: 9999 in ports(collector))
            assert 0 < dropped("send") - before <= backlog.BATCH
