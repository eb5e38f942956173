"""In one cluster with hashicorp's memberlist, set up as upstream's agents do it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest

from agent.features.egress.memberlist import timing
from tests.agent.memberlist.nodes import KEY, Nodes, address, nodes
from tests.kubernetes import binaries, clients
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.kubernetes,
    pytest.mark.skipif(binaries.go() is None, reason="the other member is built with Go"),
]

Line = dict[str, Any]


class Upstream:
    """A running ``member`` and all that it has said."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self.lines: list[Line] = []
        self.log: list[str] = []
        self._readers = [asyncio.create_task(self._read()), asyncio.create_task(self._read_log())]

    async def _read(self) -> None:
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            self.lines.append(json.loads(line))

    async def _read_log(self) -> None:
        assert self.process.stderr is not None
        async for line in self.process.stderr:
            self.log.append(line.decode())

    async def said(self, wanted: Callable[[Line], object], what: str) -> Line:
        """The first such line that was not asked for before."""
        try:
            await eventually(
                lambda: any(map(wanted, self.lines)),
                f"the other member says {what}",
                timeout=20,
                interval=0.002,
            )
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.lines}\n{''.join(self.log[-30:])}") from None
        found = next(filter(wanted, self.lines))
        self.lines.remove(found)
        return found

    async def tell(self, command: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(f"{command}\n".encode())
        await self.process.stdin.drain()

    async def members(self) -> list[str]:
        await self.tell("members")
        return (await self.said(lambda line: "members" in line, "who its members are"))["members"]

    async def kill(self) -> None:
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()
        await asyncio.gather(*self._readers)


@asynccontextmanager
async def upstream(ours: Nodes, name: str, *options: str, key: bytes | None = KEY) -> AsyncIterator[Upstream]:
    process = await asyncio.create_subprocess_exec(
        await asyncio.to_thread(clients.build, "member"),
        "--name", name, "--address", str(address(name)), "--port", str(ours.port),
        "--key", (key or b"").hex(), *options,
        stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    member = Upstream(process)
    try:
        await member.said(lambda line: "ready" in line, "that it is ready")
        yield member
    finally:
        await member.kill()


@pytest.mark.failover
async def test_upstream_member_sees_joins_and_failures_and_is_removed_when_killed(
    short_absence: None,
) -> None:
    async with nodes("node-9", failure_timeout=timing.DEAD) as ours:
        ours.start("node-1", "node-2")
        await ours.agree()
        async with upstream(ours, "node-9") as theirs:
            await theirs.tell(f"join {address('node-1')}:{ours.port}")
            await theirs.said(lambda line: line.get("reached") == 1, "that it reached node-1")
            await ours.agree("node-1", "node-2", "node-9")
            for name in ("node-1", "node-2"):
                await theirs.said(lambda line, name=name: line.get("joined") == name, f"that {name} is there")

            ours.start("node-3")
            await theirs.said(lambda line: line.get("joined") == "node-3", "that node-3 is there")
            await ours["node-3"].leave()
            await theirs.said(lambda line: line.get("left") == "node-3", "that node-3 has left")
            await ours.kill("node-3")

            await ours.kill("node-2")  # found dead by node-1, long before upstream's own time-outs
            await theirs.said(lambda line: line.get("left") == "node-2", "that node-2 is dead")
            assert await theirs.members() == ["node-1", "node-9"]
        await ours.agree("node-1")


async def test_ours_find_it_without_being_asked_and_hear_it_leave() -> None:
    async with nodes("node-9") as ours:
        ours.start("node-1", "node-2")
        async with upstream(ours, "node-9") as theirs:
            await ours.agree("node-1", "node-2", "node-9")
            await theirs.tell("leave")
            await ours.agree("node-1", "node-2")


@pytest.mark.failover
async def test_healthy_mixed_cluster_loses_no_member_within_upstreams_timeout() -> None:
    async with nodes("node-8", "node-9", failure_timeout=timing.DEAD) as ours:
        ours.start("node-1", "node-2")
        async with upstream(ours, "node-8") as one, upstream(ours, "node-9") as other:
            await ours.agree("node-1", "node-2", "node-8", "node-9")
            for theirs in (one, other):
                await theirs.said(lambda line: line.get("joined") == "node-2", "that node-2 is there")
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(8):
                    while True:
                        lost = [line for theirs in (one, other) for line in theirs.lines if "left" in line]
                        assert lost == []
                        assert len(ours["node-1"].alive) == len(ours["node-2"].alive) == 4
                        await asyncio.sleep(0.05)
            bad = ("decode", "decrypt", "not supported", "truncated", "invalid", "unexpected", "incompatible")
            log = [line for theirs in (one, other) for line in theirs.log]
            assert [line for line in log if any(word in line.lower() for word in bad)] == []


async def test_without_its_key_it_is_not_heard_and_hears_nothing() -> None:
    async with nodes("node-9") as ours:
        ours.start("node-1", "node-2")
        async with upstream(ours, "node-9", key=bytes(16)) as theirs:
            await theirs.tell(f"join {address('node-1')}:{ours.port}")
            await theirs.said(lambda line: line.get("reached") == 0, "that it reached nobody")
            await ours.agree("node-1", "node-2")
            assert await theirs.members() == ["node-9"]


async def test_while_a_cluster_begins_to_encrypt_both_kinds_are_read() -> None:
    async with nodes("node-8", "node-9") as ours:
        ours.start("node-1", verify=(False, False))
        async with upstream(ours, "node-8", key=None), upstream(ours, "node-9", "--verify-incoming=false"):
            await ours.agree("node-1", "node-8", "node-9")
