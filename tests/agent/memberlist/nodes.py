"""Members with real sockets, on addresses of the loopback device: 127.0.1.N for node-N."""

from __future__ import annotations

import asyncio
import ipaddress
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from agent.features.egress.memberlist.client import Memberlist
from agent.net.model import IPAddress
from tests.support.periods import FAILURE_SECONDS
from tests.support.waiting import eventually

KEY = bytes(range(32))


def address(name: str) -> IPAddress:
    return ipaddress.ip_address(f"127.0.1.{name.rsplit('-', 1)[1]}")


class Nodes:
    """``port``: of all of them. Those in ``others`` are known to exist and are run by somebody else."""

    def __init__(
        self, *others: str, memory: Path | None = None, failure_timeout: float = FAILURE_SECONDS
    ) -> None:
        self.port = random.randint(20000, 30000)
        self.running: dict[str, tuple[Memberlist, asyncio.Task[None]]] = {}
        self._others = others
        self._memory = memory
        self._failure_timeout = failure_timeout

    def start(self, *names: str, key: bytes | None = KEY, verify: tuple[bool, bool] = (True, True)) -> None:
        everybody = {*self._others, *self.running, *names}
        for name in names:
            memory = self._memory / name if self._memory is not None else None
            member = Memberlist(name, address(name), self.port, *verify, memory, self._failure_timeout)
            member.set_key(key)
            self.running[name] = member, asyncio.create_task(member.run())
        for name, (member, _) in self.running.items():
            member.set_peers({other: address(other) for other in everybody if other != name})

    def __getitem__(self, name: str) -> Memberlist:
        return self.running[name][0]

    async def kill(self, name: str) -> None:
        """Without a word to the others."""
        _, task = self.running.pop(name)
        if not task.cancel():
            task.result()  # it has ended by itself, and says why
        await asyncio.gather(task, return_exceptions=True)

    async def agree(self, *names: str) -> None:
        """Wait until every member lists exactly these names, by default those of the running members."""
        await eventually(
            lambda: {member.alive for member, _ in self.running.values()},
            lambda: {name: sorted(member.alive) for name, (member, _) in self.running.items()},
            equals={frozenset(names or self.running)},
            timeout=20,
            interval=0.002,
        )


@asynccontextmanager
async def nodes(
    *others: str, memory: Path | None = None, failure_timeout: float = FAILURE_SECONDS
) -> AsyncIterator[Nodes]:
    """``memory``: the directory in which they remember one another."""
    found = Nodes(*others, memory=memory, failure_timeout=failure_timeout)
    try:
        yield found
    finally:
        for name in list(found.running):
            await found.kill(name)
