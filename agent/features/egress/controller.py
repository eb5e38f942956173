"""Reconcile this Node with Egresses, pools, gossip membership and Pods, in a fixed order.

    hash rings ─▶ placement ─▶ decision ─┬▶ SNAT and mark rules    add those for new marks
                                         ├▶ unassign IPs           those that moved to another Node
                                         ├▶ flows, in one bundle   mark or tunnel each Pod's traffic
                                         ├▶ assign IPs             attracts traffic, so it follows the flows
                                         ├▶ policy routes          need the IPs' links
                                         ├▶ SNAT and mark rules    remove unused ones
                                         └▶ status

Flows change atomically, so a selected Pod never uses the Node IP while its Egress IP is assigned. While the
Kubernetes API is unavailable, all state is kept, including that of a previous agent.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.core.providers import LocalEgressIPs, UsedEgress
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.egress.connections import EgressConnections
from agent.features.egress.decision import Decision, decide
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.inputs import Egress, by_address, claims_of
from agent.features.egress.marks import AddressNumbers, Marks
from agent.features.egress.model import Subnet, subnet_for
from agent.features.egress.parts import Datapath, Groups, Handover
from agent.features.egress.placement import Placement, choose_standbys, place
from agent.features.egress.pools import ALL_NODES, JOINING, Pools
from agent.features.egress.reports import moves, reports
from agent.features.egress.ring import Ring
from agent.features.egress.status import Reporter
from agent.features.egress.unassignable_ips import UnassignableIPReporter
from agent.features.egress.usage import Usage
from agent.host.gateway import LinkNotFound
from agent.host.nft import NftError
from agent.net.model import IPAddress, IPNetwork
from client.informer import Informer
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

RESYNC = 60.0  # seconds between unconditional checks of the host
_EXPECTED = (DatabaseError, LinkNotFound, NftError, OSError, ProgrammerError)


class EgressController:
    """The Egress reconciler. Start it with ``run``."""

    def __init__(
        self,
        node: str,
        egresses: Informer[Egress],
        pools: Pools,
        exceptions: ExceptCIDRs,
        groups: Groups,
        interfaces: InterfaceStore,
        datapath: Datapath,
        reporter: Reporter,
        *,
        marks: Path | None = None,
        numbers: Path | None = None,
        recent_ips: Path | None = None,
        default_limit: int = 255,
        separate_subnets: bool = True,
        traffic_shaping: bool = False,
        joining: float = JOINING,
        refusals: UnassignableIPReporter | None = None,
        handover: Handover | None = None,
    ) -> None:
        """Create the reconciler. ``marks``, ``numbers`` and ``recent_ips`` are files about Egress IPs.

        ``joining`` is the timeout for joining the gossip cluster.
        """
        self.node = node
        self.synced = asyncio.Event()  # set after the first successful pass
        self.local_ips = LocalEgressIPs()
        self.host_ips: frozenset[IPAddress] = frozenset()  # the host's other addresses at the last pass
        self._egresses = egresses
        self._pools = pools
        self._exceptions = exceptions
        self._excepted: frozenset[IPNetwork] | None = None  # as installed in flows
        self._groups = groups
        self._interfaces = interfaces
        self._datapath = datapath
        self._reporter = reporter
        self._marks = Marks(marks)
        self._numbers = AddressNumbers(numbers)
        self._default_limit = default_limit
        self._separate_subnets = separate_subnets
        self._traffic_shaping = traffic_shaping
        self._joining = joining
        self._refusals = refusals
        self._handover = handover or Handover()
        if handover is not None:
            handover.on_change, handover.on_loss = self.wake, reporter.connections_lost
            handover.sees_majority = pools.sees_majority
        self._placed: tuple[Any, Mapping[str, Placement]] | None = None  # cached inputs and result
        self._done = Decision()
        self._usages = [Usage(node)]  # newest first: during a pass, OVS can have the flows of two decisions
        self._connections = EgressConnections(
            datapath.conntrack, interfaces, lambda: self._usages, recent_ips
        )
        self._numbered: dict[int, UsedEgress] = {}  # includes released numbers, which connections still have
        # IPs that may be assigned. Differs from ``_done`` after an interrupted pass.
        self._linked: dict[IPAddress, Subnet | None] = {}
        self._lent: Collection[IPAddress] = frozenset()
        # For each local Egress, the conflicting status (Node and IP) that last caused an announcement.
        self._rivals: dict[str, str] = {}
        self._loop = ReconcileLoop("egress", self._sync, expected=_EXPECTED, resync=RESYNC)
        self._resync_at = 0.0  # when the host is checked again; 0 before the first pass
        self._expected = True  # false once a wait has timed out
        self._asked = 0  # number of changes seen
        self._after_pass: dict[Callable[[], None], int] = {}  # with the number of changes to reconcile first
        self._answered = -1  # number of changes reconciled
        self._progress = asyncio.Event()  # replaced after each pass
        self._whole = True  # the next pass also resyncs the host
        for source in (egresses, pools, exceptions, datapath.addresses):
            source.on_change(self.wake)
        groups.on_egress_groups(self.wake)
        interfaces.subscribe(lambda change: self.wake())

    def wake(self) -> None:
        self._asked += 1
        self._loop.trigger_now()

    def after_next_pass(self, callback: Callable[[], None]) -> None:
        """Call ``callback`` once all changes seen so far are reconciled."""
        self.wake()
        self._after_pass[callback] = self._asked

    def resync_host(self) -> None:
        """Schedule a resync of Egress state on the host, which another process may have changed."""
        self._whole = True
        self._loop.trigger_now()

    async def run(self) -> None:
        """Wait for the pools and gossip, then reconcile until cancelled."""
        await self._pools.ready(self._joining)
        await self._loop.run()

    async def _sync(self) -> None:
        # Change nothing before the desired state is known. A host always has at least one address.
        known = self._egresses.synced and self._exceptions.known and self._datapath.addresses.local
        if not known and not self._resync_at:
            return
        asked = self._asked
        if self._resync_at <= time.monotonic():
            self._whole, self._resync_at = True, time.monotonic() + RESYNC
        try:
            await self.reconcile()
        except Exception:
            self._whole = True
            raise
        self._answered = asked
        for callback in [callback for callback, needed in self._after_pass.items() if needed <= asked]:
            del self._after_pass[callback]
            callback()
        self._progress.set()
        self._progress = asyncio.Event()

    def hold_back(self) -> None:
        """Drop the external traffic of Pods that an Egress selects, until the first reconciliation.

        Called when OVS has no flows, so that this traffic cannot leave with the Node IP.
        """
        if self.synced.is_set():
            return
        self.wake()  # a pass that is under way may have declared its flows already
        pods = sorted({pod for group in self._groups.egress_groups.values() for pod in group})
        self._datapath.flows.hold_back(
            interface for pod in pods for interface in self._interfaces.for_pod(*pod) if interface.ofport > 0
        )

    def may_be_strict(self, pod_uid: str) -> bool:
        """Return whether an Egress that has strictEnforcement, or is not known yet, selects the Pod."""
        pods = {each.key for each in self._interfaces if pod_uid in ("", each.pod_uid)}
        known = self._egresses.objects
        return any(
            (name not in known or known[name].strict) and not pods.isdisjoint(group)
            for name, group in self._groups.egress_groups.items()
        )

    def used_by(
        self, source: IPAddress, mark: int, destination: IPAddress | None = None
    ) -> UsedEgress | None:
        """Return the Egress that a packet from ``source`` uses. ``mark`` is 0 if the Egress IP is remote."""
        pod = self._interfaces.by_ip(source)
        for usage in self._usages:
            if used := usage.of_pod((pod.key, source.version), destination) if pod else usage.of_mark(mark):
                return used
        return None

    def by_number(self, number: int) -> UsedEgress | None:
        return self._numbered.get(number)

    async def caught_up(self, timeout: float) -> bool:
        """Wait until all changes seen so far are reconciled; return False on timeout. After a timeout, later
        calls do not wait until the first pass has completed.
        """
        asked, deadline = self._asked, time.monotonic() + timeout
        while self._answered < asked and (self._expected or self.synced.is_set()):
            progress = self._progress
            try:
                await wait_for(progress.wait(), deadline - time.monotonic())
            except TimeoutError:
                self._expected = False
                return False
        return True

    async def reconcile(self) -> None:
        """Run one pass: place the Egress IPs and apply the result. Datapath errors propagate."""
        rings = await self._pools.rings()
        # Take a snapshot: an Egress's IP may change while the placement is computed.
        egresses = list(self._addresses().values())
        places = self._handover.plan(egresses, await self._places(egresses, rings), rings)
        decision = self._decide(egresses, places, rings[ALL_NODES])
        # Other Nodes take these IPs over if this agent dies, so they must expire from the kernel.
        lent = {
            egress.ip
            for egress in decision.here.values()
            if egress.ip in decision.links
            and egress.pool in rings
            and rings[egress.pool].members - {self.node}
        }
        await self._apply(decision, places, rings[ALL_NODES], lent)
        self.synced.set()
        if self._refusals is not None:
            subnets = self._subnets()
            pooled = (egress for egress in self._addresses().values() if egress.pool)
            await self._refusals.review(
                {ip: subnet_for(ip, subnets.get(egress.pool)) for egress in pooled if (ip := egress.ip)},
                decision.links,
            )

    def _addresses(self) -> dict[str, Egress]:
        return by_address(self._egresses.objects.values())

    def _subnets(self) -> dict[str, Subnet | None]:
        """Return each pool's subnet by pool name."""
        pools = self._pools.table.objects.items() if self._separate_subnets else ()
        return {name: pool.subnet for name, pool in pools}

    async def _places(self, egresses: Iterable[Egress], rings: Mapping[str, Ring]) -> Mapping[str, Placement]:
        """Choose the Node for each Egress IP, and return the results by ``Egress.key``."""
        if not rings[ALL_NODES].members:
            return self._last_places()
        claims, topology = claims_of(egresses), self._pools.topology
        limits, occupied, refused = self._pools.limits(), self._pools.occupied, self._pools.refused
        given = (claims, rings, limits, occupied, refused, topology)
        if self._placed is None or self._placed[0] != given:

            def limit(node: str) -> int:
                return limits.get(node, self._default_limit)

            def compute() -> tuple[dict[str, Placement], dict[str, str]]:
                places = place(claims, rings, limit, occupied.bars, refused.by, topology)
                return places, choose_standbys(claims, places, rings, limit, refused.by, topology)

            placed, self._handover.standbys = await asyncio.to_thread(compute)
            self._placed = given, placed
        return self._placed[1]

    def _last_places(self) -> Mapping[str, Placement]:
        """Return the Node last chosen for each Egress, or after a restart the Node in its status.

        Used while gossip reports no live Nodes.
        """
        if self._placed is not None:
            return self._placed[1]
        return {
            key: Placement(node)
            for key, egress in self._addresses().items()
            if (node := egress.status.assignment(egress.text).egress_node)
        }

    def _decide(
        self, egresses: Iterable[Egress], places: Mapping[str, Placement], all_nodes: Ring
    ) -> Decision:
        # An IP without a Node here may have one beyond a partition. Treat it as remote, or Pods would use
        # the Node's IP until gossip has recovered.
        egresses = list(egresses)
        unplaced = {
            each.key: each.pool for each in egresses if each.key in places and not places[each.key].node
        }
        if cut_off := set(filter(self._pools.is_cut_off_from, set(unplaced.values()))):
            places = {name: found for name, found in places.items() if unplaced.get(name) not in cut_off}
        self._numbers.retain({each.key for each in egresses if self._groups.egress_groups.get(each.name)})
        if not self._traffic_shaping:
            egresses = (msgspec.structs.replace(egress, bandwidth=None) for egress in egresses)
        return decide(
            egresses,
            self.node,
            places,
            self._subnets(),
            self._datapath.addresses.local - self._done.links.keys(),
            lambda ip: self._marks.get(str(ip)),
            self._groups.egress_groups,
            self._interfaces.for_pod,
            alive=all_nodes.members or self._pools.nodes,
            zones=self._pools.topology.zones,
            number_of=self._numbers.get_or_zero,
        )

    async def _apply(
        self,
        decision: Decision,
        places: Mapping[str, Placement],
        all_nodes: Ring,
        lent: Collection[IPAddress] = frozenset(),
    ) -> None:
        datapath, done, ips = self._datapath, self._done, decision.ips
        leaving = self._marks.others(ips)
        host_ips = datapath.addresses.local - {local.ip for local in ips} - done.links.keys()
        whole, self._whole = self._whole, False
        moved = whole or (decision.ips, decision.links) != (done.ips, done.links)
        announce, rivals = self._to_announce(decision)
        self._marks.save()
        self._numbers.save()
        if moved:
            await datapath.source_nat.apply([*ips, *leaving])
            await datapath.crossing.apply([local.mark for local in (*ips, *leaving)])
            await self._handover.restore(decision.links)
        if self._excepted != (excepted := await self._exceptions.networks()):
            datapath.flows.install_static(excepted)
            self._excepted = excepted
        staying = {ip: subnet for ip, subnet in self._linked.items() if ip in decision.links}
        if len(staying) < len(self._linked):  # unassign IPs before anything resolves their new Node
            await datapath.addresses.apply(staying, lent=lent)
            self._linked = staying
        if datapath.carry is not None:
            await datapath.carry(self._owners(decision.tunnelled, places))
        datapath.flows.apply(ips, decision.pods)
        usage = Usage(self.node, decision, self._addresses(), places, excepted)
        self._usages[:-1] = [usage]
        self._numbered |= {
            number: used for key, number in self._numbers.items() if (used := usage.describe(key))
        }
        if datapath.tunnel_ends is not None and decision.tunnelled - done.tunnelled:
            await datapath.tunnel_ends.found()
        await datapath.programmer.commit()
        added: frozenset[IPAddress] = frozenset()
        if moved or announce or lent != self._lent:
            self._linked = decision.links
            added = await datapath.addresses.apply(decision.links, announce, lent)
            self._lent = lent
        self._rivals = rivals
        if moved:
            await datapath.routes.apply(ips)
        if leaving:
            await datapath.source_nat.apply(ips)
            await datapath.crossing.apply([local.mark for local in ips])
            self._marks.retain({str(local.ip) for local in ips})
            self._marks.save()
        if leaving and decision.problems:
            self.wake()  # a failed Egress may be able to use a freed mark
        self._done, self.host_ips = decision, host_ips
        del self._usages[1:]
        own = datapath.addresses.local - decision.links.keys() - done.links.keys()
        self._connections.applied(usage, [local.ip for local in leaving], own)
        handover = self._handover
        handover.applied(decision.links)
        local = {name: ip for name, egress in decision.here.items() if (ip := egress.ip)}
        self.local_ips.replace(
            {ip: decision.here[key].name for key, ip in local.items() if ip not in handover.withdrawn}
        )
        for egress, assigned in moves(self._egresses.objects, done, decision, added):
            self._reporter.event(egress, assigned=assigned)
        host = datapath.addresses
        statuses = reports(
            self.node, self._addresses(), decision, places, all_nodes, host.local, host.refused
        )
        self._reporter.report(
            {name: status for name, status in statuses.items() if local.get(name) not in handover.departing}
        )

    def _owners(
        self, tunnelled: Collection[IPAddress], places: Mapping[str, Placement]
    ) -> dict[IPAddress, str]:
        """Return the Node of each remote Egress IP, from the placement or else the status."""
        found = {}
        for name, egress in self._addresses().items():
            if (ip := egress.ip) is not None and ip in tunnelled:
                found[ip] = (places[name].node if name in places else "") or egress.holder
        return found

    def _to_announce(self, decision: Decision) -> tuple[set[IPAddress], dict[str, str]]:
        """Return the IPs to announce immediately, and the conflicts to record afterwards.

        These are new IPs and those whose status names another Node. New IPs in a separate subnet are left to
        the delayed announcement of ``HostAddresses``, because their routes are installed later.
        """
        announce = {
            ip for ip, subnet in decision.links.items() if subnet is None and ip not in self._done.links
        }
        rivals = {}
        for name, egress in decision.here.items():
            rival, ip = egress.holder, egress.ip
            if rival in ("", self.node) or ip not in decision.links:
                continue
            rivals[name] = f"{rival} {ip}"
            if self._rivals.get(name) != rivals[name]:
                announce.add(ip)
        return announce, rivals

    async def hand_over(self, leave: Callable[[], Awaitable[None]]) -> None:
        """Leave gossip by calling ``leave``, then hand over the IPs that other Nodes can take, so that no
        IP is assigned twice. The other IPs stay.
        """
        mine = self._placed[1] if self._placed is not None and self.synced.is_set() else {}
        rings = await self._pools.rings()
        others = {name: ring.changed(ring.members - {self.node}) for name, ring in rings.items()}
        egresses = list(self._addresses().values())
        theirs = await self._places(egresses, others)
        places = {
            name: theirs[name] if theirs[name].node else place
            for name, place in mine.items()
            if name in theirs
        }
        # Without an offer, the next owners would treat the departure as a failure and take the IPs at once.
        self._handover.plan(egresses, places, others)
        await self._handover.wait_offered()
        await leave()
        pending = bool(self._done.links) or any(place.node == self.node for place in mine.values())
        while pending:
            current = self._handover.plan(egresses, places, others)
            lent = frozenset(self._handover.departing)
            await self._apply(
                self._decide(egresses, current, rings[ALL_NODES]), current, others[ALL_NODES], lent
            )
            pending = await self._handover.next_step()
