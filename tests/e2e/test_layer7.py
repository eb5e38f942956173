"""Layer 7 rules through a real Suricata. The pods x/a and x/c share a node, x/b has the other."""

from __future__ import annotations

import asyncio
import json
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import aiohttp
import pytest
import pytest_asyncio
import yaml

from agent.core.suricata.settings import MAX_MEMORY
from agent.features.layer7 import runner
from client.errors import ApiError
from client.rest import RestClient
from lab.api.pki import ClusterKeys
from lab.apply import Applier, apply_all
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from lab.probing import Prober
from runtime import syscalls
from tests.e2e.examples import DOCS, LAYER_7, claims_of
from tests.e2e.layer7apps import GRPC, WEB, curl, grpc_calls, grpc_server, web_client, web_server
from tests.e2e.layer7lab import (
    HTTP,
    HTTPS,
    PATIENCE,
    POLICIES,
    answered,
    connect,
    enforce,
    greeted,
    policy,
    serving,
    status,
    suricata_of,
)
from tests.e2e.layer7sets import Layer7Arena, Layer7Generator, Layer7Oracle
from tests.e2e.policysets import Manifest, annotated, namespace_manifest, pod_manifest
from tests.e2e.test_policy_sets import seeds
from tests.e2e.test_restarts import wait_until_flows_settle
from tests.support.findings import published
from tests.support.lab import running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.smalldisk import file_size_limit
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

GATES = {"L7NetworkPolicy": True}
AGENT, RUNNER = "node-1/antrea-agent", "antrea-suricata"
NAMESPACE_LIMIT = 200  # below the limit of admission, so that the agent applies it
PUBLIC = [{"http": {"method": "GET", "path": "/public/*"}}]
KEYWORDS = [
    {"http": {"path": "/public/*"}},
    {"http": {"method": "PUT"}},
    {"http": {"host": "*.shop.test"}},
    {"tls": {"sni": "shop.test"}},
]


@dataclass
class World:
    lab: Lab
    keys: ClusterKeys
    pods: dict[str, LabPod]
    services: dict[str, Manifest]  # their specs; each leads to the pod of its name, from ports lower by 8000
    seen: list[str]

    def asks(self, request: str, host: str = "any.test", timeout: float = PATIENCE) -> bool:
        """From a to c."""
        with connect(self.pods["a"], self.pods["c"].ips[0], timeout=timeout) as sock:
            return answered(sock, request, host)

    def services_work(self) -> bool:
        """Return whether both Nodes have installed the Services, and no earlier test's policy remains."""
        for source, server in ("aa", "ab", "ac", "ba", "ca"):
            for ip in self.services[server]["clusterIPs"]:
                try:
                    with connect(self.pods[source], ip, 80, timeout=3) as sock:
                        if not answered(sock, "GET /"):
                            return False
                except OSError:
                    return False
        return True


