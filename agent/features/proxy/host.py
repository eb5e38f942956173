"""Redirect traffic to NodePorts and external IPs, and the host's to ClusterIPs, into OVS (``proxyAll``).

changes ─▶ HostFrontends ─┬▶ HostTable    nftables: selects the packets and preempts other NAT
                          ├▶ HostRoutes   to antrea-gw0
                          └▶ HealthServers
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Set

from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.services.clusterips import ClusterIPs
from agent.features.proxy.connections import ServiceConnections, in_steps
from agent.features.proxy.health import HealthServers
from agent.features.proxy.host_frontends import HostFrontends, port_element
from agent.features.proxy.hostroutes import PROTOCOL, HostRoutes, remove_routes
from agent.features.proxy.hosttable import TABLE, HostTable, set_name, set_route_localnet
from agent.features.proxy.model import Changes
from agent.features.proxy.nodeaddresses import node_addresses, node_subnets
from agent.host.hostwatch import TRUCE, HostSubscription
from agent.host.localaddresses import Role, local_addresses
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from agent.net.model import IPAddress, IPNetwork, NodeConfig
from agent.net.wellknown import VIRTUAL_IP
from runtime import log
from runtime.backoff import Backoff
from runtime.pace import Pace
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

RESYNC = 60.0  # seconds between periodic resyncs
PACE = 0.1  # minimum seconds between passes
SHARE = 3  # after a table repair, pause for this multiple of its duration, and at least TRUCE
MOST_REPORTS = 20  # lines in the log at once


class HostServices:
    """Reconciles the host's Service rules, routes and addresses; ``run`` restores any that are removed.

    Nothing changes before the first ``apply``, so existing state survives a restart.
    """

    def __init__(
        self,
        netlink: Netlink,
        node: NodeConfig,
        *,
        health: HealthServers | None = None,
        node_port_addresses: Collection[IPNetwork] = (),
        untouched: Callable[[], Collection[IPAddress]] = tuple,
        cluster_ips: ClusterIPs | None = None,
        conntrack: ConntrackReconciler | None = None,
        api_server: tuple[IPAddress, int] | None = None,
    ) -> None:
        """Create the reconciler. ``cluster_ips`` has the networks to route into OVS.

        ``node_port_addresses`` limits the IPs that serve NodePorts; empty means all. ``untouched`` returns
        the Node and control plane IPs in a stable order. They are never redirected, even as a Service's
        external IP, because tunnels and the agent's watches depend on them. ``api_server`` is the IP and
        port at which the agent reaches Kubernetes; Services may use the other ports of that IP. Without the
        agent's ``conntrack``, it runs a reconciler of its own.
        """
        # The IPs that serve NodePorts to all clients, including Pods.
        self.addresses: frozenset[IPAddress] = frozenset()
        self._netlink = netlink
        self._node = node
        self._health = health
        self._cidrs = tuple(node_port_addresses)
        self._untouched = untouched
        self._kept: Collection[IPAddress] = ()  # ``untouched`` at the last pass
        self._kept_texts: frozenset[str] = frozenset()
        self._api_ips = {str(api_server[0])} if api_server else set()
        self._api_ports = {port_element(str(api_server[0]), "TCP", api_server[1])} if api_server else set()
        self._demand = HostFrontends(sctp=not node.userspace_datapath)
        self._cluster_ips = cluster_ips or ClusterIPs()
        self._reached: frozenset[IPAddress] = frozenset()  # ``addresses``, and 127.0.0.1 from this host
        self._local: set[str] = set()  # all of the host's IPs, if the rules cannot use fib to find them
        self._asked = False  # whether there was an ``apply``
        self._expecting = False  # between ``expect`` and ``apply``
        self._table = HostTable(node)
        self._routes = HostRoutes(netlink, node)
        self._conntrack = conntrack or ConntrackReconciler()
        self._check = (
            None if conntrack else ServiceConnections(self._conntrack, node_addresses=lambda: self._reached)
        )
        self._watch = netlink.watch.follow(HostSubscription(addresses=True, routes=PROTOCOL))
        self._table_loop = ReconcileLoop("service-nftables", self._repair_table, at_start=False)
        netlink.watch.follow(HostSubscription(self._table_loop.trigger, tables=(self._table.table,)))
        self._cluster_ips.on_change(self._watch.notify)
        self._listeners: list[Callable[[], None]] = []
        self._complete = True  # whether the last pass fully succeeded
        self._problems: frozenset[str] = frozenset()
        self._one_at_a_time = asyncio.Lock()

    @property
    def redirected(self) -> frozenset[IPAddress]:
        """The addresses at which the host redirects NodePorts."""
        return self._reached

    def on_addresses(self, callback: Callable[[], None]) -> None:
        """Register a callback for changes to the Node IPs that serve NodePorts."""
        self._listeners.append(callback)

    def expect(self) -> None:
        """Record that changes are pending. Health checks fail if ``apply`` does not follow in time."""
        self._expecting = True
        if self._health is not None:
            self._health.progress.queued()

    async def apply(self, changes: Changes) -> None:
        """Apply Service changes to the host. Failures are logged, and ``run`` retries them."""
        self.expect()
        # Change the desired state only between passes, or a pass could apply half of it or miss an update.
        async with self._one_at_a_time:
            pace = Pace()
            for key, port in changes.items():
                self._demand.put(key, port)
                if self._health is not None:
                    self._health.put(key, port)
                if pace.due():
                    await pace.yield_to_loop()
            if self._check is not None:
                await in_steps(self._check.expect, changes)
                await in_steps(self._check.apply, changes)
            self._expecting = False
            if self._asked:
                await self._bring_about()
            else:
                self._asked = True
                await self._look()
            self._try_again()

    def _try_again(self) -> None:
        """Wake the reconcile loop if the last pass was incomplete."""
        if not self._complete:
            self._watch.notify()

    async def run(self) -> None:
        """Run the host reconcilers and health servers until cancelled."""
        self._table_loop.trigger_after(RESYNC)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_host(), name="follow the host's addresses and routes")
            tasks.create_task(self._table_loop.run(), name="follow the host's packet filter")
            if self._check is not None:
                tasks.create_task(self._conntrack.run(), name="correct conntrack entries")
            if self._health is not None:
                tasks.create_task(self._health.run(), name="answer load balancers")

    async def _follow_host(self) -> None:
        await self._netlink.watch.start()
        backoff = Backoff(0.5, RESYNC)
        loop = ReconcileLoop("service-routes", self._sync, backoff=backoff, resync=RESYNC, cooldown=PACE)
        self._watch.on_change = loop.trigger_now
        await loop.run()

    async def _sync(self) -> None:
        async with self._one_at_a_time:
            await self._look()
            if not self._complete:
                raise Retry(cause=" ".join(sorted(self._problems)))

    async def _repair_table(self) -> float:
        self._table_loop.cooldown = 0
        async with self._one_at_a_time:
            if self._table.in_doubt() and self._asked:
                began = time.monotonic()
                self._table.forget()
                await self._bring_about()
                self._try_again()
                self._table_loop.cooldown = max(TRUCE, SHARE * (time.monotonic() - began))
        return RESYNC

    async def _look(self) -> None:
        """Reread the host's addresses and routes, and reconcile."""
        try:
            addresses = await self._netlink.run(
                lambda _: node_addresses(self._node.gateway_name, self._cidrs)
            )
            subnets = await self._netlink.call(lambda: node_subnets(self._node.gateway_name))
            if not self._node.nft_fib:
                self._local = await self._netlink.call(
                    lambda: {str(one.ip) for one in local_addresses(Role.ANY)}
                )
        except OSError as error:
            self._complete = False
            self._report([f"The node's addresses cannot be read: {error}."])
            return
        self._reached = addresses
        self._demand.set_subnets(subnets)
        before, self.addresses = self.addresses, frozenset(ip for ip in addresses if not ip.is_loopback)
        if before != self.addresses:
            for callback in self._listeners:
                callback()
        if self._asked:
            self._routes.forget()
            await self._bring_about()
            await self._let_loopback_through()

    async def _let_loopback_through(self) -> None:
        """Set route_localnet for loopback NodePorts, once the rules protect the host's local servers."""
        wanted = self._complete and any(ip.is_loopback for ip in self._reached)
        try:
            self._watch.settings = await self._netlink.run(
                lambda _: set_route_localnet(self._node.gateway_name, wanted)
            )
        except OSError as error:  # a container may have /proc/sys read-only
            self._watch.settings = {}
            if wanted:
                self._report([*self._problems, f"NodePorts are not reached at 127.0.0.1: {error}."])

    async def _bring_about(self) -> None:
        """Apply the routes, and then the nftables rules that depend on them."""
        problems: list[str] = []
        self._complete = True
        if (kept := self._untouched()) != self._kept:
            self._kept, self._kept_texts = kept, frozenset(map(str, kept))
        families = {ip.version for ip in self._node.gateway_ips}
        external = {
            version: self._demand.routed_ips(version) - self._kept_texts - self._api_ips
            for version in families
        }
        destinations: dict[int, Set[str]] = {
            version: external[version].union(self._cluster_networks(version)) for version in families
        }
        elements: dict[str, Set[str]] = {}
        for version in families:
            here = {str(ip) for ip in self._reached if ip.version == version}
            elements[set_name("nodeaddress", version)] = here
            elements[set_name("nodeport", version)] = self._demand.node_ports[version].keys()
            elements[set_name("externalip", version)] = external[version] - self._local
            ports = self._demand.ports_without(version, self._kept_texts)
            elements[set_name("externalport", version)] = ports - self._api_ports
        try:
            problems += await self._routes.apply(destinations)  # these concern single addresses
        except (LookupError, OSError) as error:
            self._complete = False
            problems.append(f"The host has no routes to Services: {error}.")
        self._watch.links = frozenset((self._routes.gateway,))
        self._watch.neighbors = frozenset(hop.packed for hop in VIRTUAL_IP.values())
        try:
            added = await self._table.apply(elements)
            if any(added[set_name(kind, each)] for kind in ("nodeport", "nodeaddress") for each in families):
                self._conntrack.request()
        except (NftError, OSError) as error:
            self._complete = False
            problems.append(f"The host does not send packets for Services into the bridge: {error}.")
        self._report(problems)
        if self._health is not None and self._complete and not self._expecting:
            self._health.progress.updated()

    def _cluster_networks(self, version: int) -> Iterator[str]:
        """Yield the ClusterIP networks as route destinations; a single IP has no prefix length."""
        for network in self._cluster_ips.networks:
            if network.version == version:
                yield str(network).removesuffix(f"/{network.max_prefixlen}")

    def _report(self, problems: Iterable[str]) -> None:
        before, self._problems = self._problems, frozenset(problems)
        new = sorted(self._problems - before)
        for problem in new[:MOST_REPORTS]:
            logger.error("%s", problem)
        if len(new) > MOST_REPORTS:
            logger.error("%d more routes to Services have such problems.", len(new) - MOST_REPORTS)


async def remove_host_services(netlink: Netlink, gateway_name: str) -> None:
    """Remove the rules and routes of a previous agent that had ``proxyAll`` on. Failures are logged."""
    table = Table(TABLE)
    try:
        found = await table.exists()
        if found:
            await netlink.run(lambda _: set_route_localnet(gateway_name, False))
            await table.remove()
        routes = await netlink.run(lambda ipr: remove_routes(ipr, gateway_name))
    except (NftError, OSError) as error:
        logger.warning("Failed to remove the rules and routes of proxyAll: %s", error)
    else:
        if found or routes:
            logger.info("proxyAll is off: its rules and %d routes have been removed", routes)
