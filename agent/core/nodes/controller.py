"""Cache Nodes, and reconcile the flows, routes and tunnel endpoints for each peer.

A single worker installs flows before routes, so that the kernel never sends traffic into a bridge that does
not know the peer yet.
"""

from __future__ import annotations

import asyncio
import bisect
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Protocol

import msgspec
from pyroute2 import IPRoute

from agent.core.nodes.objects import NodeFacts, decode_node
from agent.datapath.pipeline.results import ProgrammerError
from agent.host.gateway import (
    LinkNotFound,
    configure_gateway,
    loosen_rp_filter,
    settings_of,
    with_prefix,
    write_settings,
)
from agent.host.hostrules import HostRules
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.offload import Offloads
from agent.host.routes import PROTOCOL, reconcile_routes
from agent.host.transport import transport_devices
from agent.net.model import IPAddress, IPNetwork, NodeConfig, RemoteNode
from agent.net.traffic import Path, ipsec_end, path_to, tunnels_egress_replies
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.watch import WatchFrame
from runtime import log
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

RESYNC = 60.0  # seconds between resyncs, in case another process removed a route

_EXPECTED = (ApiError, ConnectionFailed, LinkNotFound, OSError, ProgrammerError)
_Span = tuple[int, int, int]  # of a CIDR: IP version, its first address, the one after its last


class NodeFlows(Protocol):
    """Adds and removes the flows to a peer Node. Implemented by ``PodConnectivity``."""

    def install_node(self, node: RemoteNode) -> None: ...

    def uninstall_node(self, name: str) -> None: ...


class Committer(Protocol):
    """Sends pending flow changes to OVS. Implemented by ``FlowProgrammer``."""

    async def commit(self) -> Any: ...


class TunnelEnds(Protocol):
    """Maintains routes to tunnel endpoints, only on the userspace datapath. Implemented by ``Underlay``."""

    def follow(self, ips: Collection[IPAddress]) -> None: ...

    def follow_peers(self, ips: Collection[IPAddress]) -> None: ...

    async def found(self) -> None: ...


class LocalPods(Protocol):
    """Provides the IPs of this Node's Pods. Implemented by ``InterfaceStore``."""

    def addresses(self) -> Collection[IPAddress]: ...


class Announcement(Protocol):
    """Publishes the transport addresses on the Node object. Implemented by ``TransportAnnotation``."""

    async def reconcile(self, node: NodeFacts) -> None: ...


