"""How the agent and the runner in the antrea-suricata Pod use the runner's socket."""

from __future__ import annotations

import asyncio
import gc
import socket
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from types import SimpleNamespace

import pytest
import uvloop

from agent.core.suricata.process import SuricataError
from agent.core.suricata.settings import SOCKET
from agent.features.layer7 import remote, runner
from tests.support.virtualtime import takes
from tests.support.waiting import eventually


@pytest.mark.usefixtures("virtual_time")
async def test_socket_of_deleted_runner_is_removed_after_30_seconds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # for a short socket path
    path = tmp_path / runner.SOCKET
    path.parent.mkdir()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(runner.SOCKET)
    with takes(30):
        assert not await remote.RemoteSuricata(Path("suricata"), tmp_path, tmp_path, 1450).start({})
    assert not path.exists()


@pytest.mark.lab
@pytest.mark.usefixtures("image_suricata")
async def test_after_a_rollback_the_runner_lets_the_agent_start_its_own_suricata(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if b"HAVE_LUAJIT" in await asyncio.to_thread(subprocess.check_output, ["suricata", "--build-info"]):
        pytest.skip("this Suricata can run the scripts of 0.2.0")
    monkeypatch.chdir(tmp_path)  # for a short socket path
    monkeypatch.setattr("agent.core.suricata.process.static_files", lambda: {"inspect.lua": "jit.off()"})
    path = Path(runner.SOCKET)
    agent = remote.RemoteSuricata(Path("suricata"), tmp_path / "logs", tmp_path, 1450)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(runner.Runner(path).run())
        await eventually(path.exists, "the runner listens")
        with pytest.raises(SuricataError, match="too new for this agent"):
            await agent.start({})
        assert not await agent.start({})
        (tmp_path / "suricata" / SOCKET).touch()
        await eventually(path.exists, "the runner listens for the next agent")
        task.cancel()


@pytest.mark.lab
async def test_only_a_valid_request_replaces_the_runners_suricata(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    events: list[str] = []

    @asynccontextmanager
    async def started(*_: object) -> AsyncIterator[SimpleNamespace]:
        events.append("start")
        try:
            yield SimpleNamespace(has_exited=lambda: False)
        finally:
            events.append("stop")

    monkeypatch.chdir(tmp_path)  # for a short socket path
    monkeypatch.setattr("agent.core.suricata.process.started", started)
    agent = remote.RemoteSuricata(Path("suricata"), tmp_path / "logs", tmp_path, 1450)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(runner.Runner(Path(runner.SOCKET)).run())
        await eventually(Path(runner.SOCKET).exists, "the runner listens")
        assert await agent.start({})
        _, silent = await asyncio.open_unix_connection(runner.SOCKET)
        for data in b"", b"{}\n", b"GET / HTTP/1.1\r\n", bytes(70_000):
            reader, writer = await asyncio.open_unix_connection(runner.SOCKET)
            writer.write(data)
            writer.write_eof()
            response = await reader.readline()
            writer.close()
            assert events == ["start"]
            assert b"no valid request" in response
        assert await agent.start({})
        assert events == ["start", "stop", "start"]
        silent.close()
        task.cancel()


def test_runner_still_listens_after_a_garbage_collection(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # a socket path is limited to 107 bytes

    async def request():
        async with asyncio.TaskGroup() as group:
            task = group.create_task(runner.Runner(Path(runner.SOCKET)).run())
            await eventually(Path(runner.SOCKET).exists)
            gc.collect()
            reader, writer = await asyncio.open_unix_connection(runner.SOCKET)
            with closing(writer):
                writer.write(b"{}\n")
                response = await reader.readline()
            task.cancel()
        return response

    assert uvloop.run(request()).startswith(b"the runner received no valid request")
