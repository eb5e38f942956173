"""The controller's client keeps the light client's behavior while kubernetes-asyncio sends its requests."""

import asyncio
import base64
import contextlib
import json
import logging
import subprocess
import sys
from unittest import mock

import pytest
from aiohttp import web
from kubernetes_asyncio.client import ApiClient

from antctl import main as antctl
from apiserver.issuing import issue
from client import kubeconfig, kubernetes
from client.errors import ApiError, ConnectionFailed, Silent
from client.kubernetes import KubernetesClient
from client.rest import JSON_PATCH, PROTOBUF
from controller.registry import FEATURES
from runtime.errors import ConfigurationError
from tests.client.kubernetes_api import ScriptedApi, serving
from tests.client.test_rest import secured, write_kubeconfig  # noqa: F401

# ruff: noqa: F811


async def test_requests_and_watches_pass_through_the_library():
    with mock.patch.object(ApiClient, "request", autospec=True, side_effect=ApiClient.request) as spy:
        async with serving(ScriptedApi(), KubernetesClient) as client:
            assert json.loads(await client.create("/echo", {}))["method"] == "POST"
            async with client.stream("/echo") as stream:
                assert b"GET" in b"".join([chunk async for chunk in stream])
    assert [call.args[1] for call in spy.call_args_list] == ["POST", "GET"]


async def test_query_values_arrive_unchanged(client_class):
    query = {"labelSelector": "a in (b,c),!d/e", "continue": "x+y/z==&;#?%41 ü"}
    async with serving(ScriptedApi(), client_class) as client:
        assert json.loads(await client.get("/echo?first=1", query))["query"] == {"first": "1", **query}


@pytest.mark.parametrize("body", [[], {}, [{"value": None, "text": "ü\n", "count": 2**63}]])
async def test_encoded_json_bodies_keep_their_value(client_class, body):
    async with serving(ScriptedApi(), client_class) as client:
        echo = json.loads(await client.patch("/echo", json.dumps(body).encode(), JSON_PATCH))
    assert json.loads(echo["body"]) == body


@pytest.mark.parametrize("content_type", [PROTOBUF, "application/apply-patch+yaml"])
async def test_other_bodies_arrive_unchanged(client_class, content_type):
    async with serving(ScriptedApi(), client_class) as client:
        echo = json.loads(await client.patch("/echo", b"kind: Pod\n", content_type))
    assert (echo["body"], echo["headers"]["Content-Type"].split(";")[0]) == ("kind: Pod\n", content_type)


async def test_requests_and_idle_watches_time_out(client_class, monkeypatch):
    monkeypatch.setattr("client.rest.REQUEST_TIMEOUT", 0.05)
    async with serving(ScriptedApi(), client_class) as client:  # it never answers a watch without a script
        with pytest.raises(ConnectionFailed, match="no answer in time"):
            await client.get("/api/v1/things?watch=1")
        with pytest.raises(Silent):
            async with client.stream("/api/v1/things?watch=1", idle_timeout=0.2):
                pass


async def test_open_watches_do_not_use_up_the_connection_pool():
    api = ScriptedApi()
    async with serving(api, KubernetesClient) as client, contextlib.AsyncExitStack() as watches:
        for _ in range(101):  # the library's default pool has 100 connections
            api.watch_scripts.put_nowait([3600.0])
            await watches.enter_async_context(client.stream("/api/v1/things?watch=1"))
        assert await client.get("/echo")


async def test_concurrent_first_requests_and_a_closed_client_work():
    async with serving(ScriptedApi(), KubernetesClient) as client:
        for _ in range(2):
            assert all(await asyncio.gather(*(client.get("/echo") for _ in range(5))))
            await client.close()


async def test_a_redirect_is_not_followed():
    async def redirect(request):
        raise web.HTTPTemporaryRedirect("/api/v1/things")

    api = ScriptedApi()
    api.app.router.add_get("/moved", redirect)
    async with serving(api, KubernetesClient) as client:
        with pytest.raises(ApiError, match="redirects"):
            await client.get("/moved")
    assert not api.requests


async def test_the_certificate_must_have_the_configured_server_name(client_class, secured, tmp_path):
    async def get(name):
        path = write_kubeconfig(tmp_path / "config", secured, {}, **{"tls-server-name": name})
        async with client_class(await kubernetes.load(str(path))) as client:
            return await client.get("/x")

    assert await get("antrea.kube-system.svc")
    with pytest.raises(ConnectionFailed, match="Hostname mismatch"):
        await get("other.example")


@pytest.fixture
def service_account(secured, tmp_path, monkeypatch):
    (tmp_path / "ca.crt").write_bytes(secured.authority.certificate)
    monkeypatch.setattr(kubeconfig, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(secured.port))
    return tmp_path


