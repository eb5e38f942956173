"""PacketCapture with real packets, antctl, an SFTP server and tshark."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import queue
import signal
import socket
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import asyncssh
import msgspec
import pytest
import pytest_asyncio
import yaml

from apis.antrea.packetcaptures import (
    AGENT_PATH,
    COMPLETE,
    FILE_SERVER_SECRET,
    STARTED,
    UPLOADED,
    PacketCapture,
    PacketCaptureStatus,
)
from client import kubeconfig
from client.errors import ApiError
from client.reflector import Reflector
from client.resources import (
    LOCAL_PACKET_CAPTURES,
    NETWORK_POLICIES,
    PACKET_CAPTURE_FILES,
    PACKET_CAPTURES,
    PODS,
    SECRETS,
    SERVICE_ACCOUNTS,
)
from client.rest import RestClient
from controller.core.informers.tables import Table
from controller.features.packetcapture.agents import AgentEndpoints
from controller.features.packetcapture.local import delete_expired
from lab import pods
from lab.handle import Lab
from lab.inventory import LabPod
from tests.agent.packetcapture.wire import tshark
from tests.docs.reader import LabReader
from tests.support.fileserver import PASSWORD, USER, FileServer, file_server
from tests.support.lab import command
from tests.support.podnet import inside
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.xdist_group("dual-alpha"),
    pytest.mark.timeout(400),
    pytest.mark.asyncio(loop_scope="module"),
]

Document = dict[str, Any]
PATIENCE = 120.0
CLOSED_PORT = 4444
LOCAL = LOCAL_PACKET_CAPTURES.path(namespace="shop")


def peer(name: str, namespace: str = "shop") -> Document:
    return {"pod": {"namespace": namespace, "name": name}}


def body(name: str, number: int = 3, **spec: Any) -> Document:
    defaults = {"source": peer("client"), "destination": peer("web"), "timeout": 300}
    config = {"captureConfig": {"firstN": {"number": number}}}
    return {"metadata": {"name": name}, "spec": defaults | config | spec}


@dataclass
class Shop:
    """The Namespace shop: client is on node-1; web and the isolated db are on node-2."""

    lab: Lab
    client: RestClient
    pods: dict[str, LabPod]

    async def add_pod(self, name: str, node: str) -> None:
        manifest = pods.pod(f"shop/{name}", {"app": name}, [("TCP", 80), ("UDP", 80)], node)
        await self.client.create(PODS.path(namespace="shop"), manifest)
        [self.pods[name]] = await self.lab.wait_pods_ready(self.client, [f"shop/{name}"], PATIENCE)

    async def create(self, name: str, number: int = 3, **spec: Any) -> None:
        kind = {"apiVersion": PACKET_CAPTURES.api_version, "kind": "PacketCapture"}
        await self.client.create(PACKET_CAPTURES.path(), kind | body(name, number, **spec))

    async def status(self, name: str) -> PacketCaptureStatus:
        stored = await self.client.get(PACKET_CAPTURES.path(name))
        return msgspec.json.decode(stored, type=PacketCapture).status

    async def wait(self, name: str, kind: str = COMPLETE, reason: str = "") -> PacketCaptureStatus:
        async def reached() -> PacketCaptureStatus | None:
            status = await self.status(name)
            found = status.condition(kind).reason == reason if reason else status.is_true(kind)
            return status if found else None

        return await eventually(reached, f"{name} has {kind} {reason}", timeout=PATIENCE, ignoring=API_ERRORS)  # type: ignore[no-any-return]

    async def names(self) -> list[str]:
        listed = json.loads(await self.client.get(PACKET_CAPTURES.path()))
        return [item["metadata"]["name"] for item in listed["items"]]

    async def download(self, name: str) -> bytes:
        return await self.client.get(PACKET_CAPTURE_FILES.path(name, "", "download"))

    def files(self) -> list[Path]:
        nodes = map(self.lab.directory.node, self.lab.directory.nodes())
        return [path for node in nodes for path in node.path.glob("captures/*")]

    async def recorded(self, payload: bytes, count: int) -> None:
        def found() -> bool:
            return sum(path.read_bytes().count(payload) for path in self.files()) == count

        await eventually(found, "the packets are in the files", timeout=PATIENCE)

    def send(self, count: int, payload: bytes = b"hello", source: str = "client", to: str = "db") -> None:
        with inside(str(self.pods[source].netns)), socket.socket(type=socket.SOCK_DGRAM) as sock:
            for _ in range(count):
                sock.sendto(payload, (self.pods[to].ips[0], CLOSED_PORT))

    @asynccontextmanager
    async def antctl(self, words: str, config: Path | None = None) -> AsyncIterator[Any]:
        """Yield the process once it captures."""
        process = await asyncio.create_subprocess_exec(
            *("env", "--default-signal=INT", command("antctl"), "packetcapture", "-t", "5m", *words.split()),
            *("-k", config or self.lab.kubeconfig),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            assert process.stderr is not None
            line = (await process.stderr.readline()).decode()
            assert line.startswith("Capturing at"), line
            yield process
        finally:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()


@contextmanager
def traffic(source: LabPod, target: LabPod) -> Iterator[None]:
    """Keep sending TCP, UDP and echo requests in both families."""
    stop = threading.Event()

    def send(family: int, ip: str, icmp: int, echo: bytes) -> None:
        for kind, protocol, port in (
            (socket.SOCK_STREAM, 0, 80),
            (socket.SOCK_DGRAM, 0, 80),
            (socket.SOCK_RAW, icmp, 0),
        ):
            with socket.socket(family, kind, protocol) as sock, suppress(OSError):
                sock.settimeout(1)
                sock.connect((ip, port))
                sock.send(echo)
                sock.recv(100)

    def run() -> None:
        with inside(str(source.netns)):
            while not stop.wait(0.1):
                send(socket.AF_INET, target.ips[0], 1, b"\x08\0\xf7\xfd\0\x01\0\x01")
                send(socket.AF_INET6, target.ips[1], 58, b"\x80" + bytes(7))

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextmanager
def sftp_on_node(lab: Lab, directory: Path) -> Iterator[FileServer]:
    """Run a file server on the loopback interface of node-1."""
    started, stop = queue.Queue[FileServer](), threading.Event()

    async def serve() -> None:
        async with file_server(directory) as server:
            started.put(server)
            await asyncio.to_thread(stop.wait)

    def run() -> None:
        with inside(str(lab.node_netns("node-1"))):
            asyncio.run(serve())

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield started.get(timeout=PATIENCE)
    finally:
        stop.set()
        thread.join()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def prepared(lab: Lab) -> AsyncIterator[Shop]:
    async with lab.client() as client:
        shop = Shop(lab, client, {})
        await client.create("/api/v1/namespaces", pods.namespace("shop"))
        policy = {"metadata": {"name": "db"}, "spec": {"podSelector": {"matchLabels": {"app": "db"}}}}
        await client.create(NETWORK_POLICIES.path(namespace="shop"), policy)
        for name, node in ("client", "node-1"), ("web", "node-2"), ("db", "node-2"):
            await shop.add_pod(name, node)
        yield shop


@pytest_asyncio.fixture(loop_scope="module")
async def shop(prepared: Shop) -> AsyncIterator[Shop]:
    yield prepared
    for name in await prepared.names():
        await prepared.client.delete(PACKET_CAPTURES.path(name))
    await eventually(
        lambda: not prepared.files(), "the files are deleted with their objects", timeout=PATIENCE
    )


async def member(shop: Shop, name: str, role: str, directory: Path) -> Path:
    """Return the kubeconfig of a new account that has a role in the Namespace."""
    await shop.client.create(SERVICE_ACCOUNTS.path(namespace="shop"), {"metadata": {"name": name}})
    binding = {
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": "shop"}],
    }
    await shop.client.create("/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings", binding)
    issued = await shop.client.create(SERVICE_ACCOUNTS.path(name, "shop", "token"), {"spec": {}})
    config = yaml.safe_load(shop.lab.kubeconfig.read_text())
    config["users"][0]["user"] = {"token": json.loads(issued)["status"]["token"]}
    (directory / name).write_text(json.dumps(config))
    return directory / name


async def test_filters_directions_and_uploads(shop: Shop, tmp_path: Path) -> None:
    """The scenarios of upstream's end-to-end test."""
    (c4, c6), (w4, w6) = shop.pods["client"].ips, shop.pods["web"].ips
    tcp = {"protocol": "TCP", "transportHeader": {"tcp": {"dstPort": 80}}}
    udp = {"protocol": "UDP", "transportHeader": {"udp": {"dstPort": 80}}}
    syn = {"transportHeader": {"tcp": {"flags": [{"value": 2, "mask": 18}]}}}
    reply = {"transportHeader": {"icmp": {"messages": [{"type": "icmp-echoreply"}]}}}
    echo6 = {"transportHeader": {"icmpv6": {"messages": [{"type": 128}, {"type": "icmpv6-echoreply"}]}}}
    both, six = {"direction": "Both"}, {"ipFamily": "IPv6"}
    cases: dict[str, tuple[Document, set[tuple[str, ...]]]] = {
        "icmp": ({"packet": {"protocol": 1}}, {(c4, "1")}),
        "source-only": ({"packet": tcp, "destination": {}}, {(c4, "6")}),
        "reverse": ({"packet": udp, "direction": "DestinationToSource"}, {(w4, "17")}),
        "syn": ({"packet": syn, **both}, {(c4, "6")}),
        "reply": ({"packet": reply, **both}, {(w4, "1")}),
        "tcp6": ({"packet": tcp | six, **both}, {(c6, "6"), (w6, "6")}),
        "echo6": ({"packet": echo6 | six, **both}, {(c6, "58"), (w6, "58")}),
    }
    login = {"metadata": {"name": FILE_SERVER_SECRET}, "stringData": {"username": USER, "password": PASSWORD}}
    await shop.client.create(SECRETS.path(namespace="kube-system"), login)
    with sftp_on_node(shop.lab, tmp_path) as server, traffic(shop.pods["client"], shop.pods["web"]):
        url = f"sftp://{server.address}"
        right, wrong = (
            {"url": url, "hostPublicKey": base64.b64encode(key).decode()}
            for key in (server.key, asyncssh.generate_private_key("ssh-ed25519").public_data)
        )
        await shop.create("destination-only", 10, packet=udp, source={}, **both)
        assert (await shop.wait("destination-only")).node_name == "node-2"
        await shop.create("wrong-key", 10, packet=udp, fileServer=wrong)
        for name, (spec, _) in cases.items():
            await shop.create(name, 10, fileServer=right, **spec)
        for name in cases:
            status = await shop.wait(name)
            assert [each.reason for each in status.conditions] == ["Started", "Succeed", "Succeed"]
            assert (status.number_captured, status.file_path) == (10, f"{url}/{name}.pcapng")
        status = await shop.wait("wrong-key", UPLOADED, "Failed")
    assert "Host key is not trusted" in status.condition(UPLOADED).message
    assert status.file_path.startswith("antrea-agent-node-1:/")
    data = b"".join((tmp_path / f"{name}.pcapng").read_bytes() for name in cases)
    data += await shop.download("destination-only") + await shop.download("wrong-key")
    # An ICMP error repeats these fields for the packet that it quotes.
    rows = tshark(data, "ip.src", "ip.proto", "ipv6.src", "ipv6.nxt")
    found = [tuple(field.split(",")[0] for field in row) for row in rows]
    expected = [packets for _, packets in cases.values()] + [{(c4, "17"), (w4, "17")}, {(c4, "17")}]
    assert [set(found[start : start + 10]) for start in range(0, len(found), 10)] == expected