@pytest.fixture(scope="module")
def programs(image_suricata: None) -> Iterator[Path]:
    """The lab's whole PATH, as links: a test can take Suricata away."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        for directory in map(Path, os.get_exec_path()):
            for program in directory.glob("*"):
                with suppress(FileExistsError):
                    Path(name, program.name).symlink_to(program)
        yield Path(name)


@pytest.fixture(scope="module")
def lab(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    assert shutil.which("suricata"), "Suricata is missing: tools/setup installs it"
    config = tmp_path_factory.mktemp("config") / "antrea-agent.conf"
    config.write_text(yaml.safe_dump({"namespaceLimits": {"layer7Rules": NAMESPACE_LIMIT}}))
    with ExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", str(programs))
            made = stack.enter_context(
                running_lab("l7", family="dual", proxy_all=True, feature_gates=GATES, agent_config=config)
            )
        yield made


@pytest.fixture(scope="module")
def world(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    made = World(lab, ClusterKeys.ensure(tmp_path_factory.mktemp("keys")), {}, {}, [])

    async def populate() -> None:
        async with lab.client() as client:
            await Applier(client).apply(namespace_manifest("x"))
            there = [pod.name for pod in await lab.pods(client, ["x"], everything=True)]  # an arena's
            ports = [{"name": f"p{port}", "port": port - 8000, "targetPort": port} for port in (HTTP, HTTPS)]
            spec = {"ports": ports, "ipFamilyPolicy": "PreferDualStack", "type": "NodePort"}
            for name, node in zip("abc", ("node-1", "node-2", "node-1"), strict=True):
                if name not in there:
                    await Applier(client).apply(pod_manifest("x", name, node))
                service = {"metadata": {"name": name}, "spec": {**spec, "selector": {"pod": name}}}
                created = await client.create("/api/v1/namespaces/x/services", service)
                made.services[name] = json.loads(created)["spec"]
            pods = await lab.wait_pods_ready(client, ["x/a", "x/b", "x/c"], timeout=180)
            made.pods = {pod.name: pod for pod in pods}

    async def remove_services() -> None:
        async with lab.client() as client:
            for name in made.services:
                await client.request("DELETE", f"/api/v1/namespaces/x/services/{name}")

    asyncio.run(populate())
    with ExitStack() as stack:
        for pod in made.pods.values():
            stack.enter_context(serving(pod, made.keys, made.seen))
        asyncio.run(eventually(made.services_work, "the Services work", timeout=120, ignoring=API_ERRORS))
        yield made
    asyncio.run(remove_services())


@pytest_asyncio.fixture
async def client(world: World) -> AsyncIterator[RestClient]:
    """No request with the word secret may ever reach a server."""
    world.seen.clear()
    async with world.lab.client() as found:
        yield found
        for direction in ("ingress", "egress"):
            await Applier(found).delete(policy(direction, "", []))
    assert [line[:80] for line in world.seen if "secret" in line] == []


@pytest.mark.parametrize(
    ("direction", "applied", "servers"), [("ingress", "bc", "bc"), ("egress", "a", "abc")]
)
async def test_each_keyword_on_each_way(
    world: World, client: RestClient, direction: str, applied: str, servers: str
) -> None:
    """Within a node and across, directly and by a Service (also to the client itself), in both families."""
    await enforce(client, policy(direction, applied, KEYWORDS))
    ways = [(ip, 0) for name in "bc" for ip in world.pods[name].ips]
    ways += [(ip, 8000) for name in servers for ip in world.services[name]["clusterIPs"]]
    for ip, lower in ways:
        for request, host, expected in [
            ("GET /public/a", "bank.test", True),
            ("PUT /other", "bank.test", True),
            ("GET /other", "WWW.shop.test:8080", True),
            ("GET /secret", "www.shop.test.bank.test", False),
        ]:
            with connect(world.pods["a"], ip, HTTP - lower) as sock:
                assert answered(sock, request, host) is expected, (ip, request)
        for name in ("shop.test", "www.shop.test", None):
            with connect(world.pods["a"], ip, HTTPS - lower) as sock:
                assert greeted(sock, world.keys, name) is (name == "shop.test"), (ip, name)


async def test_rules_at_both_ends_hold_for_each_request_of_a_connection(
    world: World, client: RestClient
) -> None:
    await enforce(
        client,
        policy("egress", "a", [{"http": {"method": "POST"}}]),
        policy("ingress", "bc", [{"http": {"path": "/public/*"}}]),
    )
    for name in "bc":
        for way in ((world.pods[name].ips[0], HTTP), (world.services[name]["clusterIP"], 80)):
            for size, forbidden in ((1_200_000, "POST /secret"), (1, "GET /public/secret")):
                with connect(world.pods["a"], *way) as sock:
                    assert answered(sock, "POST /public/1", body=os.urandom(size)), way
                    assert answered(sock, "POST /public/2"), way
                    assert not answered(sock, forbidden), way


async def test_requests_to_a_node_port(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "bc", PUBLIC))
    node = (await client.request("GET", "/api/v1/nodes/node-1")).json()["status"]["addresses"][0]["address"]
    outside = replace(world.pods["a"], netns=str(world.lab.controller_place()[0]))
    for name in "bc":
        with connect(outside, node, world.services[name]["ports"][0]["nodePort"]) as sock:
            assert answered(sock, "GET /public/a")
            assert not answered(sock, "GET /secret")


async def test_what_is_no_allowed_request_is_reset(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", [{"http": {"host": "any.test", "path": "/public/*"}}]))
    end = " HTTP/1.1\r\nHost: any.test\r\n\r\n"
    wrong = []
    for text in [
        "secret\n",
        "GET /secret\r\n\r\n",
        "GET /public/secret HTTP/1.0\r\n\r\n",
        f"FETCH /secret{end}",
        f"GET /public/a{end}GET /secret{end}",
        f"GET /public/a{end}FETCH /secret{end}",
        f"GET /public/../secret{end}",
        f"GET /public/%2e%2E%2fsecret{end}",
        f"GET /secret{'/a' * 8000}{end}",
        f"GET /secret{'/a' * 20000}{end}",
        f"GET http://bank.test/public/secret{end}",
        "GET /public/secret HTTP/1.1\r\nHost: bank.test\r\nHost: any.test\r\n\r\n",
        "POST /public/secret HTTP/1.1\r\nHost: any.test\r\n"
        "Content-Length: 0\r\nTransfer-Encoding: chunked\r\n\r\n",
        "GET /secret HTTP/1.1\r\nHost: any.test\r\n",
        "GET /public/secret HTTP/1.1\r\nHost: bank.test\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ]:
        for first in (True, False):
            with connect(world.pods["a"], world.pods["c"].ips[0]) as sock:
                assert first or answered(sock, "GET /public/a")
                with suppress(ConnectionError):
                    sock.sendall(text.encode())
                    if text.endswith("bank.test\r\n"):  # this server would take that for the empty line
                        sock.shutdown(socket.SHUT_WR)
                    wrong.append((text[:80], first, sock.recv(20)))
    assert wrong == []


async def test_curl(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "b", [{"http": {"path": "/public/*"}}]))
    a, b, upload = world.pods["a"], world.pods["b"], os.urandom(900_000)
    async with web_server(b, world.seen):
        for options, body in [
            (["--http1.1"], b""),
            (["--http1.0"], b""),
            (["--http2"], b""),  # offers an upgrade, which this server declines
            (["-X", "PURGE"], b""),
            (["-H", "Cookie: " + "x" * 25_000], b""),
            (["--data-binary", "@-"], upload),
            (["--data-binary", "@-", "-H", "Expect: 100-continue"], upload),
            (["-T", "-"], upload),  # chunked
        ]:
            for path, expected in (("public/a", body), ("secret", None)):
                output = await curl(a, *options, f"http://{b.ips[0]}:{WEB}/{path}", body=body)
                assert output == expected, (path, str(options)[:80])


async def test_grpc_and_http2_pass_only_where_all_http_does(world: World, client: RestClient) -> None:
    a, c = world.pods["a"], world.pods["c"]
    http2 = ["--http2-prior-knowledge", "--data-binary", "@-", f"http://{c.ips[0]}:{GRPC}/api/Unary"]
    http2 += ["-H", "Content-Type: application/grpc", "-H", "TE: trailers"]
    message = b"\0\0\0\0\1a"
    with grpc_server(c, world.seen):
        await enforce(client, policy("ingress", "c", PUBLIC))
        assert await grpc_calls(a, c, 2) == [0, 0]
        assert await curl(a, *http2, body=message) is None
        assert world.seen == []
        await enforce(client, policy("ingress", "c", [{"http": {}}]))
        assert await grpc_calls(a, c, 40) == [40, 40]
        assert await curl(a, *http2, body=message) == message


async def test_websockets_and_server_sent_events(world: World, client: RestClient) -> None:
    """ANTREA_TEST_IDLE adds that many seconds of silence. test_verdicts.py covers a day without waiting."""
    await enforce(client, policy("ingress", "c", PUBLIC), policy("egress", "a", PUBLIC))
    a, c = world.pods["a"], world.pods["c"]
    async with web_server(c, world.seen) as events, web_client(a, c) as session:
        with pytest.raises(aiohttp.ClientConnectionError):
            await session.ws_connect("/secret/socket")
        with pytest.raises(aiohttp.ClientConnectionError):
            await session.get("/secret/events")
        async with session.ws_connect("/public/socket") as websocket, session.get("/public/events") as stream:
            with connect(a, c.ips[0]) as keep_alive:
                for idle in (0, int(os.environ.get("ANTREA_TEST_IDLE", "0"))):
                    await asyncio.sleep(idle)
                    await websocket.send_str("hello" * 1000)
                    assert await websocket.receive_str() == "hello" * 1000
                    events.put_nowait(b"news")
                    assert await stream.content.readexactly(12) == b"data: news\n\n"
                    assert answered(keep_alive, "GET /public/a")
                assert not answered(keep_alive, "GET /secret")


async def test_a_rejected_connection_costs_a_few_packets(world: World, client: RestClient) -> None:
    def packets_from_suricata() -> int:
        output = world.lab.run_on_node("node-1", ["ip", "-j", "-s", "link", "show", "antrea-l7-tap1"]).stdout
        return int(json.loads(output)[0]["stats64"]["rx"]["packets"])

    await enforce(client, policy("ingress", "c", [{"http": {"host": "any.test"}}]))
    before = packets_from_suricata()
    with connect(world.pods["a"], world.pods["c"].ips[0]) as sock:
        sock.sendall(b"CONNECT any.test:25 HTTP/1.1\r\nHost: any.test:25\r\n\r\n")
        assert sock.recv(12) == b"HTTP/1.1 501"
    with connect(world.pods["a"], world.pods["c"].ips[0]) as sock:
        sock.sendall(b"GET /secret/", socket.MSG_OOB)
        with pytest.raises(ConnectionResetError):
            sock.recv(1)
    assert not world.asks("CONNECT secret.test:443", "secret.test:443")
    await asyncio.sleep(0.5)  # a loop of resets would send thousands of packets meanwhile
    assert packets_from_suricata() - before < 200


async def test_a_reused_client_port_gets_its_own_verdict(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    port = fresh_port()
    for path in ("/public/a", "/secret", "/public/a", "/public/a", "/secret"):
        with connect(world.pods["a"], world.pods["c"].ips[0], source_port=port) as sock:
            assert answered(sock, f"GET {path}") is (path != "/secret")


async def test_a_client_port_reaches_a_pod_directly_and_then_through_its_service(
    world: World, client: RestClient
) -> None:
    """The first conntrack entry remains, so DNAT changes the source port of the second connection."""
    await enforce(client, policy("egress", "a", PUBLIC))
    for pod_ip, service_ip in zip(world.pods["c"].ips, world.services["c"]["clusterIPs"], strict=True):
        port = fresh_port()
        for address in ((pod_ip, HTTP), (service_ip, 80)):
            with connect(world.pods["a"], *address, source_port=port) as sock:
                assert answered(sock, "GET /public/a")
                assert not answered(sock, "GET /secret")


async def test_egress_to_a_server_on_another_nodes_network(world: World, client: RestClient) -> None:
    await enforce(client, policy("egress", "a", PUBLIC))
    node = (await client.request("GET", "/api/v1/nodes/node-2")).json()["status"]["addresses"][0]["address"]
    host = replace(world.pods["b"], netns=f"/proc/{world.lab.process('node-2/antrea-agent')['pid']}/ns/net")
    with serving(host, world.keys, world.seen), connect(world.pods["a"], node) as sock:
        assert answered(sock, "GET /public/a", body=os.urandom(20_000))
        assert not answered(sock, "GET /secret")


async def test_nothing_passes_if_suricata_cannot_load_the_script(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    script = world.lab.directory.node("node-1").run / "suricata/inspect.lua"
    text = script.read_text()
    # These fail in packet threads only: the first in Suricata 7, and the second in Suricata 8.
    script.write_text(f'assert(not SCRuleRev, "out of memory")\nthread_init = error\n{text}')
    try:
        await enforce(client, policy("ingress", "c", PUBLIC, ports=[{"port": HTTP}]))  # a new tenant
        with pytest.raises(ConnectionRefusedError):
            world.asks("GET /secret")
    finally:
        script.write_text(text)


async def test_special_characters_in_a_rule_are_escaped_and_logged(world: World, client: RestClient) -> None:
    odd = '/a";sid:9;)\\|41|.+$(x'
    paths = [odd, "/b\npass ip any any -> any any (sid:99;)\n#", "/ä b", "*.png"]
    allowed = [{"http": {"path": path}} for path in paths] + [{"http": {"host": odd}}, {"tls": {"sni": odd}}]
    await enforce(client, policy("ingress", "c", allowed, name='a"; b\n', enableLogging=True))
    for path in (odd, "/%C3%A4%20b", "/x/y.png"):
        assert world.asks(f"GET {path}"), path
    for path in ("/a", "/b", odd.replace(".", "x"), "/secret?.png"):
        assert not world.asks(f"GET {path}"), path
    logs = world.lab.directory.node("node-1").log / "networkpolicy/l7engine"
    who = "AntreaClusterNetworkPolicy:ingress a%22%3B%20b%0A"
    expected = {(f"Allow by {who}", "/x/y.png"), (f"Reject by {who}", "/b")}

    def missing() -> set[tuple[str, str]]:
        events = [json.loads(line) for log in logs.iterdir() for line in log.read_text().split("\n")[:-1]]
        alerts = [each for each in events if each["event_type"] == "alert"]
        return expected - {(each["alert"]["signature"], each.get("http", {}).get("url")) for each in alerts}

    await eventually(missing, equals=set())


async def test_entries_without_fields_allow_their_protocol_alone(world: World, client: RestClient) -> None:
    for protocol in ("http", "tls"):
        await enforce(client, policy("ingress", "c", [{protocol: {}}]))
        assert world.asks("GET /") is (protocol == "http")
        with connect(world.pods["a"], world.pods["c"].ips[0], HTTPS) as sock:
            assert greeted(sock, world.keys, None) is (protocol == "tls")


async def test_open_connections_follow_changes(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", [*PUBLIC, {"http": {"path": "/old"}}]))
    a, ip = world.pods["a"], world.pods["c"].ips[0]
    with connect(a, ip) as one, connect(a, ip) as other:
        assert answered(one, "GET /old")
        assert answered(other, "GET /old")
        await enforce(client, policy("ingress", "c", PUBLIC), policy("egress", "c", KEYWORDS))
        assert answered(one, "GET /public/a")
        assert not answered(one, "GET /old")
        await enforce(client, policy("ingress", "c", PUBLIC, ports=[{"port": HTTP}]))
        assert not answered(other, "GET /secret")


@pytest.mark.parametrize("tls", [[], [{"tls": {"sni": "shop.test"}}]], ids=["http", "http-and-tls"])
async def test_renaming_a_rule_keeps_its_connections(
    world: World, client: RestClient, tls: list[Manifest]
) -> None:
    allowed, logs = PUBLIC + tls, world.lab.directory.node("node-1").log / "networkpolicy/l7engine"
    name = f"renamed-{len(tls)}"
    await enforce(client, policy("ingress", "c", allowed))
    with connect(world.pods["a"], world.pods["c"].ips[0]) as sock:
        assert answered(sock, "GET /public/a")
        await enforce(client, policy("ingress", "c", allowed, name=name, enableLogging=not tls))
        assert answered(sock, "GET /public/a")
        assert not answered(sock, "GET /secret")
    alert = f"Reject by AntreaClusterNetworkPolicy:ingress {name}"
    await eventually(lambda: any(alert in log.read_text() for log in logs.iterdir()), "alerts have the name")


async def test_a_staged_policy_is_not_enforced(world: World, client: RestClient) -> None:
    for enforcement in ("audit", "enforce", "audit"):
        await enforce(client, annotated(policy("ingress", "c", PUBLIC), enforcement))
        # An annotation does not change the generation, so the status cannot confirm it.
        await eventually(
            lambda: world.asks("GET /other", timeout=2),
            equals=enforcement == "audit",
            timeout=PATIENCE,
            ignoring=TimeoutError,
        )
        flows = world.lab.run_on_node("node-1", ["ovs-ofctl", "-OOpenFlow15", "dump-flows", "br-int"]).stdout
        assert ("0x80/0x80->ct_mark" in flows) is (enforcement == "enforce")


async def test_traces_and_the_audit_log_see_the_connection_once(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC), policy("egress", "a", PUBLIC, enableLogging=True))
    with connect(world.pods["a"], world.pods["c"].ips[0]) as sock:
        port = f" {sock.getsockname()[1]} "
    path = "/apis/crd.antrea.io/v1beta1/traceflows"
    spec = {
        "source": {"namespace": "x", "pod": "a"},
        "destination": {"namespace": "x", "pod": "c"},
        "packet": {"transportHeader": {"tcp": {"dstPort": HTTP}}},
    }
    for name in ("live", "made-up"):
        trace = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Traceflow", "metadata": {"name": name}}
        await client.create(path, {**trace, "spec": {**spec, "liveTraffic": name == "live", "timeout": 120}})
        found: Manifest = {}
        while found.get("phase") not in ("Succeeded", "Failed"):
            assert world.asks("GET /public/a")
            assert not world.asks("GET /secret")
            await asyncio.sleep(0.1)
            found = (await client.request("GET", f"{path}/{name}")).json().get("status", {})
        assert found["reason"] == "Delivered to Pod x/c on Node node-1"
    log = world.lab.directory.node("node-1").log / "networkpolicy/np.log"
    (line,) = [line for line in log.read_text().splitlines() if port in line and "Policy:egress" in line]
    assert " Allow " in line
    assert "packets in" not in line


async def test_a_rule_past_the_limit_fails_and_lets_nothing_through(world: World, client: RestClient) -> None:
    allowed = [{"http": {"method": "GET", "path": f"/api/v1/things/{number:05}"}} for number in range(340)]
    await enforce(client, policy("ingress", "c", allowed[:300]))
    assert world.asks("GET /api/v1/things/00299")
    assert not world.asks("GET /secret")
    await Applier(client).apply(policy("ingress", "c", allowed))
    await status(client, "ingress", "Failed", "use fewer or shorter ones")
    with pytest.raises(TimeoutError):
        world.asks("GET /secret", timeout=0.3)


async def test_a_namespace_past_its_limit_fails_closed_and_delays_no_other(
    world: World, client: RestClient
) -> None:
    def team_policy(name: str, ports: range) -> Manifest:
        rules = [{"action": "Allow", "ports": [{"port": port}], "l7Protocols": PUBLIC} for port in ports]
        spec = {
            "priority": 1,
            "appliedTo": [{"podSelector": {"matchLabels": {"pod": "a"}}}],
            "ingress": rules,
        }
        metadata = {"name": name, "namespace": "x"}
        return {
            "apiVersion": "crd.antrea.io/v1beta1",
            "kind": "NetworkPolicy",
            "metadata": metadata,
            "spec": spec,
        }

    path = "/apis/crd.antrea.io/v1beta1/namespaces/x/networkpolicies"
    many, extra = (
        team_policy("many", range(1000, 1000 + NAMESPACE_LIMIT)),
        team_policy("extra", range(HTTP, HTTP + 1)),
    )
    await enforce(client, policy("ingress", "c", PUBLIC))
    try:
        await Applier(client).apply(many)
        await enforce(client, policy("ingress", "c", PUBLIC, ports=[{"port": HTTP}]))  # a new tenant
        await status(client, "many", "Realizing", path=path)
        await Applier(client).apply(extra)
        await status(client, "extra", "Failed", "raise namespaceLimits.layer7Rules", path)
        assert world.asks("GET /public/a")
        with pytest.raises(TimeoutError):
            connect(world.pods["c"], world.pods["a"].ips[0], timeout=0.3)
        await Applier(client).delete(many)
        await status(client, "extra", "Realized", path=path)
        with connect(world.pods["c"], world.pods["a"].ips[0]) as sock:
            assert answered(sock, "GET /public/a")
            assert not answered(sock, "GET /secret")
    finally:
        for each in (many, extra):
            await Applier(client).delete(each)


async def test_nothing_passes_while_suricata_hangs_is_missing_or_starts(
    world: World, client: RestClient, programs: Path
) -> None:
    def closed() -> None:
        with pytest.raises(TimeoutError):
            world.asks("GET /secret", timeout=0.3)
        with connect(world.pods["c"], world.pods["a"].ips[0]) as uninspected:
            assert answered(uninspected, "GET /")

    await enforce(client, policy("ingress", "c", PUBLIC))
    link, pid = programs / "suricata", suricata_of(world.lab, "node-1", RUNNER)
    real = link.readlink()
    assert "Uid:\t65534" in await asyncio.to_thread(Path(f"/proc/{pid}/status").read_text)
    limits = await asyncio.to_thread(Path(f"/proc/{pid}/limits").read_text)
    assert re.search(rf"Max data size +{MAX_MEMORY} +{MAX_MEMORY} ", limits)
    with connect(world.pods["a"], world.pods["c"].ips[0]) as earlier:
        assert answered(earlier, "GET /public/a")
        os.kill(pid, signal.SIGSTOP)
        closed()
        link.unlink()
        os.kill(pid, signal.SIGKILL)
        await status(
            client, "ingress", "Failed", "lets nothing through on this Node: Suricata is not installed"
        )
        closed()
        [cause] = await eventually(lambda: suricata_findings(world, "failure"), timeout=150)
        assert cause.startswith("Layer 7 rules let nothing through: Suricata is not installed")
        link.write_text(
            f'#!/bin/sh\nuntil [ "$1" = -V -o -e {programs}/.go ]; do sleep 0.1; done\nexec {real} "$@"\n'
        )
        link.chmod(0o755)
        closed()
        (programs / ".go").touch()
        await keep_asking_until_reset(world)
        await status(client, "ingress", "Realized")
        assert not answered(earlier, "GET /secret")
    assert world.asks("GET /public/a")
    await eventually(lambda: suricata_findings(world, "failure"), equals=[], timeout=90)


async def suricata_findings(world: World, severity: str) -> list[str]:
    return [cause for level, cause in await published(world.lab, "node-1", "suricata") if level == severity]


async def test_suricata_that_is_older_than_the_agents_is_reported_until_it_is_replaced(
    world: World, client: RestClient, programs: Path
) -> None:
    async def is_outdated() -> bool:
        return "is outdated: the agent's image has 99.0.1." in str(await suricata_findings(world, "warning"))

    await enforce(client, policy("ingress", "c", PUBLIC))
    link = programs / "suricata"
    original = link.rename(programs / "suricata-original")
    try:
        upgraded = f'[ "$1" = -V ] && exec echo This is Suricata version 99.0.1\nexec {original} "$@"'
        link.write_text(f"#!/bin/sh\n{upgraded}\n")
        link.chmod(0o755)
        world.lab.kill(AGENT, "SIGTERM")
        await eventually(is_outdated, timeout=90)
    finally:
        original.replace(link)
    with expect_exit(suricata_of(world.lab, "node-1", RUNNER)):
        world.lab.kill(f"node-1/{RUNNER}", "SIGTERM")
    await keep_asking_until_reset(world)
    await eventually(is_outdated, equals=False, timeout=90)


@pytest.mark.parametrize("damage", ["ip link del {}", "ip link set {} down", "ovs-vsctl del-port {}"])
async def test_a_damaged_link_to_suricata_comes_back(world: World, client: RestClient, damage: str) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    assert world.lab.run_on_node("node-1", damage.format("antrea-l7-tap0").split()).returncode == 0
    await keep_asking_until_reset(world)
    assert world.asks("GET /public/a")


async def test_a_rule_that_is_refused_by_mishap_is_tried_again(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    directory = world.lab.directory.node("node-1").run / "suricata"
    directory.rename(directory.with_name("elsewhere"))
    directory.mkdir()
    await enforce(client, policy("ingress", "c", PUBLIC, ports=[{"port": HTTP}]))  # a new tenant
    assert world.asks("GET /public/a")


async def test_a_full_disk_closes_only_the_rules_that_change(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", [{"http": {}}]), policy("egress", "c", PUBLIC))
    with connect(world.pods["c"], world.pods["a"].ips[0]) as unchanged:
        with file_size_limit(0, world.lab.process(AGENT)["pid"]):
            await Applier(client).apply(policy("ingress", "c", PUBLIC))
            await status(client, "ingress", "Failed", "File too large")
            with pytest.raises(TimeoutError):
                world.asks("GET /secret", timeout=0.3)
            assert answered(unchanged, "GET /public/a")
        await status(client, "ingress", "Realized")
        assert world.asks("GET /public/a")
        assert answered(unchanged, "GET /public/a")


async def keep_asking_until_reset(world: World) -> None:
    """All through Suricata's start."""
    async with asyncio.timeout(3 * PATIENCE):
        while True:
            with suppress(TimeoutError):
                assert not await asyncio.to_thread(world.asks, "GET /secret", timeout=stretched(0.05))
                return


