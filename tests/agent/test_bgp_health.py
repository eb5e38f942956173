"""BIRD on a full disk, and the BGP findings. tests/e2e/test_bgp.py has a session that goes down."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from agent.features.bgp.bird import RESERVE, Bird, BirdError, find_program, installed_version
from agent.features.bgp.health import BGPHealth
from runtime.health import LASTING, findings
from runtime.workqueue import ReconcileLoop
from tests.agent.test_bgp import PEER, peering
from tests.support.smalldisk import small_disk
from tests.support.waiting import eventually

TWO = peering(PEER, PEER | {"address": "10.0.0.8"})
FIRST, SECOND = TWO.sessions


def levels(health: BGPHealth) -> list[tuple[str, str]]:
    return [(each.severity, each.cause) for each in health.findings()]


@pytest.mark.usefixtures("virtual_time")
async def test_only_the_last_session_of_a_family_is_a_failure() -> None:
    health = BGPHealth()
    health.update(TWO, {FIRST: "Socket: Connection refused"}, "2.0")
    await asyncio.sleep(LASTING - 1)
    assert levels(health) == []
    await asyncio.sleep(1)
    health.update(TWO, {FIRST: "Socket: Connection closed", SECOND: ""}, "2.0")
    endpoint = TWO.sessions[FIRST].endpoint
    cause = f"The session of BGPPolicy p with {endpoint} (AS 2) is down: Socket: Connection refused."
    assert levels(health) == [("warning", cause)]
    await asyncio.sleep(LASTING)
    assert [severity for severity, _ in levels(health)] == ["failure"]
    health.update(TWO, {FIRST: "", SECOND: ""}, None)
    assert levels(health) == [("failure", "BIRD does not respond, so BGPPolicy p has no effect.")]
    health.update(TWO, {}, "2.0")
    assert levels(health) == []


@pytest.mark.lab
async def test_bird_is_outdated_only_if_the_image_has_a_later_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # for a short socket path
    bird, health, program = Bird(Path("bird.conf")), BGPHealth(), find_program()
    bird.write_config(b"router id 192.0.2.1; protocol device {}")
    process = await asyncio.create_subprocess_exec(program, "-f", "-c", bird.config, "-s", bird.socket)
    try:
        await eventually(bird.protocols, ignoring=(BirdError,))
    finally:
        process.kill()
        await process.wait()
    assert bird.version == installed_version() != ""
    health.update(TWO, {}, bird.version)
    monkeypatch.setenv("PATH", str(tmp_path))
    outdated = ("warning", f"BIRD {bird.version} is outdated: the agent's image has 12.1.")
    for version, expected in (("12.1", [outdated]), (bird.version, []), ("1.6.8", [])):
        (tmp_path / "bird").write_text(f"#!/bin/sh\necho BIRD version {version} >&2\n")
        (tmp_path / "bird").chmod(0o755)
        health.installed_version = installed_version()
        assert levels(health) == expected


@pytest.mark.lab
async def test_routes_change_while_the_disk_is_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def config(count: int) -> bytes:
        routes = "".join(f"route 198.18.{n >> 8}.{n & 255}/32 blackhole;\n" for n in range(count))
        return f"router id 192.0.2.1; protocol static {{ ipv4; {routes} }}".encode()

    async def routes() -> int:
        return sum(line.startswith("198.18.") for line in await bird.command("show route"))

    with small_disk(tmp_path / "run") as disk:
        monkeypatch.chdir(disk.path)  # for a short socket path
        bird = Bird(Path("bird.conf"))
        bird.write_config(config(10))
        process = await asyncio.create_subprocess_exec(
            find_program(), "-f", "-c", bird.config, "-s", bird.socket
        )
        try:
            await eventually(routes, equals=10, ignoring=(BirdError,))
            for count in (1000, 1, 1000):
                disk.fill()
                bird.write_config(config(count))
                await bird.command("configure")
                await eventually(routes, equals=count)
            with pytest.raises(OSError, match="is full"):
                bird.write_config(config(5000))
            assert bird.config.read_bytes().rstrip() == config(1000)
        finally:
            process.kill()
            await process.wait()


@pytest.mark.lab
@pytest.mark.usefixtures("virtual_time")
async def test_routes_that_do_not_fit_on_the_disk_are_reported_until_there_is_space(tmp_path: Path) -> None:
    async def write() -> None:
        bird.write_config(bytes(2 * RESERVE))

    def causes() -> list[str]:
        return [each.cause for each in findings() if each.component == "bgp"]

    with small_disk(tmp_path / "run", pages=128) as disk:
        bird = Bird(disk.path / "bird.conf")
        bird.write_config(b"")
        disk.fill()
        async with asyncio.TaskGroup() as tasks:
            loop = tasks.create_task(ReconcileLoop("bgp", write, expected=(OSError,)).run())
            try:
                (cause,) = await eventually(causes, timeout=5 * LASTING, interval=1)
                disk.empty()
                await eventually(causes, equals=[], timeout=5 * LASTING, interval=1)
            finally:
                loop.cancel()
    assert f"{bird.config} is full, so this Node's BGP routes cannot change. Free some space" in cause
