"""Requests, errors and credentials over real HTTP and TLS."""

from __future__ import annotations

import asyncio
import base64
import json
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
import pytest
import pytest_asyncio
import yaml
from aiohttp import web

from apiserver.certificates import ServingTLS
from apiserver.issuing import create_authority, issue
from client import kubeconfig, kubernetes
from client.controller import ControllerLocator
from client.endpoint import Endpoint, TokenFile, no_headers, tls_context
from client.errors import ApiError, ConnectionFailed
from client.rest import MERGE_PATCH, PROTOBUF, RestClient
from runtime.errors import ConfigurationError
from tests.client.kubernetes_api import ScriptedApi, serving
from tests.support.virtualtime import sleep_until


async def test_requests_carry_body_query_and_content_type(client_class) -> None:
    async with serving(ScriptedApi(), client_class) as client:
        answer = (await client.request("GET", "/echo", query={"a": "b c", "n": 5, "yes": True})).json()
        assert answer["query"] == {"a": "b c", "n": "5", "yes": "true"}
        answer = json.loads(await client.patch("/echo", {"x": [1]}))
        assert (answer["method"], json.loads(answer["body"])) == ("PATCH", {"x": [1]})
        assert answer["headers"]["Content-Type"] == MERGE_PATCH


async def test_errors_carry_status_reason_and_message(client_class) -> None:
    api = ScriptedApi()
    api.list_failures = [409]
    async with serving(api, client_class) as client:
        with pytest.raises(ApiError) as refused:
            await client.get("/api/v1/things")
        assert (refused.value.status, refused.value.message) == (409, "not now")
        with pytest.raises(ApiError) as missing:
            await client.get("/nowhere")
        assert missing.value.status == 404


async def test_errors_are_read_in_protobuf_too(client_class) -> None:
    api = ScriptedApi()
    api.protobuf, api.list_failures = True, [504]
    async with serving(api, client_class) as client:
        with pytest.raises(ApiError) as refused:
            await client.get("/api/v1/things", accept=PROTOBUF)
    assert (refused.value.status, refused.value.reason, refused.value.message) == (504, "Timeout", "not now")


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_no_answer_is_a_failed_connection(client_class, scheme: str) -> None:
    tls = ssl.create_default_context() if scheme == "https" else None
    async with client_class(Endpoint(f"{scheme}://127.0.0.1:1", tls=tls)) as client:
        with pytest.raises(ConnectionFailed, match=r"Cannot connect to host 127\.0\.0\.1:1 \["):
            await client.get("/x")


@pytest.mark.parametrize(
    "rubbish", [b"", b"\x00\xff" * 50, b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nshort"]
)
async def test_rubbish_is_a_failed_connection(client_class, rubbish: bytes) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(100)
        writer.write(rubbish)
        writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    async with server, client_class(Endpoint(f"http://127.0.0.1:{port}")) as client:
        with pytest.raises(ConnectionFailed):
            await client.get("/x")


class Secured:
    """A TLS server that says whom it believes to be talking to; its name is antrea.kube-system.svc."""

    def __init__(self) -> None:
        self.authority = create_authority("test-ca")
        pair = issue(self.authority, "server", names=["antrea.kube-system.svc", "127.0.0.1"])
        self.tls = ServingTLS(pair, self.authority.certificate)
        self.port = 0
        self.ca_in_config_map = self.authority.certificate

    async def handle(self, request: web.Request) -> web.Response:
        assert request.transport is not None
        peer = request.transport.get_extra_info("peercert")
        if request.path.endswith("configmaps/antrea-ca"):
            return web.json_response({"data": {"ca.crt": self.ca_in_config_map.decode()}})
        if request.path == "/unauthorized":
            return web.Response(status=401)
        if request.path == "/headers":
            return web.json_response(list(request.headers.items()))
        if request.path.endswith("endpointslices"):
            endpoint = {"addresses": ["127.0.0.1"], "conditions": {"ready": True}}
            away = {"addresses": ["192.0.2.1"], "conditions": {"ready": False}}
            return web.json_response(
                {"items": [{"endpoints": [away, endpoint], "ports": [{"port": self.port}]}]}
            )
        names = [
            value for part in (peer or {}).get("subject", ()) for key, value in part if key == "commonName"
        ]
        return web.json_response({"authorization": request.headers.get("Authorization"), "client": names})

    @asynccontextmanager
    async def running(self):
        runner = web.ServerRunner(web.Server(self.handle))  # type: ignore[arg-type]
        await runner.setup()
        site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=self.tls.context)
        await site.start()
        self.port = runner.addresses[0][1]
        yield self
        await runner.cleanup()

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.port}"


