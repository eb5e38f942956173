"""Real packets, and their records. The pods x/a and x/c share node-1, x/b has node-2."""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import re
import select
import signal
import socket
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

import pytest

from agent.core.suricata.settings import SOCKET
from apis.flow import outcome
from apis.flow.record import EndReason, FlowType, PolicyType, RuleAction
from client import resources
from lab.addressing import OUTSIDE
from lab.apply import Applier
from lab.handle import Lab
from lab.inventory import LabPod
from tests.deploy import monitoring
from tests.e2e.egress_lists import sources, sources_by_port
from tests.e2e.flowlab import PATIENCE, Collector, by_tshark, collecting, outside
from tests.e2e.layer7lab import HTTP, answered, policy, status, suricata_of
from tests.e2e.policysets import Manifest
from tests.e2e.test_layer7 import World, world  # noqa: F401
from tests.e2e.test_traceflow import showing
from tests.support.lab import agent_get, command, running_lab
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

# ruff: noqa: F811
pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

CONFIG = f"""
L7FlowExporter: true
flowCollectorAddr: {OUTSIDE[4]}:4739:tcp
flowPollInterval: 1s
nodePortLocal: {{enable: true}}
flowExporter: {{activeFlowExportTimeout: 1s, protocolFilter: [udp]}}
"""
PATHS = {
    "FlowExporterDestination": resources.FLOW_EXPORTER_DESTINATIONS,
    "ClusterNetworkPolicy": resources.CLUSTER_POLICIES,
    "NetworkPolicy": resources.NETWORK_POLICIES,
    "Egress": resources.EGRESSES,
    "Service": resources.SERVICES,
    "Traceflow": resources.TRACEFLOWS,
}


