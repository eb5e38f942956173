"""Lifecycle code shared by the IPsec and WireGuard features."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import ClassVar

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.nodes.objects import NodeFacts, addresses_of
from agent.features.encryption.guard import TABLE, UNENCRYPTED, Guard, confine_pods
from agent.features.encryption.ranges import REMEDY, PodRanges, outside
from agent.features.encryption.status import Problem, Status
from agent.host.hostwatch import HostSubscription
from agent.host.nft import NftError, Table
from agent.net.tunnels import Tunnels
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.health import Finding
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

COUNTING = 10.0  # seconds between counter reads
DISCOVERING = 600.0  # seconds between discoveries of the cluster's Pod ranges
PATIENCE = 30.0  # seconds that a pod waits until the other nodes are known


class Encryption(Feature):
    """Base class of the encryption modes. Subclasses set ``mode`` and report their peers to ``status``."""

    mode: ClassVar[str]

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        settings = agent.settings
        self.tunnels = Tunnels(settings.config.tunnel_type, settings.config.tunnel_port)
        self.status = Status(self.mode)
        self.metric_collectors = [self.status]
        agent.conditions.append(self.status.condition)
        node, directory = agent.node, settings.run_dir
        memory = directory / "pod-ranges.json"
        self._ranges = PodRanges(settings.pod_cidrs, node.pod_cidrs, node.transport_ips, memory)
        self._guard = Guard(self.tunnels, UNENCRYPTED[settings.encryption], node.gateway_name, directory)
        self._guard_loop = ReconcileLoop(
            "encryption-guard",
            self._reconcile_guard,
            expected=(NftError, OSError),
            backoff=Backoff(1, 1, jitter=0),
            resync=COUNTING,
        )
        self._applied: object = None  # the ranges and addresses in the guard; most passes only read counters
        agent.host.watch.follow(HostSubscription(self._guard_loop.trigger, tables=(self._guard.table,)))
        self._addresses: list[object] | None = None  # Node addresses at the last pass
        agent.nodes.on_change(self._follow_addresses)

    def findings(self) -> list[Finding]:
        return self.status.findings() + self._guard.table.gaps.findings()

    async def restore(self) -> None:
        """Install the nftables rules that drop unencrypted traffic, before any tunnel flow is installed.

        Raises ConfigurationError if the cluster's Pod range is unknown.
        """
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
        supervisor.start("encryption-guard", self._guard_loop.run)
        supervisor.start("pod-ranges", self._follow_ranges)

    async def before_traffic(self, pod_uid: str) -> bool:
        """Delay a new Pod until Nodes have synced, because traffic to unknown Nodes is dropped."""
        try:
            await wait_for(self.agent.nodes.synced.wait(), PATIENCE)
        except TimeoutError:
            return False
        return True

    async def dropped_without_key(self) -> int:
        """Return how many packets the kernel dropped for lack of a key. Raises OSError."""
        raise NotImplementedError

    async def _follow_ranges(self) -> None:
        await self.agent.nodes.synced.wait()
        await ReconcileLoop("pod-ranges", self._discover_ranges, resync=DISCOVERING).run()

    async def _discover_ranges(self) -> None:
        await self._ranges.discover(self.agent.kube)
        self._guard_loop.trigger()

    def _gap(self, nodes: Iterable[NodeFacts]) -> Problem | None:
        """Return a problem if a Node's Pod CIDR is outside the known cluster-wide Pod ranges.

        The ranges are then incomplete, and may not cover future Nodes either.
        """
        for node in nodes:
            if cidrs := outside(node.pod_cidrs, self._ranges.known):
                message = f"{cidrs[0]} of {node.name} is in none of the known pod ranges: {REMEDY}"
                return Problem("PodRangesIncomplete", message)
        return None

    def _follow_addresses(self) -> None:
        if addresses_of(self.agent.nodes.known) != self._addresses:
            self._guard_loop.trigger()

    async def _reconcile_guard(self) -> None:
        known, ranges = self.agent.nodes.known, self._ranges.known
        self._addresses = addresses_of(known)
        if self._applied == (ranges, self._addresses) and not self._guard.outdated:
            await self._guard.keep()
        else:
            self._applied, nodes = None, None if known is None else list(known.values())
            await self._guard.apply(ranges, nodes)
            self.status.set_gap(await asyncio.to_thread(self._gap, nodes or ()))
            self._applied = ranges, self._addresses
        self.status.dropped |= await self._guard.dropped()
        self.status.dropped["no_key"] = await self.dropped_without_key()


async def remove_guard(agent: Agent) -> None:
    """Remove the nftables table that drops plaintext, if encryption is off. Another mode reuses it."""
    table = Table(TABLE)
    if agent.settings.encryption == "none" and await table.exists():
        await table.remove()
