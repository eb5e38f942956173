"""When the local API keeps its certificate, and when it replaces it."""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.core.api.certificate import load_or_generate
from agent.core.api.server import LocalServer
from apiserver.certificates import ServingTLS
from client.endpoint import Endpoint
from client.rest import RestClient
from tests.support.waiting import eventually

DAY = 86400


@pytest.mark.parametrize(
    ("age", "length", "same"),
    [(DAY, None, True), (8 * DAY, None, False), (-DAY, None, False), (DAY, -40, False), (DAY, 0, False)],
    ids=["yesterday's", "old", "of the future", "cut off", "empty"],
)
def test_it_is_kept_for_a_week(tmp_path: Path, age: int, length: int | None, same: bool) -> None:
    file = tmp_path / "apiserver" / "self-signed.pem"
    first = load_or_generate(file)
    assert file.stat().st_mode & 0o777 == 0o600
    assert b"PRIVATE" not in first.certificate, "that part is published"
    file.write_bytes(file.read_bytes()[:length])
    os.utime(file, (time.time() - age,) * 2)
    second = ServingTLS(load_or_generate(file)).pair
    assert (second == first) is same
    assert load_or_generate(file) == second


@pytest.mark.parametrize("shift", [-DAY, 300 * DAY], ids=["set back", "old"])
async def test_a_running_agent_replaces_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shift: int
) -> None:
    monkeypatch.setattr("agent.core.api.server.CLOCK_SECONDS", 0.01)
    async with RestClient(Endpoint("http://127.0.0.1:1")) as kube:
        server = LocalServer(kube, tmp_path / "token")
        _, port = await server.listen("127.0.0.1", 0)
        old, clock = server.certificate, SimpleNamespace(time=lambda: time.time() + shift)
        for module in ("server", "certificate"):
            monkeypatch.setattr(f"agent.core.api.{module}.time", clock)
        async with asyncio.TaskGroup() as tasks:
            renewal = tasks.create_task(server.renew_certificate())
            await eventually(lambda: server.certificate != old, "another certificate")
            renewal.cancel()
        trust = ssl.create_default_context(cadata=server.certificate.decode())
        _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=trust)
        writer.close()
        await server.close()
