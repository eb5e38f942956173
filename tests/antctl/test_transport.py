"""How antctl reaches a server: straight, or through the proxy that the kubeconfig names."""

from __future__ import annotations

import json
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from antctl import main
from antctl.api.transport import finish
from antctl.errors import CommandError
from client.kubeconfig import load_blocking
from runtime.version import FULL
from tests.antctl.server import FixedServer, write_kubeconfig

INFO = {"kind": "AntreaControllerInfo", "version": FULL}


class ConnectProxy(socketserver.ThreadingTCPServer):
    """Answers CONNECT by passing bytes on to one server, whatever is asked for."""

    def __init__(self, target: int) -> None:
        self.asked: list[str] = []
        outer = self

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                import socket

                outer.asked.append(self.rfile.readline().decode().strip())
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
                with socket.create_connection(("127.0.0.1", target)) as onward:
                    onward.sendall(self.connection.recv(1 << 16))
                    while piece := onward.recv(1 << 16):
                        self.wfile.write(piece)

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


@pytest.fixture
def server() -> Iterator[FixedServer]:
    server = FixedServer(lambda path, query: (200, json.dumps(INFO).encode()))
    yield server
    server.close()


def run(path: Path, proxy: str, monkeypatch: pytest.MonkeyPatch) -> int:
    more: dict[str, Any] = {"proxy-url": proxy}
    write_kubeconfig(path, "http://cluster.invalid:80", **more)
    monkeypatch.delenv("POD_NAME", raising=False)
    monkeypatch.setenv("KUBECONFIG", str(path))
    return main.run(["antctl", "version"])


def test_the_kubeconfigs_proxy_is_used(
    server: FixedServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with ConnectProxy(int(server.url.rpartition(":")[2])) as proxy:
        code = run(tmp_path / "k", f"http://127.0.0.1:{proxy.server_address[1]}", monkeypatch)
        proxy.shutdown()
    assert (code, capsys.readouterr().err) == (0, "")
    assert proxy.asked[0].startswith("CONNECT cluster.invalid:80 ")


PLUGIN = """\
#!/bin/sh
echo x >> {count}
test -e {broken} && exit 3
n=$(wc -l < {count} | tr -d ' ')
echo '{{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{{"token":"t'$n'"}}}}'
"""


def test_a_plugin_of_the_kubeconfig_is_run_again_when_its_token_is_old(tmp_path: Path) -> None:
    plugin, count, broken = tmp_path / "plugin", tmp_path / "count", tmp_path / "broken"
    plugin.write_text(PLUGIN.format(count=count, broken=broken))
    plugin.chmod(0o755)
    spec: dict[str, Any] = {
        "apiVersion": "client.authentication.k8s.io/v1", "command": str(plugin), "args": [],
        "interactiveMode": "Never",
    }  # fmt: skip
    path = write_kubeconfig(tmp_path / "k", "http://cluster.invalid", {"exec": spec})

    fresh = load_blocking(str(path), max_age=3600, error_type=CommandError)
    assert [finish(fresh.headers()) for _ in range(3)] == [{"Authorization": "Bearer t1"}] * 3
    old = load_blocking(str(path), max_age=0, error_type=CommandError)
    assert finish(old.headers()) == {"Authorization": "Bearer t3"}
    broken.touch()
    with pytest.raises(CommandError, match="cannot be renewed"):
        finish(old.headers())


def test_a_proxy_of_another_kind_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(tmp_path / "k", "socks5://127.0.0.1:1", monkeypatch) == 1
    assert "the proxy-url socks5://127.0.0.1:1 cannot be used" in capsys.readouterr().err


@pytest.mark.parametrize("body", [b"404 page not found\n", b'{"paths": ["/api", "/apis"]}'])
@pytest.mark.parametrize(
    ("words", "group"),
    [
        ("version", "system.antrea.io/v1beta1"),
        ("get networkpolicy", "controlplane.antrea.io/v1beta2"),
        ("proxy --controller", "crd.antrea.io/v1beta1"),
    ],
)
def test_a_cluster_without_antrea_is_told_by_name(
    body: bytes,
    words: str,
    group: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.delenv("POD_NAME", raising=False)
    server = FixedServer(lambda path, query: (404, body))
    try:
        kubeconfig = write_kubeconfig(tmp_path / "k", server.url)
        assert main.run(["antctl", *words.split(), "-k", str(kubeconfig)]) == 1
    finally:
        server.close()
    told = capsys.readouterr().err
    assert f"the cluster does not serve {group}: Antrea is not installed there" in told


def test_a_controller_that_does_not_answer_yet_is_told_with_where_to_look(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("POD_NAME", raising=False)
    server = FixedServer(lambda path, query: (503, b"service unavailable\n"))  # as kube-apiserver says it
    try:
        kubeconfig = write_kubeconfig(tmp_path / "k", server.url)
        assert main.run(["antctl", "get", "networkpolicy", "-k", str(kubeconfig)]) == 1
    finally:
        server.close()
    told = capsys.readouterr().err
    assert "service unavailable: antrea-controller does not answer (yet)" in told
    assert "To find out why, run `kubectl get apiservices -l app=antrea`" in told


def test_antctl_acts_as_whom_the_kubeconfig_says(
    server: FixedServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("POD_NAME", raising=False)
    user = {"token": "t", "as": "eve", "as-groups": ["dev", "ops"]}
    kubeconfig = write_kubeconfig(tmp_path / "k", server.url, user)
    assert main.run(["antctl", "version", "-k", str(kubeconfig)]) == 0, capsys.readouterr().err
    ((_, _, headers),) = server.requests
    assert [value for name, value in headers.items() if name.startswith("Impersonate-")] == [
        "eve",
        "dev",
        "ops",
    ]


def test_the_context_flag_selects_the_cluster(
    server: FixedServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    document = {
        "current-context": "east",
        "contexts": [{"name": name, "context": {"cluster": name}} for name in ("east", "west")],
        "clusters": [{"name": "west", "cluster": {"server": server.url}}],
    }
    (tmp_path / "config").write_text(json.dumps(document))
    command = ["version", "-k", str(tmp_path / "config")]
    assert main.run(["antctl", "--context", "west", *command]) == 0
    assert f"controllerVersion: {FULL}" in capsys.readouterr().out
    assert main.run(["antctl", *command, "--context=north"]) == 1
    assert "north" in capsys.readouterr().err
