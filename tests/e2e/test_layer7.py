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
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import pytest_asyncio
import yaml

from client.errors import ApiError
from client.rest import RestClient
from lab.api.pki import ClusterKeys
from lab.apply import Applier, apply_all
from lab.handle import Lab
from lab.inventory import LabPod
from lab.probing import Prober
from tests.controller import control_plane
from tests.e2e.examples import DOCS, LAYER_7, claims_of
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
from tests.support.lab import running_lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

GATES = {"L7NetworkPolicy": True}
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


@pytest.fixture(scope="module")
def programs() -> Iterator[Path]:
    """The lab's whole PATH, as links: a test can take Suricata away."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        for directory in map(Path, os.get_exec_path()):
            for program in directory.glob("*"):
                with suppress(FileExistsError):
                    Path(name, program.name).symlink_to(program)
        yield Path(name)


@pytest.fixture(scope="module")
def lab(programs: Path) -> Iterator[Lab]:
    assert shutil.which("suricata"), "Suricata is missing: tools/setup installs it"
    with ExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", str(programs))
            made = stack.enter_context(running_lab("l7", family="dual", proxy_all=True, feature_gates=GATES))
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


async def test_users_text_stays_text_and_is_logged(world: World, client: RestClient) -> None:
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
    missing = {(f"Allow by {who}", "/x/y.png"), (f"Reject by {who}", "/b")}
    async with asyncio.timeout(PATIENCE):
        while missing:
            await asyncio.sleep(0.05)
            events = [json.loads(line) for log in logs.iterdir() for line in log.read_text().split("\n")[:-1]]
            missing -= {(each["alert"]["signature"], each.get("http", {}).get("url")) for each in events}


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
        await enforce(client, policy("ingress", "c", PUBLIC))
        assert answered(one, "GET /public/a")
        assert not answered(one, "GET /old")
        await enforce(client, policy("ingress", "c", PUBLIC, name="another"))
        assert not answered(other, "GET /secret")


async def test_a_staged_policy_is_not_enforced(world: World, client: RestClient) -> None:
    for enforcement in ("audit", "enforce", "audit"):
        await enforce(client, annotated(policy("ingress", "c", PUBLIC), enforcement))
        async with asyncio.timeout(PATIENCE):  # an annotation is no new generation that a status could name
            while True:
                with suppress(TimeoutError):
                    if world.asks("GET /other", timeout=2) is (enforcement == "audit"):
                        break
                await asyncio.sleep(0.05)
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
        await client.create(path, {**trace, "spec": {**spec, "liveTraffic": name == "live"}})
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
    allowed = [{"http": {"method": "GET", "path": f"/api/v1/things/{number:05}"}} for number in range(300)]
    await enforce(client, policy("ingress", "c", allowed[:150]))
    assert world.asks("GET /api/v1/things/00149")
    assert not world.asks("GET /secret")
    await Applier(client).apply(policy("ingress", "c", allowed))
    await status(client, "ingress", "Failed", "use fewer or shorter ones")
    with pytest.raises(TimeoutError):
        world.asks("GET /secret", timeout=0.3)


async def test_nothing_passes_while_suricata_hangs_is_missing_or_starts(
    world: World, client: RestClient, programs: Path
) -> None:
    def closed() -> None:
        with pytest.raises(TimeoutError):
            world.asks("GET /secret", timeout=0.3)
        with connect(world.pods["c"], world.pods["a"].ips[0]) as uninspected:
            assert answered(uninspected, "GET /")

    await enforce(client, policy("ingress", "c", PUBLIC))
    link, pid = programs / "suricata", suricata_of(world.lab, "node-1")
    real = link.readlink()
    assert "Uid:\t65534" in await asyncio.to_thread(Path(f"/proc/{pid}/status").read_text)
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


async def test_a_link_to_suricata_that_is_deleted_comes_back(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    assert world.lab.run_on_node("node-1", ["ip", "link", "del", "antrea-l7-tap0"]).returncode == 0
    await keep_asking_until_reset(world)
    assert world.asks("GET /public/a")


async def test_a_rule_that_is_refused_by_mishap_is_tried_again(world: World, client: RestClient) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC))
    directory = world.lab.directory.node("node-1").run / "suricata"
    directory.rename(directory.with_name("elsewhere"))
    directory.mkdir()
    await enforce(client, policy("ingress", "c", PUBLIC, name="another"))
    assert world.asks("GET /public/a")


async def keep_asking_until_reset(world: World) -> None:
    """All through Suricata's start."""
    async with asyncio.timeout(3 * PATIENCE):
        while True:
            with suppress(TimeoutError):
                assert not await asyncio.to_thread(world.asks, "GET /secret", timeout=0.05)
                return


async def test_suricata_ends_with_its_agent_and_the_next_one_changes_no_flow(
    world: World, client: RestClient
) -> None:
    await enforce(client, policy("ingress", "c", PUBLIC), policy("egress", "a", PUBLIC))
    process, log = os.pidfd_open(suricata_of(world.lab, "node-1")), world.lab.directory.node("node-1").log
    world.lab.kill("node-1/antrea-agent")
    assert select.select([process], [], [], PATIENCE)[0]
    os.close(process)
    await keep_asking_until_reset(world)
    assert world.asks("GET /public/a")
    sent = re.findall("has been synchronized: (.*)", (log / "antrea-agent.log").read_text())
    assert "added=0, modified=0, deleted=0" in sent[-1]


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
    page = (Path(__file__).parents[2] / "docs/layer7.md").read_text()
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
    await control_plane.eventually(
        lambda: {each: outcome(*each) for each in claims} == claims, "it holds", 60
    )
