"""The runner's socket, on the event loop that the antrea-suricata Pod uses."""

import asyncio
import gc
from contextlib import closing
from pathlib import Path

import uvloop

from agent.features.layer7.runner import SOCKET, Runner
from tests.support.waiting import eventually


def test_runner_still_listens_after_a_garbage_collection(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # a socket path is limited to 107 bytes

    async def request():
        async with asyncio.TaskGroup() as group:
            runner = group.create_task(Runner(Path(SOCKET)).run())
            await eventually(Path(SOCKET).exists)
            gc.collect()
            reader, writer = await asyncio.open_unix_connection(SOCKET)
            with closing(writer):
                writer.write(b"{}\n")
                response = await reader.readline()
            runner.cancel()
        return response

    assert uvloop.run(request()).startswith(b"the runner received no valid request")
