"""The command flow-aggregator, as a lab without nodes runs it with the account of deploy/."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import subprocess
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from typing import Any

import grpc
import pytest
import yaml

from aggregator.certificates import CA_CONFIG_MAP, CA_SECRET, CLIENT_SECRET, NAME
from antctl import main as antctl
from antctl.api.mode import current
from antctl.api.session import Session
from antctl.health import addons, components
from antctl.kube.client import Kube
from apis.flow.query import FlowQuery
from apis.flow.record import Flow
from apiserver.certificates import KeyPair
from apiserver.issuing import create_authority
from client.flows import list_flows
from client.flowsenders import ClientTLS, connect
from client.resources import CONFIG_MAPS, SECRETS
from client.rest import RestClient
from lab.directory import LabFacts, write_atomically
from lab.handle import Lab
from lab.ports import reserve
from lab.supervisor import flows
from tests.aggregator.collector import collecting
from tests.aggregator.processes import children, command_line
from tests.aggregator.records import from_destination, from_source, whole
from tests.aggregator.streamreader import reader
from tests.deploy import monitoring
from tests.support.lab import command, running_lab
from tests.support.waiting import eventually
from tests.support.wrongclock import clock_ahead


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("fa", nodes=0, flows=True) as lab:
        yield lab


@pytest.fixture
def in_pod(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Session:
    for name, value in flows.environment(lab.directory).items():
        monkeypatch.setenv(name, value)
    return Session(current())


def settings(lab: Lab, **changes: Any) -> Any:
    path = flows.configuration_file(lab.directory)
    written = yaml.safe_load(path.read_text()) | changes
    if changes:
        write_atomically(path, yaml.safe_dump(written))
    return written


def log(lab: Lab) -> str:
    return (lab.directory.path / f"{NAME}.log").read_text()


async def agents_tls(kube: RestClient) -> ClientTLS:
    ca = json.loads(await kube.get(CONFIG_MAPS.path(CA_CONFIG_MAP, NAME)))["data"]["ca.crt"]
    pair = json.loads(await kube.get(SECRETS.path(CLIENT_SECRET, NAME)))["data"]
    return ClientTLS(
        ca.encode(), f"{NAME}.{NAME}.svc", b64decode(pair["tls.crt"]), b64decode(pair["tls.key"])
    )


async def send(lab: Lab, protocol: str, *records: Flow) -> None:
    await eventually(lambda: "Collecting in mode" in log(lab).rpartition(" starts with ")[2])
    port = settings(lab)["listen"]["grpcPort" if protocol == "grpc" else "ipfixPort"]
    async with lab.client() as kube:
        sender = await connect("127.0.0.1", port, protocol, observation_domain=7, tls=await agents_tls(kube))
    await sender.send(records)
    await sender.close()


@pytest.mark.daemons
async def test_halves_over_grpc_and_ipfix_are_one_flow_in_the_api_and_in_antctl(
    lab: Lab, in_pod: Session, capsys: pytest.CaptureFixture[str]
) -> None:
    now = {"flow_start_seconds": int(time.time()), "flow_end_seconds": int(time.time())}
    await asyncio.gather(send(lab, "grpc", from_source(**now)), send(lab, "tls", from_destination(**now)))
    query = FlowQuery(source="shop/web", destination="backend/api")
    async with lab.client() as kube:
        found = await eventually(lambda: list_flows(kube, query), timeout=20)
    assert (found[0].egress_network_policy_name, found[0].ingress_network_policy_name) == (
        "outgoing",
        "incoming",
    )

    words = ["exec", "--name", lab.name, NAME, "--", "antctl", "get", "flowrecords", "--srcport", "40000"]
    outside = {key: value for key, value in os.environ.items() if key not in flows.environment(lab.directory)}
    table = await asyncio.to_thread(
        subprocess.check_output, [command("antrea-lab"), *words], text=True, env=outside
    )
    assert [" ".join(line.split()) for line in table.splitlines()] == [
        "SRC_IP DST_IP SPORT DPORT PROTO SRC_POD DST_POD SRC_NS DST_NS SERVICE",
        "10.10.1.2 10.10.2.3 40000 8080 6 web api shop backend shop/api:http",
    ]
    for line, status, printed in (
        ("get flowrecords --dstip 10.9.9.9 -o json", 0, "[]"),
        ("get flowrecords --proto tcp", 0, "40000"),
        ("get flowrecords --proto UDP -o json", 0, "[]"),
        ("get flowrecords --dstport http", 1, "write the number"),
        ("get recordmetrics", 0, "RECORDS-EXPORTED RECORDS-RECEIVED RECORDS-DROPPED FLOWS"),
        ("get recordmetrics -o json", 0, '"numRecordsReceived": 2'),
        ("version", 0, "flowAggregatorVersion: v2.7.0"),
    ):
        assert antctl.run(["antctl", *line.split()]) == status
        assert printed in "".join(capsys.readouterr())
    assert b"antrea_flow_aggregator_records_received_total 2.0" in in_pod.get("/metrics")


@pytest.mark.usefixtures("in_pod")
@pytest.mark.daemons
def test_strangers_get_no_records(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANTREA_RUN_DIR", "/nonexistent")
    for path in ("/flowrecords", "/apis/flow.antrea.io/v1alpha1/flows"):
        assert Session(current()).request(path).status == 403


@pytest.mark.daemons
async def test_an_open_stream_port_warns_until_authentication_is_required(lab: Lab) -> None:
    async with lab.client() as kube:
        authority = (await agents_tls(kube)).ca
    token = yaml.safe_load(lab.directory.kubeconfig.read_text())["users"][0]["user"]["token"]
    settings(lab, flowStreamService={"enable": True})
    await eventually(lambda: "Any client can read all flows" in log(lab))

    async def is_reported() -> bool:
        async with lab.client() as kube:
            info = await kube.get("/apis/flow.antrea.io/v1alpha1/flowaggregatorinfos/flow-aggregator")
        return b"Any client can read all flows" in info

    async with reader(settings(lab)["listen"]["streamPort"], authority) as get_flows:
        await eventually(is_reported, equals=True)
        assert await get_flows("").code() == grpc.StatusCode.OK
        settings(lab, flowStreamService={"enable": True, "requireAuthentication": True})
        await eventually(lambda: get_flows("").code(), equals=grpc.StatusCode.UNAUTHENTICATED)
        assert await get_flows(token).code() == grpc.StatusCode.OK
        assert not await is_reported()
    settings(lab, flowStreamService={})
    await eventually(
        lambda: "flowStreamService" not in log(lab).rpartition("Collecting in mode")[2].splitlines()[0]
    )


@pytest.mark.daemons
async def test_a_collector_is_added_while_it_runs_and_the_mode_changes_with_a_restart(
    lab: Lab, in_pod: Session
) -> None:
    async with collecting() as collector, lab.client() as kube:
        section = {"enable": True, "address": f"127.0.0.1:{collector.port}", "recordFormat": "JSON"}
        settings(lab, flowCollector=section, clusterID="east", activeFlowRecordTimeout="1h")
        await eventually(lambda: collector.streams)
        settings(lab, mode="Proxy")
        await eventually(lambda: "mode cannot change while it runs" in log(lab))
        await send(lab, "grpc", whole(10, source_transport_port=1), whole(15, 5, 9, source_transport_port=1))
        [first] = await eventually(collector.records)
        assert (first["packetDeltaCount"], first["clusterId"]) == (10, "east")
        assert json.loads(in_pod.get("/recordmetrics"))["withIPFIXExporter"]
        assert re.search(rb'sink_up{sink="[^"]*ollector"} 1.0', in_pod.get("/metrics"))
        assert monitoring.missing_metrics("aggregator", in_pod.get("/metrics").decode()) == set()

        authority = await kube.get(SECRETS.path(CA_SECRET, NAME))
        await asyncio.to_thread(lab.stop_process, NAME)
        assert (await eventually(lambda: collector.records()[1:]))[0]["packetDeltaCount"] == 5, (
            "told at the end"
        )
        lab.start_process(NAME)
        await eventually(lambda: collector.streams[1:])
        assert await kube.get(SECRETS.path(CA_SECRET, NAME)) == authority

        await send(lab, "grpc", from_source(), from_destination())
        await eventually(lambda: collector.records()[3:])
        told = ("flowDirection", "originalObservationDomainId", "originalExporterIPv4Address")
        assert [[each[name] for name in told] for each in collector.records()[2:]] == [
            [1, 7, "127.0.0.1"],
            [0, 7, "127.0.0.1"],
        ]
        assert b"keeps no flows" in Session(current()).request("/apis/flow.antrea.io/v1alpha1/flows").body
    assert "Traceback" not in log(lab)


@pytest.mark.daemons
async def test_a_ca_from_a_clock_that_was_ahead_is_replaced(lab: Lab) -> None:
    with clock_ahead():
        made = create_authority(f"{NAME}-ca")
    data = {"tls.crt": b64encode(made.certificate).decode(), "tls.key": b64encode(made.key).decode()}
    async with lab.client() as kube:
        before = (await agents_tls(kube)).ca
        await kube.patch(SECRETS.path(CA_SECRET, NAME), {"data": data})
        lab.kill(NAME, "SIGHUP")

        async def published() -> bytes | None:
            return None if (ca := (await agents_tls(kube)).ca) == before else ca

        assert not KeyPair(await eventually(published), b"").is_premature()


@pytest.mark.daemons
async def test_status_warns_of_a_sink_that_stays_down(lab: Lab) -> None:
    def status() -> components.Component:
        return addons.aggregator(Kube(Session(current(), str(lab.kubeconfig))))

    def subjects() -> list[str]:
        found = status()
        return [each.reason.partition(": ")[0] for each in found.warnings] if found else []

    port = reserve()
    settings(lab, flowCollector={"enable": True, "address": f"127.0.0.1:{port}", "recordFormat": "JSON"})
    # After a change of the CA, the warning is that the API does not respond, until the APIService has it too.
    expected = ["Flow records do not reach the sink flowCollector"]
    await eventually(subjects, equals=expected, timeout=120, in_thread=True)
    async with collecting(port=port):
        await eventually(lambda: status().state, equals="OK", timeout=60, in_thread=True)


@pytest.mark.daemons
async def test_no_collector_outlives_an_aggregator_that_is_killed(lab: Lab) -> None:
    await send(lab, "grpc", whole())
    [pid] = children("aggregator.collectors grpc", lab.process(NAME)["pid"])
    os.kill(pid, signal.SIGSTOP)  # so it cannot notice by itself
    starts = log(lab).count(" starts with ")
    lab.kill(NAME)
    await eventually(lambda: not command_line(pid) and log(lab).count(" starts with ") > starts)


@pytest.mark.parametrize(
    ("gate", "text", "wanted"),
    [
        (True, "flowExporter: {enable: true}", True),
        (False, "flowExporter: {enable: true}", False),
        (False, "{flowExporter: {enable: true}, featureGates: {FlowExporter: true}}", True),
        (True, "flowCollectorAddr: flow-aggregator/flow-aggregator:4739:tls", True),
        (True, "flowExporter: {enable: true, flowCollectorAddr: '192.0.2.1:4739:tcp'}", False),
        (True, "flowExporter:", False),
    ],
)
def test_a_lab_has_an_aggregator_if_its_agents_export_to_one(gate: bool, text: str, wanted: bool) -> None:
    gates = {"FlowExporter": True} if gate else {}
    assert flows.wanted(LabFacts("x", "", feature_gates=gates, agent_settings=yaml.safe_load(text))) == wanted