@pytest_asyncio.fixture
async def secured() -> AsyncIterator[Secured]:
    async with Secured().running() as server:
        yield server


def write_kubeconfig(path: Path, server: Secured, user: dict[str, object], **cluster: object) -> Path:
    ca = base64.b64encode(server.authority.certificate).decode()
    known = {"server": server.url, "certificate-authority-data": ca, **cluster}
    document = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [
            {"name": "k", "cluster": {key: value for key, value in known.items() if value is not None}}
        ],
        "users": [{"name": "u", "user": user}],
    }
    path.write_text(yaml.safe_dump(document))
    return path


def users(secured: Secured, directory: Path) -> list[tuple[dict[str, object], dict[str, object]]]:
    """Kubeconfig users, and what the server must see of them."""
    pair = issue(secured.authority, "alice", client=True)
    (directory / "token").write_text("from-a-file\n")
    (directory / "alice.crt").write_bytes(pair.certificate)
    (directory / "alice.key").write_bytes(pair.key)
    inline = {
        "client-certificate-data": base64.b64encode(pair.certificate).decode(),
        "client-key-data": base64.b64encode(pair.key).decode(),
    }
    files = {"client-certificate": str(directory / "alice.crt"), "client-key": str(directory / "alice.key")}
    return [
        ({"token": "secret"}, {"authorization": "Bearer secret", "client": []}),
        ({"tokenFile": str(directory / "token")}, {"authorization": "Bearer from-a-file", "client": []}),
        (inline, {"authorization": None, "client": ["alice"]}),
        (files, {"authorization": None, "client": ["alice"]}),
    ]


async def test_kubeconfigs_authenticate_alike_in_both_loaders(
    client_class, secured: Secured, tmp_path: Path
) -> None:
    for user, seen in users(secured, tmp_path):
        path = str(write_kubeconfig(tmp_path / "config", secured, user))
        for endpoint in (await kubeconfig.load(path), await kubernetes.load(path)):
            async with client_class(endpoint) as client:
                assert (await client.request("GET", "/whoami")).json() == seen


