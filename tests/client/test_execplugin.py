"""Exec credential plugins: when they run, and what a server then receives."""

from __future__ import annotations

import asyncio
import importlib
import json
from pathlib import Path
from typing import Any

import pytest

from antctl.api.transport import exchange
from apiserver.issuing import issue
from client import kubeconfig
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime.errors import ConfigurationError
from tests.client.test_rest import Secured, secured, write_kubeconfig  # noqa: F401

# ruff: noqa: F811
VERSION = "client.authentication.k8s.io/v1"
PAST, FUTURE = "2001-01-01T00:00:00Z", "2999-01-01T02:00:00.5+02:00"


class Plugin:
    """A shell command that logs its input and prints a file."""

    def __init__(self, directory: Path, server: Secured) -> None:
        self.output, self._log = directory / "output", directory / "log"
        spec = {
            "apiVersion": VERSION,
            "command": "sh",
            "args": ["-c", 'echo "$KUBERNETES_EXEC_INFO" >> "$LOG"; cat "$0"', str(self.output)],
            "env": [{"name": "LOG", "value": str(self._log)}],
            "provideClusterInfo": True,
        }
        self.kubeconfig = str(write_kubeconfig(directory / "config", server, {"exec": spec}))

    def returns(self, expiry: str, **status: str) -> None:
        self.output.write_text(
            json.dumps({"apiVersion": VERSION, "status": {"expirationTimestamp": expiry, **status}})
        )

    def runs(self) -> list[Any]:
        return [json.loads(line) for line in self._log.read_text().splitlines()]


@pytest.fixture
def plugin(tmp_path: Path, secured: Secured) -> Plugin:
    return Plugin(tmp_path, secured)


async def whoami(client: RestClient) -> Any:
    return (await client.request("GET", "/whoami")).json()


async def test_an_expired_token_is_renewed_once_for_all_requests(
    client_class, plugin: Plugin, secured: Secured
) -> None:
    plugin.returns(PAST, token="old")
    async with client_class(await kubeconfig.load(plugin.kubeconfig)) as client:
        plugin.output.unlink()
        with pytest.raises(ConnectionFailed, match="cannot be renewed: sh exited with status 1"):
            await whoami(client)
        plugin.returns(FUTURE, token="new")
        seen = [*await asyncio.gather(*(whoami(client) for _ in range(5))), await whoami(client)]
    assert {each["authorization"] for each in seen} == {"Bearer new"}
    assert [run["spec"]["cluster"]["server"] for run in plugin.runs()] == [secured.url] * 3


async def test_a_401_renews_the_token_and_the_certificate(
    client_class, plugin: Plugin, secured: Secured
) -> None:
    def log_in(name: str) -> None:
        pair = issue(secured.authority, name, client=True)
        plugin.returns(
            FUTURE,
            token=name,
            clientCertificateData=pair.certificate.decode(),
            clientKeyData=pair.key.decode(),
        )

    log_in("old")
    async with client_class(await kubeconfig.load(plugin.kubeconfig)) as client:
        log_in("new")
        assert await whoami(client) == {"authorization": "Bearer old", "client": ["old"]}
        with pytest.raises(ApiError):
            await client.get("/unauthorized")
        assert await whoami(client) == {"authorization": "Bearer new", "client": ["new"]}


async def test_antctl_runs_the_plugin_again_after_a_401(plugin: Plugin) -> None:
    def requests() -> list[str]:
        plugin.returns(FUTURE, token="old")
        endpoint = kubeconfig.load_blocking(plugin.kubeconfig, max_age=0)
        plugin.returns(FUTURE, token="new")
        paths = "/whoami", "/unauthorized", "/whoami"
        return [exchange(endpoint, "GET", path, None, None, "*/*", 60).text for path in paths]

    before, _, after = await asyncio.to_thread(requests)
    assert "Bearer old" in before
    assert "Bearer new" in after


@pytest.mark.parametrize(
    ("version", "status", "problem"),
    [
        (VERSION, "s3cret", "did not print an ExecCredential"),
        (VERSION, {"token": "s3cret", "expirationTimestamp": "soon"}, "expirationTimestamp"),
        (VERSION, {"clientKeyData": "s3cret"}, "neither a token nor a certificate"),
        (VERSION, {"clientKeyData": "s3cret", "clientCertificateData": "x"}, "invalid certificate"),
        ("v0", {"token": "s3cret"}, "correct apiVersion"),
    ],
)
async def test_bad_output_is_reported_without_its_secrets(
    plugin: Plugin, version: str, status: object, problem: str
) -> None:
    plugin.output.write_text(json.dumps({"apiVersion": version, "status": status}))
    with pytest.raises(ConfigurationError, match=problem) as raised:
        await kubeconfig.load(plugin.kubeconfig)
    assert "s3cret" not in str(raised.value)


async def test_deprecated_loaders_warn_and_still_work(plugin: Plugin) -> None:
    plugin.returns(FUTURE, token="t")
    path = plugin.kubeconfig
    with pytest.deprecated_call():
        old = importlib.reload(importlib.import_module("client.kubernetes_asyncio_light"))
    assert old.modules().configuration.Configuration
    with pytest.deprecated_call():
        endpoints = [await old.load(path), kubeconfig.load_with_plugin(path)]
    assert [await each.headers() for each in endpoints] == [{"Authorization": "Bearer t"}] * 2
    with pytest.deprecated_call():
        assert (kubeconfig.token_file(path), kubeconfig.acting_as(path)) == (None, ())
    with pytest.deprecated_call():
        assert len(kubeconfig.cluster_tls(path).get_ca_certs()) == 1
