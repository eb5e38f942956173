"""What holds in the life of an agent that encrypts, whatever it does that with."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import ClassVar

from agent.encryption.guard import TABLE, UNENCRYPTED, Guard, Tunnels, confine_pods
from agent.encryption.ranges import REMEDY, PodRanges, outside
from agent.encryption.status import Problem, Status
from agent.feature import Feature
from agent.nodes.hostwatch import Concern
from agent.nodes.nft import NftError, Table
from agent.nodes.objects import NodeFacts, addresses_of
from agent.shared import Agent
from runtime import log
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for

logger = log.get(__name__)

COUNTING = 10.0  # seconds between looks at the counters
DISCOVERING = 600.0  # seconds between looks at the cluster's pod ranges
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
        node, directory = agent.node, settings.run_dir
        memory = directory / "pod-ranges.json"
        self._ranges = PodRanges(settings.pod_cidrs, node.pod_cidrs, node.transport_ips, memory)
        self._guard = Guard(self.tunnels, UNENCRYPTED[settings.encryption], node.gateway_name, directory)
        self._guarded = agent.host.watch.follow(Concern(tables=(self._guard.table,)))
        self._addresses: list[object] | None = None  # of the nodes, when the guard last looked
        agent.nodes.on_change(self._follow_addresses)

    async def restore(self) -> None:
        """Before the first flow leads into a tunnel. Raises ConfigurationError."""
        reasons = await self._ranges.discover(self.agent.kube) if self._ranges.missing else []
        if missing := self._ranges.missing:
            await confine_pods(self.agent.node.gateway_name)
            raise ConfigurationError(
                f"{self.mode} needs the cluster's pod range that contains {missing[0]}, or packets for pods "
                f"of a new Node would leave unencrypted. It was not found ({'; '.join(reasons)}): {REMEDY}."
            )
        await self.agent.host.watch.start()
        await self._guard.apply(self._ranges.known, None)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("encryption-guard", self._keep_guard)
        supervisor.start("pod-ranges", self._follow_ranges)

    async def before_traffic(self, pod_uid: str) -> bool:
        """What is for a node that is not known yet would be dropped."""
        try:
            await wait_for(self.agent.nodes.synced.wait(), PATIENCE)
        except TimeoutError:
            return False
        return True

    async def dropped_without_key(self) -> int:
        """Packets that the kernel was to encrypt and had no key for. Raises OSError."""
        raise NotImplementedError

    async def _follow_ranges(self) -> None:
        await self.agent.nodes.synced.wait()
        while True:
            await self._ranges.discover(self.agent.kube)
            self._guarded.notify()
            await asyncio.sleep(DISCOVERING)

    def _gap(self, nodes: Iterable[NodeFacts]) -> Problem | None:
        """The next node may get its pods from where this one has them."""
        for node in nodes:
            if cidrs := outside(node.pod_cidrs, self._ranges.known):
                message = f"{cidrs[0]} of {node.name} is in none of the known pod ranges: {REMEDY}"
                return Problem("PodRangesIncomplete", message)
        return None

    def _follow_addresses(self) -> None:
        if addresses_of(self.agent.nodes.known) != self._addresses:
            self._guarded.notify()

    async def _keep_guard(self) -> None:
        applied = None  # most turns are for the counters
        while True:
            known, ranges = self.agent.nodes.known, self._ranges.known
            self._addresses = addresses_of(known)
            try:
                if applied == (ranges, self._addresses) and not self._guard.outdated:
                    await self._guard.keep()
                else:
                    applied, nodes = None, None if known is None else list(known.values())
                    await self._guard.apply(ranges, nodes)
                    self.status.set_gap(await asyncio.to_thread(self._gap, nodes or ()))
                    applied = ranges, self._addresses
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
