"""HostServices: packets for NodePorts and external addresses come from the node's own network into the
bridge, and so do the node's own packets to ClusterIPs (``proxyAll``).

    changes ─▶ Demand ─┬▶ HostTable    nftables: which packets, and that nobody else translates them
                       ├▶ HostRoutes   to antrea-gw0
                       └▶ HealthServers
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Set

from agent.model import IPAddress, IPNetwork, NodeConfig
from agent.nodes.hostwatch import TRUCE, Concern
from agent.nodes.netlink import Netlink
from agent.nodes.nft import NftError, Table
from agent.proxy.demand import Demand
from agent.proxy.health import HealthServers
from agent.proxy.hostroutes import PROTOCOL, HostRoutes, remove_routes
from agent.proxy.hosttable import TABLE, Elements, HostTable, set_name, set_route_localnet
from agent.proxy.model import VIRTUAL_IP, Changes
from agent.proxy.nodeaddresses import node_addresses
from agent.proxy.untranslated import UntranslatedConnections
from agent.services.clusterips import ClusterIPs
from apiserver.pace import Pace
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

RESYNC = 60.0  # seconds between looks at the kernel without any event
PACE = 0.1  # seconds between looks when addresses and routes change all the time
SHARE = 3  # TRUCE, and so many times as long as a replacement takes, which grows with the number of Services
MOST_REPORTS = 20  # lines in the log at once


class HostServices:
    """What is wanted is desired state: rules, routes and addresses that somebody takes away, ``run`` puts
    back.

    Until the first ``apply`` nothing is changed, so that a restart keeps what is still wanted.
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
    ) -> None:
        """``node_port_addresses``: in which of these networks NodePorts are reached, everywhere without any.

        ``untouched``: the addresses of all nodes and of the control plane, in the same order while they are
        the same. They stay what they are, also where Services have them as external ones: the tunnels end
        there, and the agent hears from there what Services want.

        ``cluster_ips``: the networks that lead into the bridge.
        """
        # At which everybody reaches NodePorts, pods as well.
        self.addresses: frozenset[IPAddress] = frozenset()
        self._netlink = netlink
        self._node = node
        self._health = health
        self._cidrs = tuple(node_port_addresses)
        self._untouched = untouched
        self._kept: Collection[IPAddress] = ()  # ``untouched`` at the last look
        self._kept_texts: frozenset[str] = frozenset()
        self._demand = Demand(sctp=not node.userspace_datapath)
        self._cluster_ips = cluster_ips or ClusterIPs()
        self._reached: frozenset[IPAddress] = frozenset()  # ``addresses``, and 127.0.0.1 from this host
        self._asked = False  # whether there was an ``apply``
        self._expecting = False  # whether there are changes that ``apply`` has not been told yet
        self._table = HostTable(node)
        self._routes = HostRoutes(netlink, node)
        self._untranslated = UntranslatedConnections()
        self._watch = netlink.watch.follow(Concern(addresses=True, routes=PROTOCOL))
        self._table_watch = netlink.watch.follow(Concern(tables=(self._table.table,)))
        self._cluster_ips.on_change(self._watch.notify)
        self._listeners: list[Callable[[], None]] = []
        self._complete = True  # whether the last pass has brought everything about
        self._problems: frozenset[str] = frozenset()
        self._one_at_a_time = asyncio.Lock()

    def on_addresses(self, callback: Callable[[], None]) -> None:
        """Called when ``addresses`` has changed."""
        self._listeners.append(callback)

    def expect(self) -> None:
        """There are changes, which ``apply`` is told once their flows are there. Load balancers hear of it
        where that takes too long."""
        self._expecting = True
        if self._health is not None:
            self._health.progress.queued()

    async def apply(self, changes: Changes) -> None:
        """What the host refuses is logged, and ``run`` tries it again."""
        self.expect()
        # The demand changes only between passes: one would bring about half of it, or take for sent what came
        # while nft ran.
        async with self._one_at_a_time:
            pace = Pace()
            for key, port in changes.items():
                self._demand.put(key, port)
                if self._health is not None:
                    self._health.put(key, port)
                if pace.due():
                    await pace.rest()
            self._expecting = False
            if self._asked:
                await self._bring_about()
            else:
                self._asked = True
                await self._look()
            self._try_again()

    def _try_again(self) -> None:
        """What a pass has left undone is for ``_follow_host``, which may sleep for a minute."""
        if not self._complete:
            self._watch.notify()

    async def run(self) -> None:
        """Never returns; cancel it."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_host(), name="follow the host's addresses and routes")
            tasks.create_task(self._follow_table(), name="follow the host's packet filter")
            tasks.create_task(self._untranslated.run(), name="forget connections older than their NodePort")
            if self._health is not None:
                tasks.create_task(self._health.run(), name="answer load balancers")

    async def _follow_host(self) -> None:
        await self._netlink.watch.start()
        backoff = Backoff(initial=0.5, maximum=RESYNC)
        while True:
            async with self._one_at_a_time:
                await self._look()
                complete = self._complete  # a change that succeeds meanwhile does less than a look
            if complete:
                backoff.reset()
            await asyncio.sleep(PACE)
            await self._watch.wait(RESYNC if complete else backoff.next())

    async def _follow_table(self) -> None:
        while True:
            await self._table_watch.wait(RESYNC)
            async with self._one_at_a_time:
                if not self._table.in_doubt() or not self._asked:
                    continue
                began = time.monotonic()
                self._table.forget()
                await self._bring_about()
                self._try_again()
            await asyncio.sleep(max(TRUCE, SHARE * (time.monotonic() - began)))

    async def _look(self) -> None:
        """Find out what the host has, and bring about what is wanted."""
        try:
            addresses = await self._netlink.run(
                lambda _: node_addresses(self._node.gateway_name, self._cidrs)
            )
        except OSError as error:
            self._complete = False
            self._report([f"The node's addresses cannot be read: {error}."])
            return
        self._reached = addresses
        before, self.addresses = self.addresses, frozenset(ip for ip in addresses if not ip.is_loopback)
        if before != self.addresses:
            for callback in self._listeners:
                callback()
        if self._asked:
            self._routes.forget()
            await self._bring_about()
            await self._let_loopback_through()

    async def _let_loopback_through(self) -> None:
        """Only behind the rules that keep pods away from the host's local servers."""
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
        """Packets need the routes before they are sent there."""
        problems: list[str] = []
        self._complete = True
        if (kept := self._untouched()) != self._kept:
            self._kept, self._kept_texts = kept, frozenset(map(str, kept))
        families = {ip.version for ip in self._node.gateway_ips}
        external = {
            version: self._demand.external_ips[version].keys() - self._kept_texts for version in families
        }
        destinations: dict[int, Set[str]] = {
            version: external[version].union(self._cluster_networks(version)) for version in families
        }
        elements: dict[str, Set[str]] = {}
        for version in families:
            here = {str(ip) for ip in self._reached if ip.version == version}
            elements[set_name("nodeaddress", version)] = here
            elements[set_name("nodeport", version)] = self._demand.node_ports[version].keys()
            elements[set_name("externalip", version)] = external[version]
        try:
            problems += await self._routes.apply(destinations)  # these concern single addresses
        except (LookupError, OSError) as error:
            self._complete = False
            problems.append(f"The host has no routes to Services: {error}.")
        self._watch.links = frozenset((self._routes.gateway,))
        self._watch.neighbors = frozenset(hop.packed for hop in VIRTUAL_IP.values())
        try:
            self._lead_older(await self._table.apply(elements))
        except (NftError, OSError) as error:
            self._complete = False
            problems.append(f"The host does not send packets for Services into the bridge: {error}.")
        self._report(problems)
        if self._health is not None and self._complete and not self._expecting:
            self._health.progress.updated()

    def _cluster_networks(self, version: int) -> Iterator[str]:
        """As routes have them: a single address has no prefix length."""
        for network in self._cluster_ips.networks:
            if network.version == version:
                yield str(network).removesuffix(f"/{network.max_prefixlen}")

    def _lead_older(self, added: Elements) -> None:
        """Also packets of UDP connections that are there already."""
        for version in {ip.version for ip in self._node.gateway_ips}:
            ports = added[set_name("nodeport", version)]
            if added[set_name("nodeaddress", version)]:
                ports = self._demand.node_ports[version].keys()
            numbers = [int(port.rpartition(" ")[2]) for port in ports if port.startswith("udp")]
            self._untranslated.look(version, numbers, self._reached)

    def _report(self, problems: Iterable[str]) -> None:
        before, self._problems = self._problems, frozenset(problems)
        new = sorted(self._problems - before)
        for problem in new[:MOST_REPORTS]:
            logger.error("%s", problem)
        if len(new) > MOST_REPORTS:
            logger.error("%d more routes to Services have such problems.", len(new) - MOST_REPORTS)


async def remove_host_services(netlink: Netlink, gateway_name: str) -> None:
    """What an agent with ``proxyAll`` has left behind, for one without. What cannot be removed is logged."""
    table = Table(TABLE)
    try:
        found = await table.exists()
        if found:
            await netlink.run(lambda _: set_route_localnet(gateway_name, False))
            await table.remove()
        routes = await netlink.run(lambda ipr: remove_routes(ipr, gateway_name))
    except (NftError, OSError) as error:
        logger.warning("What proxyAll has left on this host cannot be removed: %s", error)
    else:
        if found or routes:
            logger.info("proxyAll is off: its rules and %d routes have been removed", routes)