async def test_a_rotated_service_account_token_is_sent(service_account, monkeypatch):
    monkeypatch.setattr("client.endpoint.TOKEN_RELOAD_SECONDS", -1)
    (service_account / "token").write_text("first")
    async with KubernetesClient(await kubernetes.load(None)) as client:
        assert b"Bearer first" in await client.get("/whoami")
        (service_account / "token").write_text("second")
        assert b"Bearer second" in await client.get("/whoami")


async def test_an_incomplete_service_account_is_reported_at_startup(service_account):
    with pytest.raises(ConfigurationError, match=r"service account cannot be used: .*/token"):
        await kubernetes.load(None)
    (service_account / "ca.crt").write_text("")
    with pytest.raises(ConfigurationError, match=r"ca\.crt cannot be used"):
        await kubernetes.load(None)


async def test_the_proxy_of_the_environment_is_used(secured, tmp_path, monkeypatch):
    path = str(write_kubeconfig(tmp_path / "config", secured, {}))
    async with serving(ScriptedApi()) as proxy:
        monkeypatch.setenv("http_proxy", proxy.endpoint.url)
        monkeypatch.setenv("no_proxy", "direct.invalid")
        assert (await kubernetes.load(path, server="http://direct.invalid")).proxy is None
        async with KubernetesClient(await kubernetes.load(path, server="http://127.0.0.1:1")) as client:
            assert json.loads(await client.get("/echo"))["headers"]["Host"] == "127.0.0.1:1"


async def test_the_library_does_not_silence_this_packages_log():
    async with serving(ScriptedApi(), KubernetesClient) as client:
        await client.get("/echo")
    assert logging.getLogger("client").level == logging.NOTSET


def test_the_controllers_workers_start_without_the_library():
    converters = {each.__module__ for feature in FEATURES for each in feature.conversions.values()}
    modules = ", ".join(["apiserver.conversion", "controller.features.whatif.worker", *converters])
    script = f"import sys, {modules}; sys.exit('kubernetes_asyncio' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script]).returncode == 0


@pytest.mark.parametrize("prefix", ["\ufeff", "# Főtanúsítvány\n"])
@pytest.mark.parametrize("inline", [False, True])
async def test_pem_files_may_have_unicode_text_and_a_combined_key(secured, tmp_path, prefix, inline):
    def entry(key, pem):
        (tmp_path / key).write_bytes(data := prefix.encode() + pem)
        return {key: key, f"{key}-data": base64.b64encode(data).decode() if inline else None}

    pair = issue(secured.authority, "alice", client=True)
    user = entry("client-certificate", pair.certificate + pair.key)
    cluster = entry("certificate-authority", secured.authority.certificate)
    path = write_kubeconfig(tmp_path / "config", secured, user, **cluster)
    async with KubernetesClient(await kubernetes.load(str(path))) as client:
        assert json.loads(await client.get("/whoami"))["client"] == ["alice"]


async def test_an_empty_ca_file_does_not_mean_the_systems_cas(secured, tmp_path):
    (tmp_path / "ca.crt").touch()
    cluster = {"certificate-authority": "ca.crt", "certificate-authority-data": None}
    with pytest.raises(ConfigurationError, match=r"certificate-authority .* is empty"):
        await kubernetes.load(str(write_kubeconfig(tmp_path / "config", secured, {}, **cluster)))


async def test_a_quoted_false_does_not_turn_verification_off(secured, tmp_path):
    path = write_kubeconfig(tmp_path / "config", secured, {}, **{"insecure-skip-tls-verify": "false"})
    assert (await kubernetes.load(str(path))).tls.check_hostname


@pytest.mark.parametrize("token", ["\n", "s3cret\nmore"])
@pytest.mark.parametrize("inline", [False, True])
async def test_an_invalid_token_is_refused_without_quoting_it(secured, tmp_path, capsys, token, inline):
    (tmp_path / "token").write_text(token)
    user = {"token": token} if inline else {"tokenFile": "token"}
    path = str(write_kubeconfig(tmp_path / "config", secured, user))
    with pytest.raises(ConfigurationError) as raised:
        await kubernetes.load(path)
    assert await asyncio.to_thread(antctl.run, ["antctl", "-k", path, "status"]) == 1
    for message in str(raised.value), capsys.readouterr().err:
        assert "replace it" in message
        assert "s3cret" not in message


async def test_a_token_file_may_be_utf_16_and_briefly_empty(service_account, monkeypatch):
    monkeypatch.setattr("client.endpoint.TOKEN_RELOAD_SECONDS", -1)
    (service_account / "token").write_text("first\r\n", "utf-16")
    endpoint = await kubernetes.load(None)
    (service_account / "token").write_text("")
    assert await endpoint.headers() == {"Authorization": "Bearer first"}