@pytest.fixture(scope="module")
def lab(image_suricata: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    config = tmp_path_factory.mktemp("flows") / "agent.conf"
    config.write_text(CONFIG)
    gates = {"FlowExporter": True}
    with running_lab("fe", family="dual", proxy_all=True, feature_gates=gates, agent_config=config) as made:
        yield made


@pytest.fixture(scope="module")
def collector(lab: Lab, world: World) -> Iterator[Collector]:
    with collecting(lab) as made:
        spec = {
            "address": f"{OUTSIDE[4]}:{made.server_address[1]}",
            "protocol": {"ipfix": {"transport": "tcp"}},
            "activeFlowExportTimeoutSeconds": 1,
            "idleFlowExportTimeoutSeconds": 2,
        }
        with applied(lab, manifest("FlowExporterDestination", "tests", spec)):
            assert all(made.sessions.acquire(timeout=PATIENCE) for _ in lab.directory.nodes())
            yield made


def manifest(kind: str, name: str, spec: Manifest, **metadata: str) -> Manifest:
    return {
        "apiVersion": PATHS[kind].api_version,
        "kind": kind,
        "metadata": {"name": name, **metadata},
        "spec": spec,
    }


def call(lab: Lab, request: Callable[..., Any]) -> None:
    async def run() -> None:
        async with lab.client() as client:
            await request(client)

    asyncio.run(run())


@contextmanager
def applied(lab: Lab, given: Manifest) -> Iterator[None]:
    call(lab, lambda client: Applier(client).apply(given))
    try:
        if given["kind"] == "ClusterNetworkPolicy":
            call(lab, lambda client: status(client, given["metadata"]["name"], "Realized"))
        yield
    finally:
        path = PATHS[given["kind"]].path(given["metadata"]["name"], given["metadata"].get("namespace", ""))
        call(lab, lambda client: client.delete(path))


@contextmanager
def annotated(lab: Lab, path: str, value: str) -> Iterator[None]:
    def write(value: str | None) -> None:
        patch = {"metadata": {"annotations": {"visibility.antrea.io/l7-export": value}}}
        call(lab, lambda client: client.patch(f"/api/v1/namespaces/{path}", patch))

    write(value)
    try:
        yield
    finally:
        write(None)


def opened(pod: LabPod | None, address: str, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """With a port that no other has had."""
    with inside(pod.netns if pod else None):
        sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    sock.bind(("", fresh_port()))
    sock.settimeout(PATIENCE)
    return sock


def ask(pod: LabPod | None, address: str, port: int = HTTP, *requests: str, body: bytes = b"") -> int:
    """Gives the client's port, as ``knock`` does."""
    with opened(pod, address) as sock:
        sock.connect((address, port))
        for request in requests or ["POST /"]:
            assert answered(sock, request, "shop.test", body)
        return sock.getsockname()[1]


def knock(pod: LabPod | None, address: str, port: int = HTTP, kind: int = socket.SOCK_STREAM) -> int:
    """One packet."""
    with opened(pod, address, kind) as sock:
        sock.setblocking(False)
        if sock.connect_ex((address, port)) == 0 and kind == socket.SOCK_DGRAM:
            sock.send(b"?\n")
        return sock.getsockname()[1]


def decision(side: str, *values: object) -> dict[str, object]:
    names = ("type", "namespace", "name", "rule_name", "rule_action")
    return {f"{side}_network_policy_{name}": value for name, value in zip(names, values, strict=True)}


def rules(direction: str, pods: str, **ports: tuple[str, int]) -> Manifest:
    made = policy(direction, pods, [])
    made["spec"][direction] = [
        {"name": name, "action": action, "ports": [{"protocol": "TCP", "port": port}]}
        for name, (action, port) in ports.items()
    ]
    return made


def flows_of(lab: Lab, match: str) -> str:
    return lab.run_on_node("node-1", ["ovs-ofctl", "-OOpenFlow15", "dump-flows", "br-int", match]).stdout


def test_packets_and_bytes_are_counted_exactly(world: World, collector: Collector) -> None:
    a, b, expected = world.pods["a"], world.pods["b"], {}
    for address, headers in zip(b.ips, (28, 48), strict=True):
        ask(a, address)  # neighbours and tunnels are found
        with opened(a, address, socket.SOCK_DGRAM) as client, opened(b, address, socket.SOCK_DGRAM) as server:
            for _ in range(5):
                client.sendto(bytes(100), (address, server.getsockname()[1]))
                server.sendto(bytes(700), server.recvfrom(999)[1])
                client.recv(999)
            expected[client.getsockname()[1]] = 5 * (100 + headers), 5 * (700 + headers)
    for node, (port, (sent, received)) in itertools.product(("node-1", "node-2"), expected.items()):
        last = collector.expect(
            node, port, packet_total_count=5, octet_total_count=sent, flow_end_reason=EndReason.IDLE_TIMEOUT,
            reverse_packet_total_count=5, reverse_octet_total_count=received, protocol_identifier=17,
        )  # fmt: skip
        assert sum(flow.octet_delta_count for flow in collector.records(node, port)) == sent
        assert time.time() - 300 < last.flow_start_seconds <= last.flow_end_seconds <= time.time()


@contextmanager
def paused_agent(lab: Lab, node: str) -> Iterator[None]:
    lab.kill(f"{node}/antrea-agent", "SIGSTOP")
    try:
        yield
    finally:
        lab.kill(f"{node}/antrea-agent", "SIGCONT")


def inject_from_a_to_b(lab: Lab, source_port: int, target_port: int) -> None:
    """Run a Traceflow that starts first and ends last on node-2, which then recognizes all its packets."""
    spec = {
        "source": {"namespace": "x", "pod": "a"},
        "destination": {"namespace": "x", "pod": "b"},
        "packet": {"transportHeader": {"tcp": {"srcPort": source_port, "dstPort": target_port}}},
        "timeout": 300,
    }
    dump = ["ovs-ofctl", "-OOpenFlow15", "dump-flows", "br-int"]
    for node in "node-1", "node-2":
        wait_until(showing(lab, node, 0))
    with ExitStack() as pause, ExitStack() as trace:
        with paused_agent(lab, "node-1"):
            trace.enter_context(applied(lab, manifest("Traceflow", f"from-{source_port}", spec)))
            wait_until(showing(lab, "node-2", 1))
            pause.enter_context(paused_agent(lab, "node-2"))
        wait_until(lambda: re.search(r"n_packets=[1-9].*nw_tos=", lab.run_on_node("node-2", dump).stdout))
        trace.close()
        wait_until(showing(lab, "node-1", 0))


def test_a_traceflow_is_no_connection(lab: Lab, world: World, collector: Collector) -> None:
    a, b, ports = world.pods["a"], world.pods["b"], {22: fresh_port(), HTTP: fresh_port()}
    spec = {"podSelector": {"matchLabels": {"pod": "b"}}, "ingress": [{"ports": [{"port": HTTP}]}]}

    def trace(target: int) -> str:
        words = ["traceflow", "-S", "x/a", "-D", "x/b", "-f", f"tcp,tcp_src={fresh_port()},tcp_dst={target}"]
        return subprocess.check_output(
            [command("antctl"), "-k", lab.kubeconfig, *words, "-t", "2m"], text=True
        )

    with applied(lab, manifest("NetworkPolicy", "web", spec, namespace="x")):
        wait_until(lambda: "dropped" in trace(22).lower(), timeout=120)
        assert "delivered" in trace(HTTP).lower()
        for target, source in ports.items():
            inject_from_a_to_b(lab, source, target)
    later = ask(a, b.ips[0])
    for node in "node-1", "node-2":
        collector.expect(node, later, flow_end_reason=EndReason.END_OF_FLOW)
        assert [collector.records(node, port) for port in ports.values()] == [[], []]


def test_records_name_pods_services_and_rules(lab: Lab, world: World, collector: Collector) -> None:
    a, b, c = (world.pods[name] for name in "abc")
    ended = {"flow_end_reason": EndReason.END_OF_FLOW, "destination_transport_port": HTTP}
    out, into = rules("egress", "a", out=("Allow", HTTP)), rules("ingress", "b", web=("Allow", HTTP))
    with applied(lab, out), applied(lab, into):
        services = world.services["b"]["clusterIPs"]
        ports = [ask(a, service, 80, body=bytes(50_000)) for service in services]
        near, itself = ask(a, c.ips[0]), ask(a, world.services["a"]["clusterIP"], 80, body=bytes(9000))
    for port, service, source, endpoint in zip(ports, services, a.ips, b.ips, strict=True):
        both = {"source_ip": source, "destination_ip": endpoint, "flow_type": FlowType.INTER_NODE, **ended}
        sent = collector.expect(
            "node-1", port, **both, source_pod_namespace="x", source_pod_name="a", source_node_name="node-1",
            destination_service_ip=service, destination_service_port=80, destination_pod_name="",
            destination_service_port_name="x/b:p8080", **decision("egress", 3, "", "egress", "out", 1),
        )  # fmt: skip
        assert 50_000 < sent.octet_total_count < 100_000 > sent.reverse_octet_total_count > 50_000
        collector.expect(
            "node-2", port, **both, destination_pod_name="b", destination_node_name="node-2",
            source_pod_name="", **decision("ingress", 3, "", "ingress", "web", 1),
        )  # fmt: skip
    collector.expect("node-1", near, **ended, flow_type=FlowType.INTRA_NODE, destination_pod_name="c")
    hairpin = collector.expect("node-1", itself, **ended, source_pod_name="a", destination_pod_name="a")
    assert min(hairpin.octet_total_count, hairpin.reverse_octet_total_count) > 9000


def test_clients_outside_are_known_behind_a_node_port(lab: Lab, world: World, collector: Collector) -> None:
    node = "172.31.0.1"
    node_ports = {name: world.services[name]["ports"][0]["nodePort"] for name in "ab"}

    def answers(port: int) -> bool:
        with opened(None, node) as sock:
            sock.settimeout(2)
            return sock.connect_ex((node, port)) == 0

    with outside(lab):
        wait_until(lambda: all(map(answers, node_ports.values())), timeout=120)
        ports = {name: ask(None, node, port) for name, port in node_ports.items()}
    for name, port in ports.items():
        flow = collector.expect(
            "node-1", port, flow_type=FlowType.FROM_EXTERNAL, source_ip=OUTSIDE[4],
            destination_ip=world.pods[name].ips[0], destination_service_port_name=f"x/{name}:p8080",
            destination_service_ip=node, destination_service_port=node_ports[name],
        )  # fmt: skip
    collector.expect("node-2", flow.proxy_snat_port, source_ip=flow.proxy_snat_ip, destination_pod_name="b")


@pytest.mark.packets("NodePortLocal")
def test_a_node_port_local_connection_names_its_service(lab: Lab, world: World, collector: Collector) -> None:
    node, node_port = "172.31.0.1", 61000  # the first of the range
    spec = {"selector": {"pod": "a"}, "ports": [{"port": 80, "targetPort": HTTP}]}
    metadata = {"name": "local", "namespace": "x", "annotations": {"nodeportlocal.antrea.io/enabled": "true"}}

    def named() -> bool:
        with suppress(OSError):
            with outside(lab):
                port = ask(None, node, node_port)
            flow = collector.expect(
                "node-1", port, source_ip=OUTSIDE[4], destination_pod_name="a", proxy_snat_port=0,
                destination_service_ip=node, destination_service_port=node_port,
            )  # fmt: skip
            return flow.destination_service_port_name == "x/local"
        return False

    with applied(lab, {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}):
        wait_until(named, timeout=120)


@pytest.mark.packets("L7FlowExporter")
def test_requests_of_annotated_pods(lab: Lab, world: World, collector: Collector) -> None:
    a, b, c = (world.pods[name] for name in "abc")

    def requests(port: int) -> dict[str, Any]:
        collector.expect("node-1", port, flow_end_reason=EndReason.END_OF_FLOW)
        flows = [flow for flow in collector.records("node-1", port) if flow.app_protocol_name == "http"]
        return {key: value for flow in flows for key, value in json.loads(flow.http_vals).items()}

    with (
        annotated(lab, "x/pods/b", "no"),
        annotated(lab, "x/pods/a", "Egress"),
        annotated(lab, "x", "ingress"),
    ):
        wait_until(lambda: requests(ask(b, c.ips[0])), timeout=120)  # Suricata is there
        wait_until(
            (lab.directory.node("node-1").run / "suricata-export" / SOCKET).exists, timeout=120
        )  # or it is ended soon
        with opened(a, b.ips[0]) as sock, suppress(ConnectionError):
            sock.connect((b.ips[0], HTTP))
            sock.sendall(b"GET / HTTP/1.1\r\nUser-Agent: " + b"x" * 1_000_000 + b"\r\n\r\n")
        with opened(a, b.ips[0]) as sock:
            sock.connect((b.ips[0], HTTP))
            sock.sendall(b"GET /" + b"y" * 9000 + b' HTTP/1.1\r\nUser-Agent: =1+1,"\xff"\r\n\r\n')
            assert sock.recv(999)
            odd = sock.getsockname()[1]
        ways = [(c.ips[0], HTTP), *((service, 80) for service in world.services["b"]["clusterIPs"])]
        ports = [ask(a, *way, "PUT /one?q=1", "POST /two", body=b"12345") for way in ways]
        unwanted = [ask(b, a.ips[0]), ask(c, b.ips[0])]
        same = {
            "hostname": "shop.test",
            "http_user_agent": "",
            "http_content_type": "",
            "protocol": "HTTP/1.1",
        }
        for port in ports:
            assert requests(port) == {
                "0": {**same, "url": "/one?q=1", "http_method": "PUT", "status": 200, "length": 5},
                "1": {**same, "url": "/two", "http_method": "POST", "status": 200, "length": 5},
            }
        assert [requests(port) for port in unwanted] == [{}, {}]
        assert requests(odd)["0"]["url"] == "/" + "y" * 1020 + "..."
        assert requests(odd)["0"]["http_user_agent"].startswith('=1+1,"')


@pytest.mark.packets("FlowExporter")
def test_denied_connections_name_who_denied(lab: Lab, world: World, collector: Collector) -> None:
    a, b, c = (world.pods[name] for name in "abc")
    spec = {"podSelector": {"matchLabels": {"pod": "c"}}, "policyTypes": ["Ingress", "Egress"]}
    out = rules("egress", "a", web=("Allow", HTTP), quiet=("Drop", 81), loud=("Reject", 82))
    isolated = (PolicyType.NETWORK_POLICY, "x", "closed", "", RuleAction.DROP)
    with applied(lab, manifest("NetworkPolicy", "closed", spec, namespace="x")), applied(lab, out):
        expected = {}
        for service, address in zip(world.services["c"]["clusterIPs"], b.ips, strict=True):
            ask(a, address)  # a knows its gateway
            expected[knock(a, address, 81)] = decision("egress", 3, "", "egress", "quiet", RuleAction.DROP)
            expected[knock(c, address)] = decision("egress", *isolated)
            expected[knock(a, service, 80)] = {
                "destination_service_port_name": "x/c:p8080",
                **decision("egress", 3, "", "egress", "web", RuleAction.ALLOW),
                **decision("ingress", *isolated),
            }
            with opened(a, address) as sock, pytest.raises(ConnectionRefusedError):
                expected[sock.getsockname()[1]] = decision(
                    "egress", 3, "", "egress", "loud", RuleAction.REJECT
                )
                sock.connect((address, 82))
        for port, fields in expected.items():
            assert collector.expect("node-1", port, flow_end_reason=EndReason.IDLE_TIMEOUT).octet_total_count
            for flow in collector.records("node-1", port):  # none calls it allowed
                assert {name: getattr(flow, name) for name in fields} == fields


def refused(pod: LabPod | None, address: str, port: int) -> int:
    with opened(pod, address) as sock, pytest.raises(ConnectionRefusedError):
        source_port: int = sock.getsockname()[1]
        sock.connect((address, port))
    return source_port


def test_records_prove_whether_a_connection_was_answered(
    lab: Lab, world: World, collector: Collector
) -> None:
    a, b, c = (world.pods[name] for name in "abc")
    both, expected = ("node-1", "node-2"), {}
    with ExitStack() as stack:
        for remote, local in zip(b.ips, c.ips, strict=True):
            ask(a, remote)  # neighbors and tunnels are found
            expected[refused(a, remote, fresh_port())] = both, "refused"
            expected[refused(a, local, fresh_port())] = both[:1], "refused"

            server, client = (stack.enter_context(opened(pod, remote)) for pod in (b, a))
            server.listen(0)
            target = remote, server.getsockname()[1]
            client.connect(target)
            with server.accept()[0] as accepted:
                accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            with pytest.raises(ConnectionResetError):
                client.recv(1)
            expected[client.getsockname()[1]] = both, "answered"

            stack.enter_context(opened(a, remote)).connect(target)  # the full queue now drops each SYN
            wait_until(lambda server=server: select.select([server], [], [], 0)[0])
            expected[knock(a, *target)] = both, "unanswered"

            sink = stack.enter_context(opened(b, remote, socket.SOCK_DGRAM))
            expected[knock(a, remote, sink.getsockname()[1], socket.SOCK_DGRAM)] = both, ""
        for port, (nodes, result) in expected.items():
            reason = EndReason.IDLE_TIMEOUT if result in ("unanswered", "") else EndReason.END_OF_FLOW
            for node in nodes:
                assert outcome.derive(collector.expect(node, port, flow_end_reason=reason)) == result
                assert set(map(outcome.derive, collector.records(node, port))) <= {result, "connecting"}


def test_a_refused_connection_names_its_service(lab: Lab, world: World, collector: Collector) -> None:
    a, node = world.pods["a"], "172.31.0.1"
    ports = [{"port": 80, "targetPort": (closed := fresh_port()), "nodePort": 31999}]
    spec = {"type": "NodePort", "selector": {"pod": "b"}, "ports": ports, "clusterIP": "10.96.0.199"}
    named = {"destination_service_port_name": "x/closed", "destination_transport_port": closed}

    def connects(pod: LabPod | None, address: str, port: int) -> bool:
        with opened(pod, address) as sock:
            sock.settimeout(2)
            return sock.connect_ex((address, port)) == 0

    with inside(world.pods["b"].netns):
        server = socket.create_server(("", closed))
    with server, applied(lab, manifest("Service", "closed", spec, namespace="x")):
        ways = (a, spec["clusterIP"], 80), (None, node, 31999)
        with outside(lab):
            # A Service that is not ready refuses connections too.
            wait_until(lambda: all(connects(*way) for way in ways), timeout=120)
            server.close()
            inner, outer = (refused(*way) for way in ways)
        for port, source in (inner, a.ips[0]), (outer, OUTSIDE[4]):
            flow = collector.expect("node-1", port, flow_end_reason=EndReason.END_OF_FLOW, **named)
            assert (flow.source_ip, flow.destination_ip) == (source, world.pods["b"].ips[0])
            assert outcome.derive(flow) == "refused"
    remote = collector.expect(
        "node-2", flow.proxy_snat_port, source_ip=flow.proxy_snat_ip, flow_end_reason=EndReason.END_OF_FLOW
    )
    assert outcome.derive(remote) == "refused"


def test_egress_is_named_to_the_collector_of_the_configuration(lab: Lab, world: World) -> None:
    """It has been away since the agents' start, and wants UDP only."""
    a, ports = world.pods["a"], []
    spec = {"appliedTo": {"podSelector": {"matchLabels": {"pod": "a"}}}, "egressIP": "172.31.0.2"}
    filtered, before = knock(a, OUTSIDE[4], 80), knock(a, OUTSIDE[4], 80, socket.SOCK_DGRAM)
    with collecting(lab, 4739) as late:
        late.expect("node-1", before, flow_type=FlowType.TO_EXTERNAL, egress_name="")

        def named() -> bool:
            ports.append(knock(a, OUTSIDE[4], 80, socket.SOCK_DGRAM))
            flow = late.expect("node-1", ports[-1])
            return (flow.egress_name, flow.egress_ip, flow.egress_node_name) == (
                "web",
                spec["egressIP"],
                "node-2",
            )

        with applied(lab, manifest("Egress", "web", spec)):
            wait_until(named, timeout=120)
        assert not late.records("node-1", filtered)


def test_a_record_has_the_egress_ip_that_the_server_saw(lab: Lab, world: World, collector: Collector) -> None:
    a, nodes = world.pods["a"], {"172.31.0.1": "node-1", "172.31.0.2": "node-2"}
    spec = {"appliedTo": {"podSelector": {"matchLabels": {"pod": "a"}}}, "egressIPs": list(nodes)}
    with applied(lab, manifest("Egress", "both", spec)):
        wait_until(lambda: sources(a, [OUTSIDE[4]]), equals=set(nodes), timeout=120)
        for port, seen in sources_by_port(a, [OUTSIDE[4]], timeout=60).items():
            collector.expect("node-1", port, egress_name="both", egress_ip=seen, egress_node_name=nodes[seen])


def test_tshark_reads_every_record(world: World, collector: Collector) -> None:
    collector.expect("node-1", ask(world.pods["a"], world.services["b"]["clusterIP"], 80))
    messages, flows = zip(*collector.heard, strict=True)
    for theirs, flow in zip(by_tshark(list(messages)), itertools.chain(*flows), strict=True):
        assert theirs.get("srcaddr", theirs.get("srcaddrv6")) == flow.source_ip
        assert (int(theirs["srcport"]), int(theirs["octets"])) == (
            flow.source_transport_port,
            flow.octet_delta_count,
        )
        texts = {
            "101": flow.source_pod_name,
            "109": flow.destination_service_port_name,
            "110": flow.ingress_network_policy_name,
            "142": flow.egress_network_policy_rule_name,
            "156": flow.http_vals,
        }
        assert {number: theirs.get(number, b"").decode() for number in texts} == texts


def test_what_waits_for_a_wrong_address_goes_to_the_corrected_one(
    lab: Lab, world: World, collector: Collector
) -> None:
    def at(port: int) -> Manifest:
        spec = {"address": f"{OUTSIDE[4]}:{port}", "protocol": {"ipfix": {"transport": "tcp"}}}
        return manifest("FlowExporterDestination", "edited", spec)

    log = lab.directory.node("node-1").log / "antrea-agent.log"
    with collecting(lab) as right, applied(lab, at(1)):
        wait_until(lambda: "Failed to send flow records to edited" in log.read_text(), timeout=120)
        port = ask(world.pods["a"], world.pods["b"].ips[0])
        collector.expect("node-1", port, flow_end_reason=EndReason.END_OF_FLOW)
        call(lab, lambda client: Applier(client).apply(at(right.server_address[1])))
        right.expect("node-1", port)


def test_metrics(lab: Lab, world: World, collector: Collector) -> None:
    collector.expect("node-1", ask(world.pods["a"], world.pods["b"].ips[0]))
    text = agent_get(lab, "node-1", "/metrics")
    assert monitoring.missing_metrics("agent", text) == set()
    found = dict(re.findall(r"^antrea_agent_(\S+) (.*)", text, re.M))
    ours, most = (float(found[f"conntrack_{n}_connection_count"]) for n in ("antrea", "max"))
    assert 0 < ours < most
    assert float(found["conntrack_poll_cycle_duration_seconds_count"]) > 0
    assert float(found['flow_records_sent_total{destination="tests"}']) > 0
    assert found['flow_collector_connected{destination="tests"}'] == "1.0"
    assert "denied_connection_count" in found


def test_counters_go_with_their_connections(lab: Lab, world: World, collector: Collector) -> None:
    port = ask(world.pods["a"], world.pods["b"].ips[0])
    match = f"table=238,ip,ct_state=+trk-inv,ct_nw_proto=6,ct_tp_src={port}"
    assert flows_of(lab, match).count("n_packets") == 2
    lab.run_on_node("node-1", ["ovs-ofctl", "-OOpenFlow15", "ct-flush-zone", "br-int", "65520"])
    wait_until(lambda: "n_packets" not in flows_of(lab, match), timeout=120)


def test_connections_around_an_agent_restart_are_exported_once_with_their_rule(
    lab: Lab, world: World, collector: Collector
) -> None:
    a, c = world.pods["a"], world.pods["c"].ips[0]
    with applied(lab, rules("egress", "a", web=("Allow", HTTP))), opened(a, c) as sock:
        sock.connect((c, HTTP))
        ports = {"open": sock.getsockname()[1], "exported": ask(a, c)}
        collector.expect("node-1", ports["exported"], flow_end_reason=EndReason.END_OF_FLOW)
        ports["just before"] = ask(a, c)
        lab.stop_process("node-1/antrea-agent")
        ports["without an agent"] = ask(a, c)
        lab.start_process("node-1/antrea-agent")
        assert collector.sessions.acquire(timeout=PATIENCE)
        assert answered(sock, "GET /")
        sock.close()
        collector.expect("node-1", ports["open"], flow_end_reason=EndReason.END_OF_FLOW)
        collector.expect("node-1", ask(a, c), flow_end_reason=EndReason.END_OF_FLOW)
    records = {name: collector.records("node-1", port) for name, port in ports.items()}
    named = {name: {flow.egress_network_policy_rule_name for flow in records[name]} for name in ports}
    assert named == {name: {"web"} for name in ports}
    for name, flows in records.items():
        assert sum(flow.octet_delta_count for flow in flows) == flows[-1].octet_total_count > 0, name


def test_export_goes_on_after_restarts(lab: Lab, world: World, collector: Collector) -> None:
    a, b = world.pods["a"], world.pods["b"].ips[0]

    def with_request() -> bool:
        collector.expect("node-1", port := ask(a, b), flow_end_reason=EndReason.END_OF_FLOW)
        return any(flow.http_vals and flow.octet_total_count for flow in collector.records("node-1", port))

    with annotated(lab, "x/pods/a", "both"), opened(a, b) as sock:
        sock.connect((b, HTTP))
        port = sock.getsockname()[1]
        assert answered(sock, "PUT /", body=bytes(50_000))
        collector.expect("node-1", port, flow_end_reason=EndReason.IDLE_TIMEOUT)
        lab.kill("node-1/antrea-agent")
        assert collector.sessions.acquire(timeout=PATIENCE)
        assert answered(sock, "PUT /", body=bytes(10_000))
        sock.close()
        total = collector.expect("node-1", port, flow_end_reason=EndReason.END_OF_FLOW).octet_total_count
        assert sum(flow.octet_delta_count for flow in collector.records("node-1", port)) == total > 60_000
        wait_until(with_request, timeout=120)
        os.kill(suricata_of(lab, "node-1"), signal.SIGKILL)
        lab.kill("node-1/ovs-vswitchd")
        wait_until(with_request, timeout=120)
