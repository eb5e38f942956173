"""Follows the cluster's nodes: for each peer the flows to its pods, the routes, and the tunnel's far end.

The Node objects are desired state; a single worker brings OVS and the kernel to it. Flows come before
routes, so that the kernel never sends into a bridge that does not know the peer yet.
"""

from __future__ import annotations

import asyncio
import bisect
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Protocol

import msgspec
from pyroute2 import IPRoute

from agent.model import IPAddress, IPNetwork, NodeConfig, RemoteNode
from agent.nodes.gateway import configure_gateway, settings_of, with_prefix, write_settings
from agent.nodes.hostrules import HostRules
from agent.nodes.hostwatch import Concern
from agent.nodes.netlink import Netlink
from agent.nodes.objects import NodeFacts, decode_node
from agent.nodes.routes import PROTOCOL, reconcile_routes
from agent.nodes.transport import transport_devices
from agent.traffic import Path, path_to
from apiserver.pace import paced
from client.watch import WatchFrame
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

RESYNC = 60.0  # seconds between looks at the kernel without any event: somebody may have removed a route

_Span = tuple[int, int, int]  # of a CIDR: IP version, its first address, the one after its last


class NodeFlows(Protocol):
    """``agent.pipeline.PodConnectivity`` is one."""

    def install_node(self, node: RemoteNode) -> None: ...

    def uninstall_node(self, name: str) -> None: ...


class Committer(Protocol):
    """``agent.pipeline.FlowProgrammer`` is one."""

    async def commit(self) -> Any: ...


class TunnelEnds(Protocol):
    """``agent.nodes.underlay.Underlay`` is one; the kernel datapath needs none."""

    def follow(self, ips: Collection[IPAddress]) -> None: ...

    def follow_peers(self, ips: Collection[IPAddress]) -> None: ...

    async def found(self) -> None: ...


class LocalPods(Protocol):
    """``agent.interfaces.InterfaceStore`` is one."""

    def addresses(self) -> Collection[IPAddress]: ...


class Announcement(Protocol):
    """``agent.nodes.annotation.TransportAnnotation`` is one."""

    async def reconcile(self, node: NodeFacts) -> None: ...