@contextmanager
def stopped(lab: Lab, process: str, grace: float = PATIENCE) -> Iterator[None]:
    lab.stop_process(process, grace=grace)
    try:
        yield
    finally:
        lab.start_process(process)


@contextmanager
def expect_exit(pid: int) -> Iterator[None]:
    with open(syscalls.pidfd_open(pid), "rb", buffering=0) as process:
        yield
        assert select.select([process], [], [], PATIENCE)[0]


async def test_a_restarted_agent_adopts_suricata_and_changes_no_flow(
    world: World, client: RestClient
) -> None:
    lab, a, ip = world.lab, world.pods["a"], world.pods["c"].ips[0]
    old, new = ([*PUBLIC, {"http": {"path": path}}] for path in ("/old", "/new"))
    await enforce(client, policy("ingress", "c", old), policy("egress", "a", [{"http": {}}]))
    await wait_until_flows_settle(lab, "node-1")
    with connect(a, ip) as established:
        assert answered(established, "GET /old")
        with stopped(lab, AGENT, grace=0):
            await Applier(client).apply(policy("ingress", "c", new))
            assert answered(established, "GET /old")
            assert world.asks("GET /public/a")
            assert not world.asks("GET /secret")
        await status(client, "ingress", "Realized")
        assert answered(established, "GET /new")
        assert not answered(established, "GET /old")
    log = lab.directory.node("node-1").log / "antrea-agent.log"
    assert "added=0, modified=0, deleted=0" in re.findall("has been synchronized: (.*)", log.read_text())[-1]