async def test_the_status_explains_a_capture_without_packets(shop: Shop) -> None:
    await shop.create("no-peer", destination=peer("nobody"))
    await shop.create("invalid", packet={"protocol": "quic"})
    await shop.create("silent", packet={"protocol": 99}, timeout=1)
    for name, kind, reason, message in (
        ("no-peer", COMPLETE, "Failed", 'failed to get Pod shop/nobody: pods "nobody" not found'),
        ("invalid", STARTED, "NotStarted", "invalid protocol string"),
        ("silent", COMPLETE, "Timeout", "context deadline exceeded"),
    ):
        status = await shop.wait(name, kind, reason)
        assert status.condition(kind).message.startswith(message)
        assert (status.number_captured, status.file_path) == (0, "")
    with pytest.raises(ApiError, match="has not started"):
        await shop.download("invalid")


async def test_both_ends_show_a_loss_in_the_file_of_a_timeout(shop: Shop, tmp_path: Path) -> None:
    with traffic(shop.pods["client"], shop.pods["db"]):
        async with shop.antctl(f"client db -n shop -n 1000 -p Both -t 8s -o {tmp_path}") as process:
            shop.send(3)
            out, errors = await process.communicate()
    [path] = await asyncio.to_thread(lambda: list(tmp_path.iterdir()))
    assert (process.returncode, out.decode()) == (1, f"Captured packets file: {path}\n")
    assert b"shop/db: 0 packets captured, 0 dropped by the capture" in errors
    assert b"context deadline exceeded" in errors
    assert b"stop before shop/db: Pod shop/db is isolated by K8sNetworkPolicy:shop/db" in errors
    assert b"--timeout" not in errors
    assert set(tshark(path.read_bytes(), "frame.interface_name")) == {("shop/client",)}
    assert await shop.names() == []


