"""What holds in the life of an agent that encrypts, whatever it does that with."""

from __future__ import annotations

import asyncio
from typing import ClassVar

from agent.encryption.guard import TABLE, UNENCRYPTED, Guard, Tunnels
from agent.encryption.status import Status
from agent.feature import Feature
from agent.nodes.hostwatch import Concern
from agent.nodes.nft import NftError, Table
from agent.shared import Agent
from runtime import log
from runtime.tasks import Supervisor

logger = log.get(__name__)

COUNTING = 10.0  # seconds between looks at the counters
PATIENCE = 30.0  # seconds that a pod waits until the other nodes are known


class Encryption(Feature):
    """A mode says its name, and tells ``status`` how its peers are."""

    mode: ClassVar[str]

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        settings = agent.settings
        self.tunnels = Tunnels(settings.config.tunnel_type, settings.config.tunnel_port)
        self.status = Status(self.mode)
        self.figures = [self.status]
        agent.conditions.append(self.status.condition)
        self._guard = Guard(
            self.tunnels,
            UNENCRYPTED[settings.encryption],
            agent.node.gateway_name,
            settings.pod_cidrs,
            settings.run_dir / "encrypted-cidrs.json",
        )
        self._guarded = agent.host.watch.follow(Concern(tables=(self._guard.table,)))
        agent.nodes.on_change(self._guarded.notify)

    async def restore(self) -> None:
        """Before the first flow leads into a tunnel."""
        await self.agent.host.watch.start()
        await self._guard.apply(None)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("encryption-guard", self._keep_guard)

    async def before_traffic(self, pod_uid: str) -> bool:
        """What is for a node that was never known leaves by the way for everybody outside, and readable."""
        try:
            await asyncio.wait_for(self.agent.nodes.synced.wait(), PATIENCE)
        except TimeoutError:
            return False
        return True

    async def dropped_without_key(self) -> int:
        """Packets that the kernel was to encrypt and had no key for. Raises OSError."""
        raise NotImplementedError

    async def _keep_guard(self) -> None:
        while True:
            known = self.agent.nodes.known
            cidrs = None if known is None else [cidr for node in known.values() for cidr in node.pod_cidrs]
            try:
                await self._guard.apply(cidrs)
                self.status.dropped |= await self._guard.dropped()
                self.status.dropped["no_key"] = await self.dropped_without_key()
            except (NftError, OSError, TimeoutError) as error:
                logger.warning("The nftables table %s cannot be kept, next try in 1 s: %s", TABLE, error)
                await asyncio.sleep(1.0)
            else:
                await self._guarded.wait(COUNTING)


async def remove_guard(agent: Agent) -> None:
    """Where nothing is encrypted any more; the other mode takes the table over."""
    table = Table(TABLE)
    if agent.settings.encryption == "none" and await table.exists():
        await table.remove()