async def test_both_loaders_give_connections_with_tcp_keepalive(
    client_class, secured: Secured, tmp_path: Path
) -> None:
    async def keepalive(
        request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        connection = await request.session.connector.connect(request, [], aiohttp.ClientTimeout())
        option = connection.transport.get_extra_info("socket").getsockopt
        seen.append(
            (option(socket.SOL_SOCKET, socket.SO_KEEPALIVE), option(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE))
        )
        connection.release()
        return await send(request)

    seen: list[tuple[int, int]] = []
    path = str(write_kubeconfig(tmp_path / "config", secured, {"token": "t"}))
    for load in (kubeconfig.load, kubernetes.load):
        async with client_class(await load(path)) as client:
            await client.session().get(f"{secured.url}/x", middlewares=[keepalive])
    assert seen == [(1, 8), (1, 8)]


async def test_both_loaders_verify_the_server(client_class, secured: Secured, tmp_path: Path) -> None:
    path = write_kubeconfig(tmp_path / "config", secured, {"token": "t"})
    document = yaml.safe_load(path.read_text())

    def trust(ca: bytes) -> str:
        data = base64.b64encode(ca).decode()
        document["clusters"][0]["cluster"] = {"server": secured.url, "certificate-authority-data": data}
        path.write_text(yaml.safe_dump(document))
        return str(path)

    for load in (kubeconfig.load, kubernetes.load):
        async with client_class(await load(trust(create_authority("another").certificate))) as client:
            with pytest.raises(ConnectionFailed, match="CERTIFICATE_VERIFY_FAILED"):
                await client.get("/x")
        with pytest.raises(ConfigurationError, match="certificate"):
            await load(trust(b"not a certificate"))


async def test_inline_keys_are_written_to_no_disk(
    client_class, secured: Secured, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(scratch))
    for user, _ in users(secured, tmp_path):
        path = str(write_kubeconfig(tmp_path / "config", secured, user))
        async with client_class(await kubernetes.load(path)) as client:
            await client.get("/x")
    assert list(scratch.iterdir()) == []


async def test_a_kubeconfig_says_as_whom_to_act(client_class, secured: Secured, tmp_path: Path) -> None:
    user: dict[str, object] = {
        "token": "t", "as": "eve", "as-uid": "7", "as-groups": ["dev", "ops"],
        "as-user-extra": {"example.com/why": ["a", "b"]},
    }  # fmt: skip
    path = str(write_kubeconfig(tmp_path / "config", secured, user))
    for endpoint in (await kubeconfig.load(path), await kubernetes.load(path)):
        async with client_class(endpoint) as client:
            seen = (await client.request("GET", "/headers")).json()
        assert [pair for pair in seen if pair[0].startswith("Impersonate-")] == [
            ["Impersonate-User", "eve"],
            ["Impersonate-Uid", "7"],
            ["Impersonate-Group", "dev"],
            ["Impersonate-Group", "ops"],
            ["Impersonate-Extra-example.com%2Fwhy", "a"],
            ["Impersonate-Extra-example.com%2Fwhy", "b"],
        ]


async def test_groups_without_a_user_to_act_as_are_refused(secured: Secured, tmp_path: Path) -> None:
    """They would be ignored, and the request be made with all that the user may do."""
    path = write_kubeconfig(tmp_path / "config", secured, {"token": "t", "as-groups": ["dev"]})
    with pytest.raises(ConfigurationError, match="add `as`"):
        await kubeconfig.load(str(path))


async def test_an_exec_plugin_gives_the_token(client_class, secured: Secured, tmp_path: Path) -> None:
    plugin = tmp_path / "plugin"
    credential = {
        "apiVersion": "client.authentication.k8s.io/v1",
        "kind": "ExecCredential",
        "status": {"token": "from-a-plugin"},
    }
    plugin.write_text(f"#!/bin/sh\necho '{json.dumps(credential)}'\n")
    plugin.chmod(0o700)
    spec = {"apiVersion": credential["apiVersion"], "command": str(plugin), "interactiveMode": "Never"}
    path = write_kubeconfig(tmp_path / "config", secured, {"exec": spec})
    async with client_class(await kubeconfig.load(str(path))) as client:
        answer = (await client.request("GET", "/whoami")).json()
    assert answer["authorization"] == "Bearer from-a-plugin"


async def test_the_certificate_is_checked_unless_told_otherwise(
    client_class, secured: Secured, tmp_path: Path
) -> None:
    other = base64.b64encode(create_authority("other").certificate).decode()
    path = write_kubeconfig(tmp_path / "a", secured, {}, **{"certificate-authority-data": other})
    async with client_class(await kubeconfig.load(str(path))) as client:
        with pytest.raises(ConnectionFailed, match=r"(?i)certificate"):
            await client.get("/x")
    insecure = {"insecure-skip-tls-verify": True, "certificate-authority-data": None}
    path = write_kubeconfig(tmp_path / "b", secured, {}, **insecure)
    async with client_class(await kubeconfig.load(str(path))) as client:
        assert await client.get("/x")


@pytest.mark.parametrize(
    ("document", "word"),
    [
        ("[1]", "not a mapping"),
        ("a: [", "YAML"),
        ("{}", "current-context"),
        ("{current-context: c, contexts: []}", "no context named 'c'"),
        ("{current-context: c, contexts: [{name: c, context: {cluster: k}}]}", "no cluster named 'k'"),
        (
            "{current-context: c, contexts: [{name: c, context: {cluster: k}}], "
            "clusters: [{name: k, cluster: {server: 'https://h', certificate-authority-data: '%'}}]}",
            "certificate-authority",
        ),
        (
            "{current-context: c, contexts: [{name: c, context: {cluster: k}}], "
            "clusters: [{name: k, cluster: {server: 'https://h', certificate-authority-data: YWJj}}]}",
            "no certificate",
        ),
    ],
)
async def test_a_bad_kubeconfig_is_explained(document: str, word: str, tmp_path: Path) -> None:
    path = tmp_path / "config"
    path.write_text(document)
    with pytest.raises(ConfigurationError, match=word) as refused:
        await kubeconfig.load(str(path))
    assert str(path) in str(refused.value)


async def test_a_pod_uses_its_service_account(
    secured: Secured, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "ca.crt").write_bytes(secured.authority.certificate)
    (tmp_path / "token").write_text("of-the-pod")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(secured.port))
    async with RestClient(kubeconfig.in_cluster(directory=tmp_path)) as client:
        assert (await client.request("GET", "/x")).json()["authorization"] == "Bearer of-the-pod"
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST")
    with pytest.raises(ConfigurationError, match="this is no Pod"):
        await kubeconfig.load(None)


