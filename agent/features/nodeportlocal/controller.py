"""Reconcile NodePortLocal ports, rules and annotations with Services and Pods.

The annotations are the only persistent state. A starting agent restores their ports before allocating new
ones, so connections and load balancers are unaffected. Rules are installed before annotations are written,
and removed before ports are released.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from agent.core.nodes.objects import NodeFacts
from agent.features.nodeportlocal.annotation import Entry
from agent.features.nodeportlocal.announcer import Announcer, Entries, WatchedTable
from agent.features.nodeportlocal.connections import ConntrackCleaner
from agent.features.nodeportlocal.objects import Pod, Service
from agent.features.nodeportlocal.ports import Ports
from agent.features.nodeportlocal.rules import chains
from agent.features.nodeportlocal.selection import Endpoint, by_pod, endpoints, service_names
from agent.host.nft import NftError
from agent.net.model import IPAddress
from runtime import log
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

RESYNC = 60.0  # seconds between periodic checks of the rules
RETRY = 10.0  # seconds between allocation attempts while a Pod lacks a port
_PROTOCOLS = {"tcp": 6, "udp": 17}


class Nodes(Protocol):
    """The cluster's Nodes. Implemented by ``NodeController``."""

    @property
    def known(self) -> Mapping[str, NodeFacts] | None: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class Rules(Protocol):
    """An nftables table. Implemented by ``agent.host.nft.Table``."""

    async def replace(self, chains: str) -> None: ...


