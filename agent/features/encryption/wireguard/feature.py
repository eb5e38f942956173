"""Keeps antrea-wg0, its peers and this node's key in step with the cluster."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Mapping

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.config import Settings
from agent.core.context import Agent
from agent.core.nodes.objects import WIREGUARD_ANNOTATION
from agent.core.providers import RoutedEncryption
from agent.features.encryption.feature import Encryption, remove_guard
from agent.features.encryption.status import NEGOTIATING, Problem
from agent.features.encryption.wireguard import routing
from agent.features.encryption.wireguard.device import Peer, dropped, make, read_handshakes, set_peers
from agent.features.encryption.wireguard.peers import peers_of
from agent.host.gateway import write_settings
from agent.host.hostwatch import HostSubscription
from agent.net.model import IPAddress
from agent.net.mtu import wireguard_mtu
from client.errors import ApiError, ConnectionFailed
from client.resources import NODES
from runtime import log, metrics
from runtime.backoff import Backoff
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

RESYNC = 60.0  # seconds between periodic resyncs
LOOKING = 15.0  # seconds between handshake polls
SESSION = 180  # seconds after a handshake at which WireGuard gives its keys up
SILENCE = 6.0  # seconds after which a handshake has been tried twice
SETTINGS = {"net/ipv4/conf/antrea-wg0/rp_filter": "2"}  # the kernel expects other nodes behind eth0

_HANDSHAKE = metrics.define(
    "gauge",
    "antrea_agent_wireguard_last_handshake_seconds",
    "Time of the last WireGuard handshake with the peer Node, as a Unix timestamp, or 0 if there was none.",
    "node",
)
_UNREACHABLE = metrics.define(
    "gauge",
    "antrea_agent_wireguard_unreachable_nodes",
    "Nodes that WireGuard cannot reach, because they have no usable public key.",
)


class WireGuard(Encryption, RoutedEncryption):
    mode = "WireGuard"

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.encryption == "wireguard"

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        await agent.host.run(routing.remove)
        await remove_guard(agent)
        await agent.nodes.synced.wait()
        await _publish(agent, "")

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        value = agent.settings.config
        self._port = value.wire_guard.port
        self._mtu = wireguard_mtu(agent.node.mtu, value.tunnel_type, agent.node.transport_ips)
        self._loop = ReconcileLoop(
            "wireguard", self._sync, expected=(ApiError, ConnectionFailed, OSError), resync=RESYNC
        )
        self._concern = agent.host.watch.follow(
            HostSubscription(self._loop.trigger_now, routing_tables=(routing.ROUTING_TABLE,))
        )
        self._looking = HostSubscription()
        self._pace = Backoff(initial=0.2, maximum=LOOKING)
        self._silent: dict[str, float] = {}  # by Node without a handshake: since when
        self._ends: dict[str, tuple[str, tuple[IPAddress, ...]]] | None = None  # by Node: key and addresses
        agent.nodes.on_change(self._nodes_changed)
        self._owners: Mapping[IPAddress, str] = {}  # of Egress IPs
        self._carried: Mapping[IPAddress, str] | None = {}  # as applied to the peers; None if unknown
        self._done: dict[str, Peer] = {}
        self._key = ""
        self._one_at_a_time = asyncio.Lock()
        self.problems: Mapping[str, str] = {}  # by Node: why nothing can be sent there
        self.handshakes: Mapping[str, int] = {}  # by Node, as of the last poll
        self.metric_collectors = [*self.metric_collectors, _WireGuardCollector(self)]

    async def restore(self) -> None:
        await super().restore()
        await self._make()

    def start(self, supervisor: Supervisor) -> None:
        super().start(supervisor)
        supervisor.start("wireguard", self._loop.run)
        supervisor.start("wireguard-status", self._follow_handshakes)

    async def dropped_without_key(self) -> int:
        return await self.agent.host.run(dropped)

    async def carry(self, owners: Mapping[IPAddress, str]) -> None:
        """Add each remote Egress IP to the allowed IPs of the Node that owns it."""
        if owners != self._carried:
            self._owners, self._carried = dict(owners), None
            await self._reconcile()
            self._carried = self._owners  # only on success, so that the caller can retry

    def _nodes_changed(self) -> None:
        """Trigger a reconcile only if a Node's public key or transport IPs changed."""
        if (known := self.agent.nodes.known) is None:
            return
        ends = {name: (node.wireguard_key, node.transport_ips) for name, node in known.items()}
        if ends != self._ends:
            self._ends = ends
            self._concern.notify()

    async def _make(self) -> None:
        agent = self.agent
        index, self._key = await agent.host.run(
            lambda ipr: make(ipr, agent.node.gateway_ips, self._mtu, self._port)
        )
        problems = await asyncio.to_thread(write_settings, SETTINGS)
        self._concern.settings = {} if problems else SETTINGS  # systemd-sysctl overwrites them
        for problem in problems.values():
            logger.warning("%s", problem)
        await agent.host.run(lambda ipr: routing.lead(ipr, self.tunnels, index, agent.node.transport_ips))
        if frozenset((index,)) != self._concern.links:
            self._concern.links = frozenset((index,))
            self._done = {}

    async def _sync(self) -> None:
        await self._make()
        await self._reconcile()
        await _publish(self.agent, self._key)

    async def _reconcile(self) -> None:
        known = self.agent.nodes.known
        if known is None:
            return  # what an earlier agent has set stays
        async with self._one_at_a_time:
            own, nodes = self.agent.node.name, list(known.values())
            peers, problems = await asyncio.to_thread(peers_of, own, nodes, self._owners)
            changed = [key async for key, peer in paced(peers.items()) if self._done.get(key) != peer]
            for key in changed:  # after a failure, it is unknown which of them the kernel applied
                self._done.pop(key, None)
            await self.agent.host.run(lambda ipr: set_peers(peers, changed, self._port))
            self._done = peers
        self.problems = problems
        if changed:
            self._pace.reset()
        self._looking.notify()

    async def _follow_handshakes(self) -> None:
        while True:
            await self._looking.wait(self._pace.next() if self._silent else LOOKING)
            if self.agent.nodes.known is None:
                continue
            try:
                found = await self.agent.host.run(lambda ipr: read_handshakes())
            except OSError:  # the device is being recreated
                found = {}
            self.handshakes = {
                name: found.get(node.wireguard_key, 0)
                for name, node in self.agent.nodes.known.items()
                if name != self.agent.node.name and name not in self.problems
            }
            self._judge()

    def _judge(self) -> None:
        now, oldest = time.monotonic(), time.time() - SESSION
        self._silent = {
            name: self._silent.get(name, now) for name, last in self.handshakes.items() if last < oldest
        }
        unanswered = Problem(
            "NoAnswer",
            f"it answers no handshake: it needs WireGuard running, UDP port {self._port} open, and clocks "
            "that were not set back",
        )
        self.status.update(
            dict.fromkeys(self.handshakes)
            | {
                name: unanswered if now - since > SILENCE else NEGOTIATING
                for name, since in self._silent.items()
            }
            | {name: Problem("NoPublicKey", message) for name, message in self.problems.items()}
        )


async def _publish(agent: Agent, key: str) -> None:
    """Publish this Node's public key in its annotation. An empty key removes the annotation."""
    own = (agent.nodes.known or {}).get(agent.node.name)
    if own is not None and own.wireguard_key != key:
        await agent.kube.patch(
            NODES.path(own.name, subresource="status"),
            {"metadata": {"annotations": {WIREGUARD_ANNOTATION: key or None}}},
        )


class _WireGuardCollector(Collector):
    def __init__(self, feature: WireGuard) -> None:
        self._feature = feature

    def collect(self) -> Iterable[Metric]:
        yield _HANDSHAKE.samples(self._feature.handshakes.items())
        yield _UNREACHABLE.sample(len(self._feature.problems))

    def describe(self) -> Iterable[Metric]:
        return ()