@pytest.mark.parametrize("server", ["127.0.0.1:{}", "https://127.0.0.1:{}"])
async def test_a_pod_finds_the_api_without_its_service(
    secured: Secured, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, server: str
) -> None:
    """``kubeAPIServerOverride``: where only the agent could lead it to the ClusterIP."""
    (tmp_path / "ca.crt").write_bytes(secured.authority.certificate)
    (tmp_path / "token").write_text("of-the-pod")
    monkeypatch.setattr(kubeconfig, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "192.0.2.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "443")
    endpoint = await kubeconfig.load(None, server=server.format(secured.port))
    async with RestClient(endpoint) as client:
        assert (await client.request("GET", "/x")).json()["authorization"] == "Bearer of-the-pod"


@pytest.mark.usefixtures("virtual_time")
async def test_token_file_is_reread_after_a_minute(tmp_path: Path) -> None:
    path = tmp_path / "token"
    path.write_text("one")
    headers = TokenFile(path)
    assert await headers() == {"Authorization": "Bearer one"}
    path.write_text("two")
    await sleep_until(59.9)
    assert await headers() == {"Authorization": "Bearer one"}, "a minute has not passed"
    await sleep_until(60.1)
    assert await headers() == {"Authorization": "Bearer two"}
    path.unlink()
    await asyncio.sleep(61)
    assert await headers() == {"Authorization": "Bearer two"}, "the one in hand is kept"


async def test_the_controller_is_found_by_its_service_and_checked_by_its_name(secured: Secured) -> None:
    kube = RestClient(Endpoint(secured.url, tls_context(ca_data=secured.authority.certificate)))
    async with kube:
        locator = ControllerLocator(kube, no_headers)
        endpoint = await locator.locate()
        assert (endpoint.url, endpoint.server_name) == (secured.url, "antrea.kube-system.svc")
        async with RestClient(endpoint) as client:
            assert await client.get("/x")
        # A rotated CA is taken over with the next look-up.
        secured.ca_in_config_map = create_authority("next").certificate
        async with RestClient(await locator.locate()) as client:
            with pytest.raises(ConnectionFailed):
                await client.get("/x")


async def test_the_last_answer_stands_when_the_api_cannot_be_asked(secured: Secured) -> None:
    async with RestClient(Endpoint(secured.url, tls_context(ca_data=secured.authority.certificate))) as kube:
        locator = ControllerLocator(kube, no_headers)
        first = await locator.locate()
        kube.endpoint.url = "https://127.0.0.1:1"
        assert (await locator.locate()).url == first.url
        with pytest.raises(ConnectionFailed, match="antrea-ca"):
            await ControllerLocator(kube, no_headers).locate()