class NodePortLocal:
    """The NodePortLocal reconciler. Start it with ``run``."""

    def __init__(
        self,
        node: str,
        numbers: range,
        services: WatchedTable[Service],
        pods: WatchedTable[Pod],
        nodes: Nodes,
        rules: Rules,
        announcer: Announcer,
        cleaner: ConntrackCleaner | None = None,
    ) -> None:
        """Create the reconciler. ``numbers`` is the range from which Node ports are allocated."""
        self._node = node
        self._numbers = numbers
        self._services = services
        self._pods = pods
        self._nodes = nodes
        self._rules = rules
        self._announcer = announcer
        self._cleaner = cleaner
        self._endpoints: dict[tuple[int, bytes, int], Endpoint] = {}  # by protocol, Pod IP and node port
        self._ports = Ports(numbers)
        self._remembered = False  # whether ports were restored from the annotations
        self._lacking: frozenset[Endpoint] = frozenset()
        self._applied_rules = ""
        self._applied_at = 0.0
        self._loop = ReconcileLoop("nodeportlocal", self._sync, expected=(NftError, OSError))
        services.on_change(self._loop.trigger_now)
        nodes.on_change(self._loop.trigger_now)
        pods.on_change(self._pods_changed)

    def _pods_changed(self) -> None:
        """Trigger a reconcile, unless no Service uses NodePortLocal."""
        if self._services.objects or not self._remembered:
            self._loop.trigger_now()

    def wake(self) -> None:
        """Schedule a resync of the rules, which another process may have changed."""
        self._applied_rules = ""
        if self._cleaner is not None:
            self._cleaner.invalidate()
        self._loop.trigger_now()

    def service_name(self, protocol: int, pod_ip: bytes, node_port: int) -> str:
        """Return ``namespace/name`` of each Service behind a node port, joined by ``|`` as upstream does."""
        endpoint = self._endpoints.get((protocol, pod_ip, node_port))
        if endpoint is None or (pod := self._pods.objects.get(endpoint.pod)) is None:
            return ""
        return "|".join(service_names(endpoint, pod, self._services.objects))

    async def run(self) -> None:
        """Reconcile until cancelled. The rules stay installed afterwards."""
        try:
            await self._loop.run()
        finally:
            self._ports.close()

    async def _sync(self) -> float:
        await self.reconcile()
        return RETRY if self._lacking else RESYNC

    async def reconcile(self) -> None:
        """Allocate Node ports, install their nftables rules and, if that succeeds, update Pod annotations."""
        addresses = self._addresses()
        if not (self._services.synced and self._pods.synced and addresses):
            return
        pods = dict(self._pods.objects)  # a snapshot: Pods may change during the awaits
        found = endpoints(pods.values(), self._services.objects.values())
        wanted = {endpoint: number for endpoint, number in found.items() if endpoint.ip.version in addresses}
        needing = [endpoint for endpoint, number in wanted.items() if not number]
        if not self._remembered:
            self._remember(needing)
            self._remembered = True
        self._follow_new_ips(pods)
        self._give(needing)
        given = {endpoint: number for endpoint in needing if (number := self._ports.of(endpoint))}
        await self._apply_rules(chains(given))
        released = self._ports.given.keys() - given.keys()
        for endpoint in released:
            self._ports.release(endpoint)
        if released and self._lacking:
            self._loop.trigger_now()
        numbers = {endpoint: given.get(endpoint, number) for endpoint, number in wanted.items()}
        said = {pod: entries(theirs, addresses) for pod, theirs in by_pod(numbers).items()}
        self._announcer.want({pods[pod].uid: theirs for pod, theirs in said.items() if theirs})
        self._endpoints = {(_PROTOCOLS[e.protocol], e.ip.packed, port): e for e, port in given.items()}
        if self._cleaner is not None:
            await self._cleaner.clean(given)

    async def _apply_rules(self, rules: str) -> None:
        """Apply the rules only if they changed or a resync is due, because it starts an nft process."""
        now = time.monotonic()
        if rules != self._applied_rules or now - self._applied_at >= RESYNC:
            self._applied_at = now
            self._applied_rules = rules  # before awaiting, so that a concurrent ``wake`` is not lost
            try:
                await self._rules.replace(rules)
            except BaseException:
                self._applied_rules = ""
                raise

    def _addresses(self) -> dict[int, IPAddress]:
        """Return the Node IP to advertise for each IP version; empty until the Node is known."""
        facts = (self._nodes.known or {}).get(self._node)
        if facts is None:
            return {}
        return {ip.version: ip for ip in facts.external_ips or facts.node_ips}

    def _remember(self, needing: Collection[Endpoint]) -> None:
        numbers = {
            (pod.key, entry.ip_family, entry.protocol, entry.pod_port): entry.node_port
            for pod in self._pods.objects.values()
            for entry in pod.annotation or ()
        }
        for endpoint in needing:
            number = numbers.get(
                (endpoint.pod, f"IPv{endpoint.ip.version}", endpoint.protocol, endpoint.port)
            )
            if number is not None and not self._ports.claim(endpoint, number):
                where = f"{number}/{endpoint.protocol}"
                logger.warning(
                    "Pod %s cannot keep port %s of this node and gets another", endpoint.pod, where
                )

    def _follow_new_ips(self, pods: Mapping[str, Pod]) -> None:
        """Keep the announced ports of each Pod whose new sandbox has another IP, as after a reboot."""
        for old, number in self._ports.given.items():
            pod = pods.get(old.pod)
            if pod is None or old.ip in pod.ips or all(e.node_port != number for e in pod.annotation or ()):
                continue
            for new in (old._replace(ip=ip) for ip in pod.ips if ip.version == old.ip.version):
                if self._ports.of(new) is None:
                    self._ports.move(old, new)

    def _give(self, needing: Collection[Endpoint]) -> None:
        """Allocate the missing ports. After a failure, skip endpoints of the same family and protocol."""
        lacking: dict[tuple[int, str], list[Endpoint]] = {}
        for endpoint in needing:
            kind = (endpoint.ip.version, endpoint.protocol)
            if self._ports.of(endpoint) is None and (kind in lacking or self._ports.take(endpoint) is None):
                lacking.setdefault(kind, []).append(endpoint)
        before, self._lacking = self._lacking, frozenset(itertools.chain(*lacking.values()))
        if new := sorted({endpoint.pod for endpoint in self._lacking - before}):
            logger.error(
                "No port from %d to %d of this node is free for %s: increase nodePortLocal.portRange",
                self._numbers[0],
                self._numbers[-1],
                ", ".join(new[:10]) + (f" and {len(new) - 10} more pods" if len(new) > 10 else ""),
            )


def entries(numbers: Mapping[Endpoint, int], addresses: Mapping[int, IPAddress]) -> Entries:
    """Return a Pod's sorted annotation entries, omitting endpoints without a Node port (0)."""
    found = (
        Entry(number, f"IPv{ip.version}", port, str(addresses[ip.version]), protocol)
        for (_, ip, protocol, port), number in numbers.items()
        if number
    )
    return tuple(sorted(found))
