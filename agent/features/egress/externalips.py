"""Connect the Egress and ServiceExternalIP controllers to their inputs.

    Kubernetes API ─▶ Egresses, pools, Services ─┐
    NodeController ─▶ Nodes, their labels ───────┼▶ EgressReconciler, ServiceController ─▶ host, flows, status
    gossip ─────────▶ live Nodes ────────────────┘

Egress needs the tunnel between Nodes, ServiceExternalIP does not (Antrea v2.7).
"""

from __future__ import annotations

import asyncio
from typing import Protocol

from agent.config import Settings
from agent.core.api.handlers import Handler as Answer
from agent.core.interfaces import InterfaceStore
from agent.core.providers import PoolNetworks
from agent.core.services.watches import ServiceWatches
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.egress import recent_ips, views
from agent.features.egress.applier import Applier
from agent.features.egress.controller import EgressReconciler
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.inputs import (
    KEY_SECRET,
    Egress,
    Pool,
    by_address,
    claims_of,
    read_egress,
    read_key,
    read_pool,
)
from agent.features.egress.marks import MARKS_FILE
from agent.features.egress.parts import Datapath, Groups, Handover
from agent.features.egress.placement import needs_node
from agent.features.egress.placer import Placer
from agent.features.egress.pools import Memberlist, Nodes, Pools
from agent.features.egress.resolver import Resolver
from agent.features.egress.services import (
    ExclusionReporter,
    NeighborResponder,
    ServiceController,
    with_external_ip,
)
from agent.features.egress.status import Reporter
from agent.features.egress.unassignable_ips import UnassignableIPReporter
from agent.features.egress.unsupported import StrictDrops, UnsupportedMode
from agent.host import nft
from agent.host.localaddresses import LocalAddresses
from agent.host.mac_mark import EARLIER_TABLE
from client.informer import Informer
from client.reflector import Handler, Reflector
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, SECRETS
from client.rest import RestClient
from runtime import log
from runtime.tasks import OnCrash, Supervisor

logger = log.get(__name__)

PATIENCE = 1.0  # seconds that a Pod waits for its Egress before it starts anyway


class Gossip(Memberlist, Protocol):
    """Reports the live Nodes. Implemented by ``memberlist.Memberlist``."""

    def set_urgent(self, urgent: bool) -> None: ...

    async def run(self) -> None: ...

    async def leave(self) -> None: ...


class Host(NeighborResponder, Protocol):
    """Manages the external IPs on this host. Implemented by ``hostips.HostAddresses``."""

    def insist(self) -> None: ...

    async def run(self) -> None: ...