@pytest.mark.packets("PacketCapture")
async def test_packets_stream_from_both_ends_while_the_capture_runs(shop: Shop) -> None:
    await shop.add_pod("cache", "node-1")
    async with shop.antctl(f"shop/client shop/cache:{CLOSED_PORT}/udp -n 2 -p Both -o -") as process:
        shop.send(1, b"first", to="cache")
        data = await process.stdout.readuntil(b"first") + await process.stdout.readuntil(b"first")
        shop.send(1, b"second", to="cache")
        data += (await process.communicate())[0]
    assert process.returncode == 0
    found = tshark(data, "frame.interface_name", "frame.packet_flags_direction")
    assert (
        sorted((name, int(flag, 0)) for name, flag in found)
        == [("shop/cache", 1)] * 2 + [("shop/client", 2)] * 2
    )


async def test_a_million_packets_end_at_the_size_limit(shop: Shop, tmp_path: Path) -> None:
    async with shop.antctl(f"-S shop/client -f udp -n 1000000 -o {tmp_path}") as process:
        result = asyncio.create_task(process.communicate())
        await eventually(
            lambda: shop.send(200, bytes(1300)) or result.done(),
            "it ends",
            timeout=PATIENCE,
            ignoring=API_ERRORS,
        )
    out, errors = result.result()
    assert b"limit of 5 MiB: capture fewer packets, or raise packetCapture.maxFileSize" in errors
    data = await asyncio.to_thread(Path(out.split()[-1].decode()).read_bytes)
    assert tshark(data, "udp.length") == [("1308",)] * 3777