class NodeController:
    """Reconciles peer Nodes. Use it as the handler of a ``NodeSource`` or ``Reflector``, and call ``run``."""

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
        """Create the controller. Pass ``pods`` only with CNI chaining, where each Pod needs its own route."""
        self.config = config
        self._connectivity = connectivity
        self._programmer = programmer
        self._netlink = netlink
        self._ends = ends
        self._announcement = announcement
        self._pods = pods
        self._loop = ReconcileLoop("nodes", self._sync, expected=_EXPECTED, resync=RESYNC)
        self.host_rules = HostRules(config)
        self._concern = HostSubscription(
            self._loop.trigger_now, tables=(self.host_rules.table,), routes=PROTOCOL
        )
        self._informer = Informer("Node", lambda raw: decode_node(raw, config.name))
        self._informer.on_object(self._on_node)
        self._informer.on_change(self._on_batch)
        self._facts = self._informer.objects
        self._installed: dict[str, RemoteNode] = {}
        self._unsent = False  # whether their flows still need a commit
        self._due = True  # flows, routes or the annotation need reconciling
        # Called with the Pod CIDRs that a peer has lost, before its flows are removed from OVS.
        self.on_released: Callable[[Collection[IPNetwork]], None] = lambda _: None
        self.synced = asyncio.Event()  # set once the flows for the first list are declared

    # Reflector callbacks.

    async def list_started(self) -> None:
        await self._informer.list_started()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        await self._informer.list_page(items)

    async def list_finished(self) -> None:
        await self._informer.list_finished()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        await self._informer.events(events)

    def _on_node(self, name: str, old: NodeFacts | None, new: NodeFacts | None) -> None:
        self._due |= (old and old.routing) != (new and new.routing)

    def _on_batch(self) -> None:
        if self._due:
            self._due = False
            self._loop.trigger_now()

    # For other components, which share this cache.

    @property
    def known(self) -> Mapping[str, NodeFacts] | None:
        """All nodes by name, this one included, as they are now; None before the first list."""
        return self._facts if self._informer.synced else None

    @property
    def installed(self) -> Mapping[str, RemoteNode]:
        """The peers whose flows are declared, by name."""
        return self._installed

    def cluster_size(self) -> int:
        """Return the number of Nodes, or 0 before the first list."""
        return len(self.known or ())

    def tunnel_end(self, name: str) -> IPAddress | None:
        """Return the address at which a tunnel for both IP families reaches a peer Node, if it has one."""
        peer = (self.known or {}).get(name)
        if peer is None or name == self.config.name:
            return None
        return ipsec_end(self.config, peer.transport_ips)

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` when a Node is added, changed or deleted. It must be quick and must not raise."""
        self._informer.on_change(listener)

    # Reconciliation.

    async def peers(self) -> dict[str, RemoteNode]:
        """Return the desired peers by name; none in chained mode. The older Node wins an overlap of CIDRs."""
        peers: dict[str, RemoteNode] = {}
        if self.config.traffic_mode.chained:
            return peers
        facts, taken = dict(self._facts), sorted(map(_span, self.config.pod_cidrs))
        order = sorted((node.created, name) for name, node in facts.items())
        async for _, name in paced(order):
            peer = facts[name].remote(facts.get(self.config.name)) if name != self.config.name else None
            if peer is None:
                continue
            if problem := self._cidr_problem(peer, taken):
                logger.error(
                    "Node %s gets no route, because its podCIDR %s. Register it again with another podCIDR",
                    name,
                    problem,
                )
                continue
            for cidr in peer.pod_cidrs:
                bisect.insort(taken, _span(cidr))
            peers[name] = peer
        return peers

    def _cidr_problem(self, peer: RemoteNode, taken: Sequence[_Span]) -> str:
        """Return why a Pod CIDR of the peer cannot be routed, or an empty string."""
        for cidr in peer.pod_cidrs:
            if cidr.prefixlen == cidr.max_prefixlen:
                return f"{cidr} has no room for a gateway"
            if _overlaps(cidr, taken):
                return f"{cidr} is in use by another Node"
            if any(ip in cidr for ip in self.config.transport_ips):
                return f"{cidr} contains the address of Node {self.config.name}"
        return ""

    def set_tunnel_tracking(self, enabled: bool) -> None:
        """Set whether the host's connection tracking sees the Node's tunnel packets."""
        if enabled != self.host_rules.track_tunnels:
            self.host_rules.track_tunnels = enabled
            self._loop.trigger_now()

    def datapath_restarted(self) -> None:
        """Trigger a resync to restore the state that vswitchd loses in a restart."""
        self._loop.trigger_now()

    async def run(self) -> None:
        """Reconcile until cancelled."""
        self._netlink.watch.follow(self._concern)
        await self._netlink.watch.start()
        await self._loop.run()

    async def _sync(self) -> None:
        if not self._informer.synced:
            return
        try:
            await self.reconcile()
        except Exception:
            self.synced.set()  # an unreachable peer must not keep this node's Pods from starting
            raise
        self.synced.set()
        if self.host_rules.failed:
            raise Retry(cause="the host's nftables rules for Pod traffic cannot be installed")

    async def reconcile(self) -> None:
        """Reconcile flows, routes, tunnel endpoints and the annotation. All steps run even if one fails; then
        the first error is raised.
        """
        peers = await self.peers()
        async for name in paced([name for name in self._installed if name not in peers]):
            self._connectivity.uninstall_node(name)
            self.on_released(self._installed.pop(name).pod_cidrs)
            self._unsent = True
        async for name, peer in paced(peers.items()):
            if (before := self._installed.get(name)) != peer:
                if before is not None:
                    self.on_released(set(before.pod_cidrs) - set(peer.pod_cidrs))
                self._connectivity.install_node(peer)
                self._installed[name] = peer
                self._unsent = True
        wanted = list(peers.values())
        failure = None
        for part in (
            self._send_flows,
            self._set_routes,
            self.host_rules.reconcile,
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
                    if tunnels_egress_replies(self.config)
                    or any(path_to(self.config, peer, cidr) is Path.TUNNEL for cidr in peer.pod_cidrs)
                    for ip in peer.transport_ips
                ]
            )
            await self._ends.found()

    async def _announce(self, _: list[RemoteNode]) -> None:
        own = self._facts.get(self.config.name)
        if self._announcement is not None and own is not None:
            await self._announcement.reconcile(own)

    def _reconcile_kernel(self, ipr: IPRoute, peers: list[RemoteNode], pods: Collection[IPAddress]) -> None:
        """Configure the gateway, then the routes that depend on it. Runs in the netlink thread. After an exit
        with cleanup, vswitchd recreates the gateway without addresses.
        """
        config, concern = self.config, self._concern
        addresses = with_prefix(config.gateway_ips, config.pod_cidrs)
        offloads = Offloads.of_gateway(config.acceleration)
        gateway = configure_gateway(ipr, config.gateway_name, addresses, config.mtu, offloads)
        settings = settings_of(config.gateway_name, {ip.version for ip in config.gateway_ips})
        problems = write_settings(settings)
        settings |= loosen_rp_filter(config.gateway_name)  # OVS has already checked the Pods' addresses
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
    """Return whether ``cidr`` overlaps a span in ``taken``, which must be sorted and disjoint."""
    version, first, end = _span(cidr)
    at = bisect.bisect(taken, (version, end))
    return at > 0 and taken[at - 1][0] == version and taken[at - 1][2] > first