async def test_the_next_agent_completes_interrupted_changes(world: World, client: RestClient) -> None:
    """The files are those of an agent that was killed before it could reload one tenant and add another."""
    lab, a, c = world.lab, world.pods["a"], world.pods["c"]
    directory = lab.directory.node("node-1").run / "suricata"
    before, after = (
        policy("ingress", "c", [{"tls": {"sni": name}}], name="interrupted")
        for name in ("shop.test", "bank.test")
    )
    await enforce(client, before, policy("egress", "c", PUBLIC))
    with connect(c, a.ips[0]) as unchanged:
        with stopped(lab, AGENT):
            [rules] = (path for path in directory.glob("*.rules") if "interrupted" in path.read_text())
            assert "shop" in rules.read_text()
            rules.write_text(rules.read_text().replace("shop", "bank"))
            vlan = rules.stem.rpartition("-")[2]
            for name in (f"{vlan}.pending", "4000.pending", "4000.yaml"):
                (directory / f"antrea-tenant-{name}").touch()
            await Applier(client).apply(after)
        await status(client, "ingress", "Realized")
        await eventually(lambda: not list(directory.glob("*.pending")), "both are loaded", timeout=90)
        for name in ("shop.test", "bank.test"):
            with connect(a, c.ips[0], HTTPS) as sock:
                assert greeted(sock, world.keys, name) is (name == "bank.test")
        assert answered(unchanged, "GET /public/a")