async def test_a_capture_waits_for_its_pod_and_ends_with_it(shop: Shop) -> None:
    await shop.create("job", 100, source=peer("job"), destination=peer("db"))
    await shop.add_pod("job", "node-1")
    await shop.wait("job", STARTED)
    shop.send(2, source="job")
    await shop.recorded(b"hello", 2)
    await shop.client.delete(PODS.path("job", "shop"))
    status = await shop.wait("job", COMPLETE, "Failed")
    assert "Pod shop/job was deleted" in status.condition(COMPLETE).message
    assert (await shop.download("job")).count(b"hello") == status.number_captured == 2


async def test_sigterm_deletes_the_capture(shop: Shop, tmp_path: Path) -> None:
    async with shop.antctl(f"-S shop/client -f udp -n 100 -o {tmp_path}") as process:
        process.terminate()
        await process.communicate()
    assert (process.returncode, await shop.names()) == (128 + signal.SIGTERM, [])


async def test_a_team_captures_only_in_its_namespace_and_only_if_allowed(shop: Shop, tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="Ask the administrator for the role antrea-packetcapture"):
        async with shop.antctl("-S shop/client -o -", await member(shop, "owner", "admin", tmp_path)):
            pass
    config = await member(shop, "developer", "antrea-packetcapture", tmp_path)
    async with shop.antctl(f"-S shop/client -f udp -n 100 -o {tmp_path}", config) as process:
        shop.send(2)
        await shop.recorded(b"hello", 2)
        await eventually(
            lambda: contains(shop, b"hello", 2), "the packets can be downloaded", ignoring=API_ERRORS
        )
        process.send_signal(signal.SIGINT)
        assert b"shop/client: 2 packets captured" in (await process.communicate())[1]
    assert (process.returncode, await shop.names()) == (0, [])

    await shop.create("local.shop.admins", source=peer("vault", "bank"))
    async with RestClient(await kubeconfig.load(str(config))) as team:
        for spec, message in (
            ({"source": peer("vault", "bank")}, "only Pods of Namespace shop"),
            ({"destination": peer("vault", "bank"), "capturePoint": "Destination"}, "only Pods of"),
            ({"destination": peer("../vault")}, "not a valid"),
            ({"fileServer": {"url": "sftp://127.0.0.1:22"}}, "cannot upload"),
            ({"source": {"ip": "10.0.0.1"}, "destination": {}}, "At least one of"),
            ({"packet": {"protocol": "quic"}}, "invalid protocol"),
        ):
            with pytest.raises(ApiError, match=message):
                await team.create(LOCAL, body("a", **spec))
        for path, message in (
            (PACKET_CAPTURE_FILES.path("local.shop.admins", "", "download"), "forbidden"),
            (LOCAL_PACKET_CAPTURES.path("a", "default", "download"), "forbidden"),
            (f"{LOCAL}/admins/download", "not found"),
        ):
            with pytest.raises(ApiError, match=message):
                await team.get(path)


