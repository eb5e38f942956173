"""The command from a built wheel, without a cluster: what it serves, and to whom."""

from __future__ import annotations

import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path

import pytest

from antctl.main import run
from tests.antctl.ui.browser import Served, served

PROJECT = Path(__file__).parents[3]
SOCKET = "/_nicegui_ws/socket.io/?EIO=4&transport="
UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "A" * 22 + "==",
}


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Its folder ``installed`` has what the wheel has of antctl."""
    home = tmp_path_factory.mktemp("ui")
    for name in ("antctl", "agent/core/cni/bin", "agent/container/bin"):
        shutil.copytree(PROJECT / name, home / "source" / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md"):
        shutil.copy(PROJECT / name, home / "source")
    (home / "source/runtime").mkdir()
    shutil.copy(PROJECT / "runtime/version.py", home / "source/runtime")
    build = "from setuptools.build_meta import build_wheel; build_wheel('..')"
    subprocess.run([sys.executable, "-c", build], cwd=home / "source", check=True, stdout=subprocess.DEVNULL)
    with zipfile.ZipFile(next(home.glob("*.whl"))) as wheel:
        wheel.extractall(
            home / "installed", [name for name in wheel.namelist() if name != "runtime/version.py"]
        )
    return home


@pytest.fixture(scope="module")
def ui(home: Path) -> Iterator[Served]:
    """Its browser is a script that tells the address that it was given."""
    os.mkfifo(home / "opened")
    (home / "browser").write_text(f'#!/bin/sh\nprintf %s "$1" > {home}/opened\n')
    (home / "browser").chmod(0o755)
    with socket.socket() as silent, open(home / "opened", "r+b", buffering=0):
        silent.bind(("127.0.0.1", 0))
        config = {
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a"}}],
            "clusters": [
                {"name": "a", "cluster": {"server": f"https://127.0.0.1:{silent.getsockname()[1]}"}}
            ],
        }
        (home / "config").write_text(json.dumps(config))
        environment = {"PYTHONPATH": str(home / "installed"), "BROWSER": str(home / "browser")}
        with served("antctl", "-k", str(home / "config"), env=environment) as made:
            yield made


def ask(ui: Served, path: str, headers: dict[str, str], method: str = "GET") -> tuple[int, str, str]:
    """Status, cookie and body."""
    connection = http.client.HTTPConnection(ui.origin.removeprefix("http://"), timeout=90)
    connection.request(method, path.removeprefix(ui.origin), headers=headers)
    answer = connection.getresponse()
    found = answer.status, answer.getheader("Set-Cookie", "").partition(";")[0], answer.read().decode()
    connection.close()
    return found


@pytest.mark.daemons
def test_the_wheel_has_all_files_and_serves_all_that_a_page_names(ui: Served, home: Path) -> None:
    for file in (home / "source/antctl").rglob("*"):
        if file.name != "README.md":  # design notes are not installed
            assert (home / "installed" / file.relative_to(home / "source")).exists(), file
    own = {"Cookie": ask(ui, ui.address, {})[1]}
    named = re.findall(r'(?:src|href)="([^"]+)"', ask(ui, "/what-if", own)[2])
    assert any(path.endswith("display.js") for path in named)
    for path in named:
        assert path.startswith("/")
        assert ask(ui, path, own)[0] == 200, path


@pytest.mark.parametrize(
    "path, status",
    [
        ("/", 200),
        ("/favicon.ico", 200),
        (f"/_nicegui/{version('nicegui')}/static/nicegui.js", 200),
        ("/nothing", 404),
        (SOCKET + "polling", 200),
        (SOCKET + "websocket", 101),
    ],
)
@pytest.mark.daemons
def test_every_route_checks_host_origin_and_token(ui: Served, path: str, status: int) -> None:
    cookie = ask(ui, ui.address, {})[1]
    own = {"Cookie": cookie, "Origin": ui.origin, **(UPGRADE if status == 101 else {})}
    assert ask(ui, path, own)[0] == status
    for wrong in (
        {"Cookie": ""},
        {"Cookie": cookie[:-1] + "é"},
        {"Origin": "null"},
        {"Origin": ui.origin + "0"},
        {"Host": "other.test", "Origin": "http://other.test"},
    ):
        assert ask(ui, path, own | wrong)[0] in (401, 403), wrong


@pytest.mark.daemons
def test_another_site_may_link_to_a_view_and_nothing_else(ui: Served) -> None:
    own = {"Cookie": ask(ui, ui.address, {})[1]}
    for purpose, status in (("document", 200), ("iframe", 403), ("script", 403)):
        assert ask(ui, "/", own | {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": purpose})[0] == status
    assert ask(ui, SOCKET + "polling", own, "POST")[0] == 403, "without Origin"
    assert ask(ui, SOCKET + "websocket", own | UPGRADE)[0] == 403


@pytest.mark.daemons
def test_the_browser_is_opened_with_a_token_that_works_once(ui: Served, home: Path) -> None:
    with open(home / "opened", "rb", buffering=0) as pipe:
        address = pipe.read(1000).decode()
    assert [ask(ui, each, {})[0] for each in (address, address, "/?token=")] == [303, 401, 401]


def test_without_the_extra_it_says_how_to_install_it(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(sys.modules, "nicegui", None)
    assert run(["antctl", "ui"]) == 1
    assert "pip install 'antrea-py[ui]'" in capsys.readouterr().err