async def test_the_agent_waits_for_a_restarting_runner(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    with expect_exit(suricata_of(world.lab, "node-1", RUNNER)):
        world.lab.kill(f"node-1/{RUNNER}", "SIGTERM")
    await keep_asking_until_reset(world)
    assert world.asks("GET /public/a")
    assert suricata_of(world.lab, "node-1", RUNNER)


async def test_the_runner_stops_suricata_for_an_older_agent(world: World, client: RestClient) -> None:
    """Such an agent serves CNI without the runner's lock."""
    await enforce(client, policy("ingress", "c", PUBLIC))
    lab, path = world.lab, world.lab.directory.node("node-1").run / "cni.sock"
    with inside(str(netns.path_of(lab.directory.node_netns("node-1")))):
        cni = socket.socket(socket.AF_UNIX)
    with stopped(lab, AGENT), cni, expect_exit(suricata_of(lab, "node-1", RUNNER)):
        path.unlink(missing_ok=True)
        cni.bind(str(path))
    await keep_asking_until_reset(world)
    assert world.asks("GET /public/a")


async def test_without_a_runner_suricata_is_the_agents_child(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    lab = world.lab
    (lab.directory.node("node-1").run / runner.SOCKET).unlink()
    with ExitStack() as stack:
        with expect_exit(suricata_of(lab, "node-1", RUNNER)):
            stack.enter_context(stopped(lab, f"node-1/{RUNNER}", grace=0))
        await keep_asking_until_reset(world)
        assert world.asks("GET /public/a")
    await eventually((lab.directory.node("node-1").run / runner.SOCKET).exists, "it listens", timeout=90)
    with expect_exit(suricata_of(lab, "node-1")):
        lab.kill(AGENT, "SIGTERM")
    await keep_asking_until_reset(world)
    assert world.asks("GET /public/a")
    assert suricata_of(lab, "node-1", RUNNER)


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ({"action": "Drop"}, "layer 7 protocols only support Allow"),
        (
            {"toServices": [{"namespace": "x", "name": "b"}]},
            "layer 7 protocols can not be used with toServices",
        ),
        (
            {"ports": [{"protocol": "UDP"}]},
            "HTTP protocol can only be used when layer 4 protocol is TCP or unset",
        ),
        ({"protocols": [{"icmp": {}}]}, "HTTP protocol can not be used with protocol IGMP or ICMP"),
        ({"l7Protocols": [{"http": {"method": "FETCH"}}]}, 'Unsupported value: "FETCH"'),
        ({"l7Protocols": [{"http": {}, "tls": {}}]}, "one and only one"),
    ],
)
async def test_refusals(client: RestClient, rule: Manifest, message: str) -> None:
    with pytest.raises(ApiError, match=message):
        await client.create(POLICIES, policy("egress", "a", PUBLIC, **rule))