async def contains(shop: Shop, payload: bytes, count: int) -> bool:
    return sum([(await shop.download(name)).count(payload) for name in await shop.names()]) == count


async def test_a_team_waits_at_its_limit_and_its_captures_expire(shop: Shop) -> None:
    await shop.client.create(LOCAL, body("one", 1000, source={"pod": {"name": "client"}}))
    await shop.wait("local.shop.one", STARTED)
    await shop.client.create(LOCAL, body("two", 1000))
    status = await shop.wait("local.shop.two", STARTED, "NotStarted")
    assert "namespaceLimits.packetCaptures" in status.condition(STARTED).message
    await shop.client.delete(f"{LOCAL}/one")
    await shop.wait("local.shop.two", STARTED)

    table = Table(PACKET_CAPTURES, "PacketCapture", PacketCapture, lambda capture: capture)
    watch = Reflector(shop.client, PACKET_CAPTURES.path(), table.input)
    async with asyncio.TaskGroup() as group:
        tasks = group.create_task(watch.run()), group.create_task(delete_expired(shop.client, table, 2))
        await eventually(lambda: not shop.files(), "the capture expires", timeout=PATIENCE)
        for task in tasks:
            task.cancel()


async def test_a_team_has_a_limited_number_of_downloads(shop: Shop) -> None:
    await shop.client.create(LOCAL, body("one", 1000))
    path = f"{LOCAL}/one/download"
    await eventually(
        lambda: shop.client.get(path), "the file can be downloaded", timeout=PATIENCE, ignoring=API_ERRORS
    )
    with pytest.raises(ApiError, match="offset must be a number of bytes"):
        await shop.client.get(path, {"offset": "-1"})
    agent = shop.lab.process("node-1/antrea-agent")["pid"]
    os.kill(agent, signal.SIGSTOP)
    try:
        downloads = [asyncio.create_task(shop.client.get(path)) for _ in range(5)]
        done, waiting = await asyncio.wait(downloads, return_when=asyncio.FIRST_COMPLETED)
    finally:
        os.kill(agent, signal.SIGCONT)
    assert "namespaceLimits.packetCaptureDownloads" in str(done.pop().exception())
    assert len(await asyncio.gather(*waiting)) == 4


async def test_the_token_for_one_agent_works_nowhere_else(shop: Shop) -> None:
    agents = AgentEndpoints(shop.client, "kube-system")
    one, two = await agents.get("node-1"), await agents.get("node-2")
    for endpoint, status in (one, 404), (replace(two, headers=one.headers), 401):
        with inside(str(shop.lab.controller_place()[0])):
            async with RestClient(endpoint) as agent:
                with pytest.raises(ApiError) as raised:
                    await agent.get(AGENT_PATH)
        assert raised.value.status == status


async def test_the_manual(shop: Shop, tmp_path: Path) -> None:
    reader = LabReader(tmp_path, shop.lab)
    following = asyncio.create_task(asyncio.to_thread(reader.follow, "tasks/packetcapture.md"))
    ready = await shop.lab.wait_pods_ready(shop.client, ["default/client", "default/web"], PATIENCE)
    with traffic(*sorted(ready, key=lambda pod: pod.name)):
        assert "default/client: 4 packets captured" in await following


async def test_files_survive_a_crash_of_the_agent(shop: Shop) -> None:
    for name, number in ("finished", 2), ("running", 100):
        await shop.create(name, number, destination=peer("db"))
        await shop.wait(name, STARTED)
    shop.send(2)
    await shop.recorded(b"hello", 4)
    before = await shop.wait("finished")
    shop.files()[0].with_name("deleted-meanwhile.pcapng").touch()
    await asyncio.to_thread(shop.lab.kill, "node-1/antrea-agent")
    status = await shop.wait("running", COMPLETE, "Failed")
    assert "antrea-agent restarted" in status.condition(COMPLETE).message
    assert (status.number_captured, await shop.status("finished")) == (2, before)
    await eventually(
        lambda: contains(shop, b"hello", 4),
        "both files can be downloaded",
        timeout=PATIENCE,
        ignoring=API_ERRORS,
    )
    assert sorted(path.stem for path in shop.files()) == ["finished", "running"]
