"""Brings this node to what follows from Egresses, pools, gossip and pods: one reconciler, one order of steps.

    rings ─▶ places ─▶ decision ─┬▶ source NAT, crossing      what a mark means
                                 ├▶ addresses off links       those that are somewhere else now
                                 ├▶ flows, in one bundle      who gets which mark, or goes to another node
                                 ├▶ addresses on links        from here on packets come: the flows are there
                                 ├▶ policy routes             the addresses' links exist by now
                                 ├▶ source NAT, crossing      nobody uses any more what has gone
                                 └▶ status                    what has been done

A selected pod's packets never leave with the node's address while somebody has that of its Egress: its
flows change from one way to the other at once. Without the Kubernetes API all stays as it is, also what
earlier agents have left.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from agent.egress.decision import Decision, decide
from agent.egress.exceptions import Exceptions
from agent.egress.inputs import Egress
from agent.egress.marks import Marks
from agent.egress.model import Subnet, UsedEgress, subnet_for
from agent.egress.parts import Datapath, Groups
from agent.egress.placement import Claim, Place, place
from agent.egress.pools import EVERYBODY, JOINING, Pools
from agent.egress.refusals import Refusals
from agent.egress.reports import moves, reports
from agent.egress.ring import Ring
from agent.egress.status import Reporter
from agent.interfaces import InterfaceStore
from agent.model import IPAddress, IPNetwork
from client.table import Table
from runtime import log
from runtime.backoff import Backoff
from runtime.timeouts import wait_for

logger = log.get(__name__)

RESYNC = 60.0  # seconds between looks at the host, whatever has been heard of it


class EgressController:
    """``run`` it."""

    def __init__(
        self,
        node: str,
        egresses: Table[Egress],
        pools: Pools,
        exceptions: Exceptions,
        groups: Groups,
        interfaces: InterfaceStore,
        datapath: Datapath,
        reporter: Reporter,
        *,
        marks: Path | None = None,
        default_limit: int = 255,
        separate_subnets: bool = True,
        traffic_shaping: bool = False,
        joining: float = JOINING,
        refusals: Refusals | None = None,
    ) -> None:
        """``marks``: the file that remembers them. ``joining``: the patience for gossip in the beginning."""
        self.node = node
        self.synced = asyncio.Event()  # this node is as the first known state of the cluster wants it
        self._egresses = egresses
        self._pools = pools
        self._exceptions = exceptions
        self._excepted: frozenset[IPNetwork] | None = None  # what the flows know of them
        self._groups = groups
        self._interfaces = interfaces
        self._datapath = datapath
        self._reporter = reporter
        self._marks = Marks(marks)
        self._default_limit = default_limit
        self._separate_subnets = separate_subnets
        self._traffic_shaping = traffic_shaping
        self._joining = joining
        self._refusals = refusals
        self._placed: tuple[Any, Mapping[str, Place]] | None = None  # and what it was made from
        self._done = Decision()
        # What may be on the links: after a pass that has not ended, that is not what was done.
        self._linked: dict[IPAddress, Subnet | None] = {}
        self._lent: Collection[IPAddress] = frozenset()
        # Where an Egress of this node was said to be when its address was announced for that reason.
        self._rivals: dict[str, str] = {}
        self._wake = asyncio.Event()
        self._expected = True  # the first pass, and soon
        self._asked = 0  # how often something has changed
        self._answered = -1  # the changes that this node has been brought to
        self._progress = asyncio.Event()  # a new one after each pass
        self._whole = True  # the next pass looks at the host too, whatever has changed
        for source in (egresses, pools, exceptions, datapath.addresses):
            source.on_change(self.wake)
        groups.on_egress_groups(self.wake)
        interfaces.subscribe(lambda change: self.wake())

    def wake(self) -> None:
        self._asked += 1
        self._wake.set()

    def look_at_host(self) -> None:
        """Somebody else may have changed what Egress has there."""
        self._whole = True
        self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it."""
        await self._pools.ready(self._joining)
        # Nothing is touched before it is known what should be. A host has addresses, if only its own.
        while not (self._egresses.synced and self._exceptions.known and self._datapath.addresses.local):
            self._wake.clear()
            await self._wake.wait()
        backoff = Backoff(initial=0.2, maximum=30.0)
        looked = time.monotonic()
        while True:
            self._wake.clear()
            asked = self._asked
            if looked + RESYNC <= time.monotonic():
                self._whole, looked = True, time.monotonic()
            try:
                await self.reconcile()
            except Exception as error:  # OVS or the host refuse for the moment: try again
                delay = backoff.next()
                self._whole = True
                logger.warning("Egress could not be brought about, next try in %.1f s: %s", delay, error)
            else:
                backoff.reset()
                delay = RESYNC
                self._answered = asked
                self._progress.set()
                self._progress = asyncio.Event()
            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self._wake.wait()

    def hold_back(self) -> None:
        """The switch knows nothing: until the first pass has been made, pods that are known to be selected do
        not leave with the node's address."""
        pods = sorted({pod for group in self._groups.egress_groups.values() for pod in group})
        self._datapath.flows.hold_back(
            interface for pod in pods for interface in self._interfaces.for_pod(*pod) if interface.ofport > 0
        )

    def used_by(self, source: IPAddress, mark: int) -> UsedEgress | None:
        """By a packet with this address. ``mark``: the one that it has got here; 0: it leaves elsewhere."""
        done, pod = self._done, self._interfaces.by_ip(source)
        if pod is not None:
            name = done.chosen.get((pod.key, source.version), "")
        else:
            ips = {local.ip for local in done.ips if local.mark == mark}
            name = next((name for name, egress in done.here.items() if egress.ip in ips), "")
        egress = self._egresses.objects.get(name)
        if egress is None:
            return None
        return UsedEgress(name, egress.text, self.node if mark else egress.status.egress_node)

    async def caught_up(self, timeout: float) -> bool:
        """Wait until this node is as all that is known by now wants it; whether it is in time. Where not even
        the first pass was, nobody waits for that any more."""
        asked, deadline = self._asked, time.monotonic() + timeout
        while self._answered < asked and (self._expected or self.synced.is_set()):
            progress = self._progress
            try:
                await wait_for(progress.wait(), deadline - time.monotonic())
            except TimeoutError:
                self._expected = False
                return False
        return True

    # One pass.

    async def reconcile(self) -> None:
        """Raises what the parts raise."""
        rings = await self._pools.rings()
        # A place is for the address that an Egress has now, and it may get another meanwhile.
        egresses = list(self._egresses.objects.values())
        places = await self._places(egresses, rings)
        decision = self._decide(egresses, places)
        # Should this agent fall silent, others take these, and the kernel must not go on answering for them.
        lent = {
            egress.ip
            for egress in decision.here.values()
            if egress.ip in decision.links
            and egress.pool in rings
            and rings[egress.pool].members - {self.node}
        }
        await self._apply(decision, places, rings[EVERYBODY], lent)
        self.synced.set()
        if self._refusals is not None:
            subnets = self._subnets()
            pooled = (egress for egress in self._egresses.objects.values() if egress.pool)
            await self._refusals.review(
                {ip: subnet_for(ip, subnets.get(egress.pool)) for egress in pooled if (ip := egress.ip)},
                decision.links,
            )

    def _subnets(self) -> dict[str, Subnet | None]:
        """By the pool's name."""
        pools = self._pools.table.objects.items() if self._separate_subnets else ()
        return {name: pool.subnet for name, pool in pools}

    async def _places(self, egresses: Iterable[Egress], rings: Mapping[str, Ring]) -> Mapping[str, Place]:
        """By the Egress's name."""
        if not rings[EVERYBODY].members:
            return self._last_places()
        claims = [
            Claim(egress.name, egress.text, egress.pool, egress.created)
            for egress in egresses
            if egress.text and egress.pool
        ]
        limits, occupied, refused = self._pools.limits(), self._pools.occupied, self._pools.refused
        given = (claims, rings, limits, occupied, refused)
        if self._placed is None or self._placed[0] != given:
            placed = await asyncio.to_thread(
                place,
                claims,
                rings,
                lambda node: limits.get(node, self._default_limit),
                occupied.bars,
                refused.by,
            )
            self._placed = given, placed
        return self._placed[1]

    def _last_places(self) -> Mapping[str, Place]:
        """Nobody is alive, not even this node: gossip says nothing. Then everything is as it was, and for an
        agent that has just started as the objects say it."""
        if self._placed is not None:
            return self._placed[1]
        return {
            name: Place(egress.status.egress_node)
            for name, egress in self._egresses.objects.items()
            if egress.status.egress_node and egress.status.egress_ip == egress.text
        }

    def _decide(self, egresses: Iterable[Egress], places: Mapping[str, Place]) -> Decision:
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
            self._done.chosen,
        )

    async def _apply(
        self,
        decision: Decision,
        places: Mapping[str, Place],
        everybody: Ring,
        lent: Collection[IPAddress] = frozenset(),
    ) -> None:
        datapath, done, ips = self._datapath, self._done, decision.ips
        leaving = self._marks.others(ips)
        whole, self._whole = self._whole, False
        moved = whole or (decision.ips, decision.links) != (done.ips, done.links)
        announce, rivals = self._to_announce(decision)
        self._marks.save()
        if moved:
            await datapath.source_nat.apply([*ips, *leaving])
            await datapath.crossing.apply([local.mark for local in (*ips, *leaving)])
        if self._excepted != (excepted := await self._exceptions.networks()):
            datapath.flows.install_static(excepted)
            self._excepted = excepted
        staying = {ip: subnet for ip, subnet in self._linked.items() if ip in decision.links}
        if len(staying) < len(self._linked):  # before anybody asks where the others are, they are not here
            await datapath.addresses.apply(staying, lent=lent)
            self._linked = staying
        if datapath.carry is not None:
            await datapath.carry(self._owners(decision.tunnelled, places))
        datapath.flows.apply(ips, decision.pods)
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
            self.wake()  # one of them may have needed a mark
        self._done = decision
        objects = self._egresses.objects
        for egress, assigned in moves(objects, done, decision, added):
            self._reporter.event(egress, assigned=assigned)
        host = datapath.addresses
        self._reporter.report(
            reports(self.node, objects, decision, places, everybody, host.local, host.refused)
        )

    def _owners(self, tunnelled: Collection[IPAddress], places: Mapping[str, Place]) -> dict[IPAddress, str]:
        """The nodes that have these addresses, as far as somebody says."""
        found = {}
        for name, egress in self._egresses.objects.items():
            if (ip := egress.ip) is not None and ip in tunnelled:
                found[ip] = (places[name].node if name in places else "") or egress.status.egress_node
        return found

    def _to_announce(self, decision: Decision) -> tuple[set[IPAddress], dict[str, str]]:
        """At once: those that come, and those that another node has said to have. Addresses of another
        subnet wait the moment that ``HostAddresses`` gives them: their routes come after their links.
        Also the rivals, to be remembered once that has been done."""
        announce = {
            ip for ip, subnet in decision.links.items() if subnet is None and ip not in self._done.links
        }
        rivals = {}
        for name, egress in decision.here.items():
            rival, ip = egress.status.egress_node, egress.ip
            if rival in ("", self.node) or ip not in decision.links:
                continue
            rivals[name] = f"{rival} {ip}"
            if self._rivals.get(name) != rivals[name]:
                announce.add(ip)
        return announce, rivals

    async def hand_over(self, leave: Callable[[], Awaitable[None]]) -> None:
        """The end of this agent: ``leave`` tells the others, who take this node's addresses then. Those that
        they can take are no longer here, so that two nodes never answer for one; the rest stays as it is."""
        mine = self._placed[1] if self._placed is not None and self.synced.is_set() else {}
        rings = await self._pools.rings()
        others = {name: ring.changed(ring.members - {self.node}) for name, ring in rings.items()}
        egresses = list(self._egresses.objects.values())
        theirs = await self._places(egresses, others)
        await leave()
        places = {
            name: theirs[name] if theirs[name].node else place
            for name, place in mine.items()
            if name in theirs
        }
        if any(place.node == self.node for place in mine.values()):
            await self._apply(self._decide(egresses, places), places, others[EVERYBODY])
