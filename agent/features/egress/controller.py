"""Reconcile this Node with Egresses, pools, gossip membership and Pods.

    changed Egresses ─▶ Placer: each IP's Node ─▶ Resolver: local IPs, Pods' routes ─▶ Applier

While the Kubernetes API is unavailable, all state is kept, including that of a previous agent.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from ipaddress import ip_address

from agent.core.providers import UsedEgress
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.egress.applier import Applier
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.model import subnet_for
from agent.features.egress.placer import Cluster, Placer, Places
from agent.features.egress.pools import ALL_NODES, JOINING
from agent.features.egress.resolver import Resolver
from agent.features.egress.ring import Ring
from agent.features.egress.unassignable_ips import UnassignableIPReporter
from agent.features.egress.usage import Usage
from agent.host.gateway import LinkNotFound
from agent.host.nft import NftError
from agent.net.model import IPAddress
from runtime import log
from runtime.pace import run_steps
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

RESYNC = 60.0  # seconds between unconditional checks of the host
_EXPECTED = (DatabaseError, LinkNotFound, NftError, OSError, ProgrammerError)


class EgressReconciler:
    """Runs a pass through the three stages after each batch of changes. Start it with ``run``."""

    joining = JOINING  # the timeout for joining the gossip cluster

    def __init__(
        self,
        placer: Placer,
        resolver: Resolver,
        applier: Applier,
        exceptions: ExceptCIDRs,
        refusals: UnassignableIPReporter | None = None,
    ) -> None:
        self.node, self.local_ips = resolver.node, applier.local_ips
        self.synced = asyncio.Event()  # set after the first successful pass
        self._placer, self._resolver, self._applier = placer, resolver, applier
        self._exceptions, self._refusals = exceptions, refusals
        self._host, self._handover = applier.datapath.addresses, placer.handover
        self._planned: object = None  # the inputs of ``_places``
        self._places: Places = {}
        self._loop = ReconcileLoop("egress", self._sync, expected=_EXPECTED, resync=RESYNC)
        self._resync_at = 0.0  # when the host is checked again; 0 before the first pass
        self._expected = True  # false once a wait has timed out
        self._asked = 0  # number of changes seen
        self._after_pass: dict[Callable[[], None], int] = {}  # with the number of changes to reconcile first
        self._answered = -1  # number of changes reconciled
        self._handover.on_change = self._replan
        self._handover.on_loss = lambda egress, message: applier.reporter.connections_lost(egress, message)
        self._handover.on_delay = lambda egress, message: applier.reporter.move_delayed(egress, message)
        self._handover.tunnels_follow_placement = applier.datapath.carry is not None
        for source in (placer.pools, self._host):
            source.on_change(self._replan)
        resolver.on_change(self.wake)
        exceptions.on_change(self.wake)

    @property
    def host_ips(self) -> frozenset[IPAddress]:
        return self._applier.host_ips

    def _replan(self) -> None:
        self._planned = None
        self.wake()

    def wake(self) -> None:
        self._asked += 1
        self._loop.trigger_now()

    def after_next_pass(self, callback: Callable[[], None]) -> None:
        """Call ``callback`` once all changes seen so far are reconciled."""
        self.wake()
        self._after_pass[callback] = self._asked

    def resync_host(self) -> None:
        """Schedule a resync of Egress state on the host, which another process may have changed."""
        self._applier.resync = True
        self._loop.trigger_now()

    async def run(self) -> None:
        """Wait for the pools and gossip, then reconcile until cancelled."""
        await self._placer.pools.ready(self.joining)
        await self._loop.run()

    async def _sync(self) -> None:
        # Change nothing before the desired state is known. A host always has at least one address.
        known = self._resolver.egresses.synced and self._exceptions.known and self._host.local
        if not known and not self._resync_at:
            return
        asked = self._asked
        if self._resync_at <= time.monotonic():
            self._applier.resync, self._resync_at = True, time.monotonic() + RESYNC
        try:
            await self.reconcile()
        except Exception:
            self._applier.resync = True
            raise
        self._answered = asked
        for callback in [callback for callback, needed in self._after_pass.items() if needed <= asked]:
            del self._after_pass[callback]
            callback()

    def hold_back(self) -> None:
        """Drop the external traffic of Pods that an Egress selects, until the first reconciliation.

        Called when OVS has no flows, so that this traffic cannot leave with the Node IP.
        """
        if self.synced.is_set():
            return
        self.wake()  # a pass that is under way may have declared its flows already
        pods = {pod for group in self._resolver.groups.egress_groups.values() for pod in group}
        attached = (each for each in self._resolver.interfaces if each.ofport > 0)
        self._applier.datapath.flows.hold_back(each for each in attached if each.key in pods)

    def may_be_strict(self, pod_uid: str) -> bool:
        """Return whether an Egress that has strictEnforcement, or is not known yet, selects the Pod."""
        known = self._resolver.egresses.objects
        return any(name not in known or known[name].strict for name in self._selecting(pod_uid))

    def lacks_egress_of(self, pod_uid: str) -> bool:
        """Return whether the Pod is in a group whose Egress has not arrived yet, or is unreadable."""
        return any(map(self._resolver.is_awaited, self._selecting(pod_uid)))

    def _selecting(self, pod_uid: str) -> list[str]:
        pods = {each.key for each in self._resolver.interfaces if pod_uid in ("", each.pod_uid)}
        groups = self._resolver.groups.egress_groups
        return [name for name, group in groups.items() if not pods.isdisjoint(group)]

    def used_by(
        self, source: IPAddress, mark: int, destination: IPAddress | None = None
    ) -> UsedEgress | None:
        """Return the Egress that a packet from ``source`` uses. ``mark`` is 0 if the Egress IP is remote."""
        pod = self._resolver.interfaces.by_ip(source)
        for usage in self._applier.usages:
            if used := usage.of_pod((pod.key, source.version), destination) if pod else usage.of_mark(mark):
                return used
        return None

    def remote_ips(self) -> dict[IPAddress, str]:
        """Return the Egress IPs to which Pods' traffic is tunneled, each with the Node in its status."""
        return {
            ip: egress.holder
            for ip in self._applier.done.decision.tunnelled
            for egress in self._resolver.by_ip.get(ip.packed, {}).values()
            if egress.holder not in ("", self.node)
            and egress.text not in (egress.status.cloud_refused_ips or ())
        }

    def by_number(self, number: int) -> UsedEgress | None:
        return self._applier.numbered.get(number)

    async def caught_up(self, timeout: float) -> bool:
        """Wait until all changes seen so far are reconciled; return False on timeout. After a timeout, later
        calls return False at once, until the first pass has completed.
        """
        if self._answered >= self._asked:
            return True
        if not self._expected and not self.synced.is_set():
            return False
        passed = asyncio.Event()
        self._after_pass[passed.set] = self._asked
        try:
            await wait_for(passed.wait(), timeout)
        except TimeoutError:
            self._after_pass.pop(passed.set, None)
            self._expected = False
            return False
        return True

    async def reconcile(self) -> None:
        """Run one pass: place the Egress IPs and apply the result. Datapath errors propagate."""
        placer, resolver, applier = self._placer, self._resolver, self._applier
        rings = await placer.pools.rings()
        await run_steps(resolver.read_changes())
        addresses = resolver.addresses
        places = await placer.place(addresses, resolver.generation, rings)
        given = resolver.generation, places, rings, self._handover.standbys, self._host.local
        if applier.resync or given != self._planned or self._has_new_holder():
            self._planned, self._places = given, placer.plan(addresses, places, rings)
            await asyncio.sleep(0)  # that step has visited every address
        cluster, marks = placer.cluster(rings[ALL_NODES]), resolver.marks
        usage = await self._resolve(self._places, cluster)
        used = len(marks)
        await applier.apply(usage, rings[ALL_NODES], lambda: self._lent(usage, rings))
        if len(marks) < used and usage.decision.problems:
            self.wake()  # a failed Egress may be able to use a freed mark
        self.synced.set()
        if self._refusals is not None:
            refused = map(ip_address, placer.pools.refused.of(self.node))
            users = ((ip, each.pool) for ip in refused for each in resolver.by_ip.get(ip.packed, {}).values())
            pooled = {ip: subnet_for(ip, cluster.subnets.get(pool)) for ip, pool in users if pool}
            await self._refusals.review(pooled, usage.decision.links)

    def _has_new_holder(self) -> bool:
        """Return whether a local IP's status names another Node than before. Handovers depend on that."""
        here, now = self._applier.done.decision.here, self._resolver.addresses
        return any(
            key in now and now[key].holder != here[key].holder for key in self._resolver.changed & here.keys()
        )

    async def _resolve(self, places: Places, cluster: Cluster) -> Usage:
        resolver, excepted = self._resolver, await self._exceptions.networks()
        own = self._host.local.difference(self._applier.done.decision.links)
        await run_steps(resolver.resolve(places, own, cluster))
        return Usage(self.node, resolver.decision(), dict(resolver.addresses), places, excepted)

    def _lent(self, usage: Usage, rings: Mapping[str, Ring]) -> Collection[IPAddress]:
        """Return the IPs that other Nodes take over if this agent dies. They must expire from the kernel."""
        shared = {pool for pool, ring in rings.items() if not ring.members <= {self.node}}
        here = usage.decision.here.values()
        return usage.decision.links.keys() & {egress.ip for egress in here if egress.pool in shared}

    async def hand_over(self, leave: Callable[[], Awaitable[None]]) -> None:
        """Leave gossip by calling ``leave``, then hand over the IPs that other Nodes can take, so that no
        IP is assigned twice. The other IPs stay. A cordoned Node keeps all if a next owner's agent hangs.
        """
        placer, resolver, addresses = self._placer, self._resolver, self._resolver.addresses
        mine = placer.places if self.synced.is_set() else {}
        rings = await placer.pools.rings()
        others = {name: ring.changed(ring.members - {self.node}) for name, ring in rings.items()}
        await run_steps(resolver.read_changes())
        theirs = await placer.place(addresses, resolver.generation, others)
        places = {key: theirs[key] if theirs[key].node else own for key, own in mine.items() if key in theirs}
        node = placer.pools.nodes.get(self.node)
        heirs = {places[key].node for key in self._applier.done.decision.here if key in places} - {self.node}
        if node is not None and not node.leaving and not await self._handover.all_respond(heirs - {""}):
            logger.warning("Keeping the Egress IPs of this cordoned Node: a next owner does not respond")
            return
        self._handover.stopping = True
        # Without an offer, the next owners would treat the departure as a failure and take the IPs at once.
        placer.plan(addresses, places, others)
        await self._handover.wait_offered()
        await leave()
        pending = self._applier.done.decision.links or any(each.node == self.node for each in mine.values())
        while pending:
            usage = await self._resolve(
                placer.plan(addresses, places, others), placer.cluster(rings[ALL_NODES])
            )
            await self._applier.apply(usage, others[ALL_NODES], lambda: frozenset(self._handover.departing))
            pending = await self._handover.next_step()