class NodeController:
    """Give it to a ``client.reflector.Reflector`` of ``/api/v1/nodes`` as its handler, and ``run`` it."""

    def __init__(
        self,
        config: NodeConfig,
        connectivity: NodeFlows,
        programmer: Committer,
        netlink: Netlink,
        ends: TunnelEnds | None = None,
        announcement: Announcement | None = None,
        pods: LocalPods | None = None,
    ) -> None:
        """``pods`` only where another CNI plugin gives them their addresses: each has a route of its own."""
        self.config = config
        self._connectivity = connectivity
        self._programmer = programmer
        self._netlink = netlink
        self._ends = ends
        self._announcement = announcement
        self._pods = pods
        self._wake = asyncio.Event()
        self._rules = HostRules(config)
        self._concern = Concern(self._wake.set, tables=(self._rules.table,), routes=PROTOCOL)
        self._facts: dict[str, NodeFacts] = {}
        self._installed: dict[str, RemoteNode] = {}
        self._unsent = False  # whether their flows still need a commit
        self._listing: set[str] | None = None
        self._listed = False
        self._differs = False  # something that the listeners have not been told yet
        self._due = False  # and that flows, routes or the annotation follow from
        self._listeners: list[Callable[[], None]] = []
        self.synced = asyncio.Event()  # the flows for the nodes of the first list are wanted

    # What the reflector tells.

    async def list_started(self) -> None:
        self._listing = set()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for raw in items:
            name = self._upsert(raw)
            if self._listing is not None and name:
                self._listing.add(name)

    async def list_finished(self) -> None:
        if self._listing is not None:
            for name in set(self._facts) - self._listing:
                self._note(self._facts.pop(name), None)
        self._listing = None
        if not self._listed:
            self._differs = self._due = True
        self._listed = True
        self._tell()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            if event.type == "DELETED":
                self._delete(event.object)
            else:
                self._upsert(event.object)
        self._tell()

    def _tell(self) -> None:
        """Most events are kubelets' signs of life, which change nothing that is kept here."""
        if self._due:
            self._due = False
            self._wake.set()
        if self._differs:
            self._differs = False
            for listener in self._listeners:
                listener()

    def _note(self, before: NodeFacts | None, now: NodeFacts | None) -> None:
        """Labels, taints and the like are for the listeners alone."""
        self._differs |= before != now
        self._due |= (before and before.addresses) != (now and now.addresses)

    def _upsert(self, raw: bytes | msgspec.Raw) -> str | None:
        """The node's name; None where the object cannot be used: it is named, and everything else goes on."""
        try:
            facts = decode_node(raw)
        except ValueError as error:
            logger.warning("%s It is ignored.", error)
            return None
        if (before := self._facts.get(facts.name)) != facts:
            self._facts[facts.name] = facts
            self._note(before, facts)
        return facts.name

    def _delete(self, raw: bytes | msgspec.Raw) -> None:
        try:
            self._note(self._facts.pop(decode_node(raw).name, None), None)
        except ValueError as error:
            logger.warning("%s It is ignored.", error)

    # For others who follow the nodes: one watch and one copy are enough.

    @property
    def known(self) -> Mapping[str, NodeFacts] | None:
        """All nodes by name, this one included, as they are now; None before the first list."""
        return self._facts if self._listed else None

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call it whenever ``known`` has changed. It must be quick and must not raise."""
        self._listeners.append(listener)

    # Reconciliation.

    async def peers(self) -> dict[str, RemoteNode]:
        """The wanted peers by name; none where another CNI plugin connects nodes. Of two nodes with
        overlapping pod CIDRs the one installed first stays."""
        peers: dict[str, RemoteNode] = {}
        if self.config.traffic_mode.chained:
            return peers
        facts, taken = dict(self._facts), sorted(map(_span, self.config.pod_cidrs))
        async for name in paced(sorted(sorted(facts), key=lambda name: name not in self._installed)):
            peer = facts[name].remote() if name != self.config.name else None
            if peer is None:
                continue
            if small := next((cidr for cidr in peer.pod_cidrs if cidr.prefixlen == cidr.max_prefixlen), None):
                logger.error(
                    "The podCIDR %s of Node %s has no room for a gateway: no route to it", small, name
                )
                continue
            overlap = next((cidr for cidr in peer.pod_cidrs if _overlaps(cidr, taken)), None)
            if overlap is not None:
                logger.error(
                    "The podCIDR %s of Node %s is in use by another node: no route to it", overlap, name
                )
                continue
            for cidr in peer.pod_cidrs:
                bisect.insort(taken, _span(cidr))
            peers[name] = peer
        return peers

    def datapath_restarted(self) -> None:
        """vswitchd is back after a restart: what it does not keep has to be set again."""
        self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it."""
        self._netlink.watch.follow(self._concern)
        await self._netlink.watch.start()
        backoff = Backoff(initial=0.2, maximum=30.0)
        delay = RESYNC
        while True:
            try:
                async with asyncio.timeout(delay):
                    await self._wake.wait()
            except TimeoutError:
                pass
            self._wake.clear()
            if not self._listed:
                continue
            try:
                await self.reconcile()
            except Exception as error:  # OVS or the kernel refuse for the moment: try again
                delay = backoff.next()
                logger.warning("Nodes could not be reconciled, next try in %.1f s: %s", delay, error)
            else:
                if self._rules.failed:
                    delay = backoff.next()
                else:
                    backoff.reset()
                    delay = RESYNC
            # Also after errors: a peer that cannot be reached must not keep this node's pods from starting.
            self.synced.set()

    async def reconcile(self) -> None:
        """One pass: flows, routes, tunnels' ends, what peers are told. A part that fails keeps no other from
        being done; then the first error is raised."""
        peers = await self.peers()
        async for name in paced([name for name in self._installed if name not in peers]):
            self._connectivity.uninstall_node(name)
            del self._installed[name]
            self._unsent = True
        async for name, peer in paced(peers.items()):
            if self._installed.get(name) != peer:
                self._connectivity.install_node(peer)
                self._installed[name] = peer
                self._unsent = True
        wanted = list(peers.values())
        failure = None
        for part in (
            self._send_flows,
            self._set_routes,
            self._rules.reconcile,
            self._find_ends,
            self._announce,
        ):
            try:
                await part(wanted)
            except Exception as error:
                failure = failure or error
        if failure is not None:
            raise failure

    async def _send_flows(self, _: list[RemoteNode]) -> None:
        if self._unsent:
            await self._programmer.commit()
            self._unsent = False

    async def _set_routes(self, wanted: list[RemoteNode]) -> None:
        pods = self._pods.addresses() if self._pods is not None else ()
        await self._netlink.run(lambda ipr: self._reconcile_kernel(ipr, wanted, pods))

    async def _find_ends(self, wanted: list[RemoteNode]) -> None:
        if self._ends is not None:
            self._ends.follow_peers(
                [
                    ip
                    async for peer in paced(wanted)
                    if any(path_to(self.config, peer, cidr) is Path.TUNNEL for cidr in peer.pod_cidrs)
                    for ip in peer.transport_ips
                ]
            )
            await self._ends.found()

    async def _announce(self, _: list[RemoteNode]) -> None:
        own = self._facts.get(self.config.name)
        if self._announcement is not None and own is not None:
            await self._announcement.reconcile(own)

    def _reconcile_kernel(self, ipr: IPRoute, peers: list[RemoteNode], pods: Collection[IPAddress]) -> None:
        """In the netlink thread. The gateway comes first: routes need it up and addressed, and a vswitchd
        that was told to clean up has taken it away and makes it anew without addresses."""
        config, concern = self.config, self._concern
        addresses = with_prefix(config.gateway_ips, config.pod_cidrs)
        gateway = configure_gateway(ipr, config.gateway_name, addresses, config.mtu)
        settings = settings_of(config.gateway_name, {ip.version for ip in config.gateway_ips})
        problems = write_settings(settings)
        concern.settings = {key: value for key, value in settings.items() if key not in problems}
        concern.links = frozenset((gateway, *transport_devices(ipr, config.transport_ips, gateway).values()))
        concern.neighbors = frozenset(
            cidr[1].packed for peer in peers for cidr in peer.pod_cidrs if cidr.version == 6
        )
        changes = reconcile_routes(ipr, config, peers, pods)
        if changes:
            logger.info("Routes to pods: %d added, %d removed", changes.added, changes.removed)


def _span(cidr: IPNetwork) -> _Span:
    first = int(cidr.network_address)
    return cidr.version, first, first + (1 << cidr.max_prefixlen - cidr.prefixlen)


def _overlaps(cidr: IPNetwork, taken: Sequence[_Span]) -> bool:
    """``taken`` are in order and apart from one another, so only the last that begins before its end can."""
    version, first, end = _span(cidr)
    at = bisect.bisect(taken, (version, end))
    return at > 0 and taken[at - 1][0] == version and taken[at - 1][2] > first