class ExternalIPs:
    """Runs the Egress and ServiceExternalIP controllers and their watches.

    ``answers`` maps local API paths to handlers.
    """

    def __init__(
        self,
        settings: Settings,
        kube: RestClient,
        nodes: Nodes,
        gossip: Gossip,
        host: Host,
        *,
        watches: ServiceWatches,
        groups: Groups,
        interfaces: InterfaceStore,
        datapath: Datapath | None,
        handover: Handover | None = None,
        local_addresses: LocalAddresses | None = None,
        host_problem: str = "",
        programmer: FlowProgrammer | None = None,
        ip_pools: PoolNetworks | None = None,
    ) -> None:
        """Create the controllers and their watches. ``datapath`` is None if Egress is disabled.

        If the Node cannot use Egress IPs, ``programmer`` gets the flows with which strict Egresses drop.
        """
        self._settings = settings
        self._kube = kube
        self._nodes = nodes
        self._gossip = gossip
        self._alive = gossip.alive
        gossip.on_change(self._heard)
        self._host = host
        self._handover = handover
        self._handover_time = handover.time_limit if handover else 0.0
        node = settings.node_name
        self._keys: Informer[bytes] = Informer("Secret", read_key)
        self._keys.on_change(self._update_gossip_key)
        self._pools: Informer[Pool] = Informer("ExternalIPPool", read_pool)
        self._pools.on_change(lambda: gossip.set_urgent(bool(self._pools.objects)))
        pools = self._pool_rings = Pools(node, self._pools, nodes, gossip)
        self.answers: dict[str, Answer] = {"/memberlist": views.memberlist(nodes, gossip)}
        self.cluster_ips = watches.cluster_ips
        services = watches.services.part(with_external_ip)
        self.egress: EgressReconciler | None = None
        self._unsupported: UnsupportedMode | None = None
        self._egresses: Informer[Egress] = Informer("Egress", read_egress)
        self._reporter = Reporter(kube, node, self._egresses, pools.sees_majority)
        self.egresses, self.report_conflicts = self._egresses, self._reporter.report_conflicts
        exceptions = ExceptCIDRs(
            settings.egress_exempt, nodes, services, watches.cluster_ips, local_addresses,
            pod_cidrs=not settings.egress, ip_pools=ip_pools,
        )  # fmt: skip
        self.drops: StrictDrops | None = None
        if programmer is not None and programmer.node.egress_only_drops:
            self.drops = StrictDrops(programmer, self._egresses, exceptions, groups, interfaces)
        if datapath is not None:
            self._refusals = UnassignableIPReporter(kube, node, lambda: pools.refused, datapath.addresses)
            run_dir, enabled = settings.run_dir, settings.gates.enabled
            placer = Placer(pools, handover, settings.config.egress.most_ips, enabled("EgressSeparateSubnet"))
            ids = run_dir / MARKS_FILE, run_dir / "egress-numbers"
            resolver = Resolver(
                node, self._egresses, groups, interfaces, *ids, enabled("EgressTrafficShaping")
            )
            applier = Applier(resolver, datapath, self._reporter, placer.handover, run_dir / recent_ips.FILE)
            self.egress = EgressReconciler(placer, resolver, applier, exceptions, self._refusals)
        elif settings.gates.enabled("Egress") and (host_problem or not settings.egress):
            self._unsupported = UnsupportedMode(
                settings, self._egresses, pools, self._reporter, kube, host_problem, groups
            )
        self.services: ServiceController | None = None
        if settings.gates.enabled("ServiceExternalIP"):
            self._exclusion = ExclusionReporter(kube, node)
            self.services = ServiceController(node, services, watches.endpoints, pools, host, self._exclusion)
            self.answers["/serviceexternalip"] = views.service_external_ips(self.services)

    async def before_traffic(self, pod_uid: str) -> bool:
        """Wait for Egress to be realized, so that a new Pod's first packet already uses its Egress IP.

        Return whether the Pod may start.
        """
        if self.drops is not None:
            await self.drops.install()
        if self.egress is None:
            return True
        if await self.egress.caught_up(PATIENCE) and not self.egress.lacks_egress_of(pod_uid):
            return True
        if self.egress.may_be_strict(pod_uid):
            logger.warning(
                "The Pod with UID %s must wait until its Egress is realized", pod_uid or "(unknown)"
            )
            return False
        logger.warning("The pod with uid %s starts before its Egress is realized", pod_uid or "(unknown)")
        return True

    def _heard(self) -> None:
        """Announce our IPs again when a Node rejoins: it may have taken them over during a partition."""
        back, self._alive = self._gossip.alive - self._alive, self._gossip.alive
        if back and self.egress is not None and self.egress.synced.is_set():
            # Announcing an IP that returns to that Node would divert its connections, and reset them.
            self.egress.after_next_pass(self._host.insist)
        elif back:
            self._host.insist()

    def _update_gossip_key(self) -> None:
        """Pass the Secret's key to gossip. Ignore a deletion: the controller restores the same key."""
        key = self._keys.objects.get(f"{self._settings.namespace}/{KEY_SECRET}")
        if key is not None:
            self._gossip.set_key(key)

    def hold_back(self) -> None:
        """Block selected Pods' external traffic on an empty switch until their Egresses are known."""
        if self.egress is not None:
            self.egress.hold_back()
        elif self.drops is not None:
            self.drops.declare()

    async def known(self) -> None:
        """Wait until all Egress flows have been declared."""
        if (controller := self.egress or self.drops) is not None:
            await controller.synced.wait()
        if self.egress is not None:  # its first pass may have preceded the EgressGroups
            passed = asyncio.Event()
            self.egress.after_next_pass(passed.set)
            await passed.wait()

    def start(self, supervisor: Supervisor) -> None:
        """Start the tasks once OVS is connected. At shutdown, gossip runs until ``_leave`` has finished."""
        own = supervisor.child("external-ips", lambda: self._handover_time if self._is_drained() else 0.0)

        def follow(name: str, path: str, table: Handler, field_selector: str = "") -> None:
            # No watch is optional: a missing resource must not be read as an empty list.
            own.start(name, Reflector(self._kube, path, table, field_selector=field_selector).run)

        own.on_close("gossip", self._leave)
        follow(
            "gossip-key",
            SECRETS.path(namespace=self._settings.namespace),
            self._keys,
            f"metadata.name={KEY_SECRET}",
        )
        follow("externalippools", EXTERNAL_IP_POOLS.path(), self._pools)
        supervisor.start("gossip", self._gossip.run)
        supervisor.start("host-addresses", self._host.run)
        if (controller := self.egress or self._unsupported) is not None:
            follow("egresses", EGRESSES.path(), self._egresses)
            own.start("egress", controller.run)
            own.start("egress-status", self._reporter.run)
        if self.egress is not None:
            own.start("earlier-egress-marks", self._remove_earlier, OnCrash.REPORT)
            own.start("refused-egress-ips", self._refusals.run)
        if self.drops is not None:
            own.start("egress-drops", self.drops.loop.run)
        if self._handover is not None:
            own.start("egress-standby", self._handover.run)
        if self.services is not None:
            own.start("service-external-ips", self.services.run)
            self._exclusion.start(own)

    async def _remove_earlier(self) -> None:
        """After the first sync, remove the nftables table that older versions used for marks."""
        await self.known()
        table = nft.Table(EARLIER_TABLE)
        if await table.exists():
            await table.remove()

    def _is_drained(self) -> bool:
        if self._nodes.known is None:
            return False
        node = self._nodes.known.get(self._settings.node_name)
        return node is None or node.cordoned or node.leaving

    async def _must_stay(self) -> bool:
        """Return whether this Node is only cordoned, and an Egress IP has no other Node to go to."""
        pools = self._pool_rings
        node = pools.nodes.get(pools.node)
        if self.egress is None or node is None or node.leaving:
            return False
        claims = claims_of(by_address(self._egresses.objects.values()).values())
        limits, default = pools.limits(), self._settings.config.egress.most_ips
        return await asyncio.to_thread(
            needs_node,
            node.name,
            claims,
            await pools.rings(),
            lambda name: limits.get(name, default),
            pools.occupied.bars,
            pools.refused.by,
            pools.topology,
        )

    async def _leave(self) -> None:
        """Leave gossip if the Node is being drained or removed, so that other Nodes take over its IPs.
        Otherwise the agent is only restarting, and the IPs stay.
        """
        if not self._is_drained():
            return
        if await self._must_stay():
            logger.warning("Keeping the Egress IPs of this cordoned Node: other Nodes cannot take them all")
            return
        if self.egress is not None:
            await self.egress.hand_over(self._gossip.leave)
            await self._reporter.flush_events()
        else:
            await self._gossip.leave()