async def test_oracle_explanations_and_packets_agree_on_a_mixture(lab: Lab, client: RestClient) -> None:
    with Prober(lab.directory.probe_ports) as prober:
        arena = Layer7Arena(lab, client, prober, [4], oracle=Layer7Oracle())
        await arena.prepare(lab.directory.nodes())
        for seed in seeds(7000, 1):
            assert await arena.run(Layer7Generator(seed, arena.world, dual=False).generate()) == []
    assert set(+arena.requests) == {True, False}, "layer 7 rules have decided both ways"


@pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")
def test_the_example_of_the_docs(lab: Lab) -> None:
    page = (Path(__file__).parents[2] / "docs/tasks/layer7.md").read_text()
    script = page.partition("```sh\n")[2].partition("```")[0]
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = {**os.environ, "PATH": path, "ANTREA_LAB": lab.name, "KUBECONFIG": str(lab.kubeconfig)}
    done = subprocess.run(["sh", "-ec", script], env=variables, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr
    assert "\ndefault/web\nreset\n" in done.stdout
    assert "the layer 7 rule read-api of AntreaNetworkPolicy:default/web has the last word" in done.stdout


async def test_the_example_among_the_kinds_of_policies(lab: Lab, client: RestClient) -> None:
    shop = yaml.safe_load_all((DOCS / "examples/shop.yaml").read_text())
    await apply_all(client, [*shop, yaml.safe_load(LAYER_7)])
    ready = await lab.wait_pods_ready(client, ["office/client", "shop/web"], timeout=120)
    pods = {each.key: each for each in ready}

    def outcome(source: str, target: str, method: str) -> str | None:
        name, port = target.split(":")
        curl = ["curl", "-sm5", "--noproxy", "*", "-X", method, f"http://{pods[name].ips[0]}:{port}/"]
        done = subprocess.run(["nsenter", f"--net={pods[source].netns}", *curl], capture_output=True)
        return {0: "allowed", 56: "denied"}.get(done.returncode)  # 56: reset

    claims = claims_of(LAYER_7)
    await eventually(lambda: {each: outcome(*each) for each in claims} == claims, "it holds")
