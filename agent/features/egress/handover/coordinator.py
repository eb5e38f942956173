"""Detect planned moves of Egress IPs, and delay each until its NAT state is copied.

Agents notice a new placement at different times, so each side starts on its own and waits for the other.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from agent.features.egress.handover import protocol
from agent.features.egress.handover.copies import Copies
from agent.features.egress.handover.guard import ResetGuard, failover_chains
from agent.features.egress.handover.protocol import Request, Response, Step
from agent.features.egress.handover.receiver import Arrival, Receiver
from agent.features.egress.handover.sender import Departure, Sender
from agent.features.egress.handover.standby import Snapshot, Standby
from agent.features.egress.hostips import HostAddresses
from agent.features.egress.inputs import Egress
from agent.features.egress.memberlist.client import Memberlist
from agent.features.egress.memberlist.messages import UNREADABLE, Malformed
from agent.features.egress.memberlist.timing import AWAY
from agent.features.egress.parts import Handover
from agent.features.egress.placement import Placement
from agent.features.egress.pools import Nodes
from agent.features.egress.ring import Ring
from agent.net.model import IPAddress, NodeConfig
from runtime.tasks import OnCrash, Supervisor


class Coordinator(Handover):
    """Tracks the IPs that are moving to or from this Node, and serves the other agents' requests."""

    time_limit = protocol.MOVE_TIMEOUT

    def __init__(
        self,
        node: NodeConfig,
        nodes: Nodes,
        gossip: Memberlist,
        host: HostAddresses,
        supervisor: Supervisor,
        tunnel_port: int,
        copies: Path,
        may_be_advertised: Callable[[], bool] = lambda: True,
    ) -> None:
        super().__init__()
        self._node = node
        self._nodes = nodes
        self._gossip = gossip
        self._host = host
        self._supervisor = supervisor
        self._tunnel_port = tunnel_port
        self._may_be_advertised = may_be_advertised
        self._snapshot = Snapshot()
        self._standby = Standby(node, gossip.request, Copies(copies))
        self._guard = ResetGuard(tunnel_port)
        self._sender = Sender(
            gossip.request,
            self._guard,
            self._changed,
            self._report_loss,
            node.bgp,
            gossip.responds,
            self._may_keep,
            self._report_delay,
        )
        self._departures: dict[IPAddress, Departure] = {}
        self._arrivals: dict[IPAddress, Arrival] = {}
        self._running: set[Departure | Arrival] = set()
        self._offers: dict[str, dict[bytes, float]] = {}  # expiry times by Node and IP
        self._owners: dict[IPAddress, str] = {}  # according to the latest placement
        self._egresses: dict[IPAddress, Egress] = {}
        self._assigned: Collection[IPAddress] = ()
        self._isolated: set[IPAddress] = set()  # assigned IPs that this Node has served in a minority
        self._progress = asyncio.Event()  # replaced after each change
        self._has_applied = False  # until then, ``_assigned`` is unknown
        self._unapplied = False  # whether a move has advanced since the last ``plan``
        gossip.serve(self._respond)

    def plan(
        self, egresses: Sequence[Egress], places: Mapping[str, Placement], rings: Mapping[str, Ring]
    ) -> Mapping[str, Placement]:
        previous, self._owners, self._egresses = self._owners, {}, {}
        for egress in egresses:
            if (
                (place := places.get(egress.key))
                and (ip := egress.ip)
                and self._owners.get(ip) != self._node.name
            ):
                self._owners[ip], self._egresses[ip] = place.node, egress
        if not previous:  # IPs that this Node served before a restart may have another owner by now
            served = {ip for ip, egress in self._egresses.items() if egress.holder == self._node.name}
            served |= self._standby_ips(self._node.name)
            self._assigned = {*self._assigned, *(self._host.local & served)}
        self._track_isolation()
        self._drop_obsolete_moves()
        self._start_departures()
        self._start_arrivals(previous, rings)
        self.departing = {ip for ip, move in self._departures.items() if move.held}
        self.withdrawn = {ip for ip, move in self._departures.items() if not move.advertised}
        self._host.silence(self.departing)
        self._unapplied = False
        delayed = {ip: move.peer for ip, move in self._arrivals.items() if move.deferred}
        delayed |= dict.fromkeys(self.departing, self._node.name)
        moving = ((each.key, ip) for each in egresses if delayed and (ip := each.ip) in delayed)
        return {**places, **{key: Placement(delayed[ip]) for key, ip in moving if key in places}}

    async def run(self) -> None:
        await self._standby.run()

    async def restore(self, ips: Collection[IPAddress]) -> None:
        complete = {ip for ip, move in self._arrivals.items() if move.remaining == 0}
        if new := [ip for ip in ips if ip not in self._host.local and ip not in complete]:
            if not self._has_applied:
                await self._recover(new)
            await self._standby.restore(new, list((self._nodes.known or {}).values()))

    def guard_chains(self, ips: Collection[IPAddress]) -> str:
        pooled = [ip for ip in ips if self._owners.get(ip)]  # a static IP may be the Node's own
        return failover_chains(pooled, self._node.gateway_name, self._tunnel_port)

    def applied(self, assigned: Collection[IPAddress]) -> None:
        self._assigned, self._has_applied = assigned, True
        self._update_standby()
        for ip, arrival in self._arrivals.items():
            if ip in assigned:
                arrival.assigned.set()
        for ip, departure in self._departures.items():
            if ip not in assigned:
                departure.released.set()
        self._notify()

    def has_imported(self, ip: IPAddress) -> bool:
        return ip in self._arrivals and self._arrivals[ip].flushed

    async def all_respond(self, nodes: Collection[str]) -> bool:
        return all(await asyncio.gather(*map(self._gossip.responds, nodes)))

    async def wait_offered(self) -> None:
        for move in list(self._departures.values()):
            await move.offered.wait()

    async def next_step(self) -> bool:
        await self._wait_until(lambda: self._unapplied or self._running.isdisjoint(self._departures.values()))
        return self._unapplied

    async def _recover(self, ips: Collection[IPAddress]) -> None:
        """Fetch the standbys' copies of the IPs that this Node lost in a reboot too short for a failover."""
        by_standby = defaultdict(list)
        for ip in ips:
            egress = self._egresses[ip]
            standby = (self.standbys or {}).get(egress.key)
            if standby and egress.holder == self._node.name:
                by_standby[standby].append(ip)
        await asyncio.gather(*(self._standby.recover(*each) for each in by_standby.items()))

    def _track_isolation(self) -> None:
        self._isolated.intersection_update(self._assigned)
        own = {ip for ip, owner in self._owners.items() if owner == self._node.name}
        if own and not self.sees_majority():
            self._isolated |= own
        else:
            self._isolated -= {ip for ip in own if self._egresses[ip].holder == self._node.name}

    def _standby_ips(self, node: str) -> set[IPAddress]:
        """Return the IPs for which a Node is the standby."""
        standbys = self.standbys or {}
        return {ip for ip, egress in self._egresses.items() if standbys.get(egress.key) == node}

    def _update_standby(self) -> None:
        if self.standbys is None:
            return
        sources = defaultdict(set)
        for ip in self._standby_ips(self._node.name):
            sources[self._owners[ip]].add(ip)
        for ip, arrival in self._arrivals.items():
            if ip not in self._assigned:  # keep the copy in case the handover fails
                sources[arrival.peer].add(ip)
        self._standby.set_sources(dict(sources))

    def _drop_obsolete_moves(self) -> None:
        for ip, departure in list(self._departures.items()):
            if self._owners.get(ip) != departure.peer:
                departure.cancelled = not departure.finished.is_set()
                departure.finished.set()
                departure.released.set()
                if self._owners.get(ip) == self._node.name:
                    self._host.insist()  # the peer may have announced the IP already
                del self._departures[ip]
            elif departure not in self._running and departure.released.is_set():
                del self._departures[ip]
        for ip, arrival in list(self._arrivals.items()):
            if self._owners.get(ip) != self._node.name:
                arrival.cancelled = True
                arrival.assigned.set()
                del self._arrivals[ip]
            elif arrival not in self._running and arrival.assigned.is_set():
                del self._arrivals[ip]
            elif arrival.peer_was_alive and not self._is_alive(arrival.peer):
                arrival.deferred = False  # a handover must not delay a failover
            self._offers.get(arrival.peer, {}).pop(ip.packed, None)

    def _start_departures(self) -> None:
        self._sender.bgp = self._node.bgp and self._may_be_advertised()
        started = defaultdict(list)
        for ip in self._host.local.intersection(self._assigned) - self._departures.keys():
            owner = self._owners.get(ip, "")
            # An isolated Node takes all IPs, but has neither their status nor their connections.
            # The status alone is not enough: it can be outdated, or already name the returning owner.
            if owner not in ("", self._node.name) and (
                ip not in self._isolated or self._egresses[ip].holder == self._node.name
            ):
                self._departures[ip] = Departure(ip, owner)
                started[owner].append(self._departures[ip])
        for peer, moves in started.items():
            self._running.update(moves)
            self._supervisor.start("egress-departure", partial(self._send, peer, moves), OnCrash.REPORT)

    def _start_arrivals(self, previous: Mapping[IPAddress, str], rings: Mapping[str, Ring]) -> None:
        started = defaultdict(list)
        for ip, owner in self._owners.items():
            if owner != self._node.name or ip in self._arrivals:
                continue
            present = ip in self._host.local or ip in self._assigned
            if peer := self._substitute(ip, rings) if present else self._old_owner(ip, previous.get(ip, "")):
                self._arrivals[ip] = Arrival(ip, peer, not present, self._is_alive(peer))
                started[peer].append(self._arrivals[ip])
        for peer, moves in started.items():
            self._running.update(moves)
            self._supervisor.start("egress-arrival", partial(self._receive, peer, moves), OnCrash.REPORT)

    def _old_owner(self, ip: IPAddress, previous: str) -> str | None:
        """Return the Node from which to fetch an IP's connections; None for a new IP or after a failure."""
        egress = self._egresses[ip]
        recorded = egress.status.assignment(egress.text).egress_node
        candidates = [name for name in (recorded, previous) if name not in ("", self._node.name)]
        for name in candidates:
            if self._has_offered(name, ip):
                return name
        return candidates[0] if candidates and all(map(self._is_alive, candidates)) else None

    def _substitute(self, ip: IPAddress, rings: Mapping[str, Ring]) -> str | None:
        """Return the Node that served a local IP while this Node was unreachable, if it offers its state."""
        if not any(self._offers.values()):
            return None
        egress = self._egresses[ip]
        others = (
            name for name in rings.get(egress.pool, Ring()).walk(egress.text) if name != self._node.name
        )
        candidates = egress.holder, next(others, ""), (self.standbys or {}).get(egress.key, "")
        return next((name for name in candidates if self._has_offered(name, ip)), None)

    def _is_alive(self, peer: str) -> bool:
        """A deleted Node counts as lost: its agent may still gossip, but no agent accepts its requests."""
        return peer in self._gossip.alive and peer in (self._nodes.known or {})

    def _has_offered(self, peer: str, ip: IPAddress) -> bool:
        return self._offers.get(peer, {}).get(ip.packed, 0.0) > time.monotonic()

    def _may_keep(self, ip: IPAddress) -> bool:
        """Return whether a departing IP may stay: its status shows that no other Node has taken it."""
        egress = self._egresses.get(ip)
        return not self.stopping and egress is not None and egress.holder in ("", self._node.name)

    async def _wait_for_old_owner(self, peer: str, moves: Sequence[Arrival]) -> bool:
        """Wait while the old owner's agent hangs or restarts, because its kernel still serves the IPs.

        Return whether it responds while they can still wait.
        """

        def waiting() -> list[Arrival]:
            if self.tunnels_follow_placement or not self._is_alive(peer):
                return []
            return [move for move in moves if move.deferred and not move.cancelled]

        if not waiting() or await self._gossip.responds(peer):
            return bool(waiting())
        for move in waiting():
            self._report_delay(move.ip, f"Node {peer} does not hand {move.ip} over, so it stays where it is")
        with suppress(TimeoutError):
            async with asyncio.timeout(AWAY):  # gossip gives up earlier, unless only TCP is blocked
                while waiting() and not await self._gossip.responds(peer):
                    await asyncio.sleep(protocol.RETRY_INTERVAL)
                return bool(waiting())
        return False

    async def _send(self, peer: str, moves: Sequence[Departure]) -> None:
        try:
            await self._sender.run(peer, moves)
        finally:
            self._running.difference_update(moves)
            self._changed()

    async def _receive(self, peer: str, moves: Sequence[Arrival]) -> None:
        receiver = Receiver(
            self._node,
            peer,
            moves,
            self._gossip.request,
            self._guard,
            self._changed,
            self._report_loss,
            wait_for_peer=partial(self._wait_for_old_owner, peer, moves),
            responds=self._gossip.responds,
        )
        try:
            await receiver.run(list((self._nodes.known or {}).values()))
        finally:
            self._running.difference_update(moves)
            self._host.insist()  # the old owner replied to ARP and NDP until now
            self._changed()

    async def _respond(self, peer: str, data: bytes) -> bytes:
        """Handle a request from an authenticated agent. Raises Malformed or OSError."""
        try:
            request = msgspec.msgpack.decode(data, type=Request)
        except UNREADABLE as error:
            raise Malformed(f"an Egress handover request: {error}") from None
        if request.step is Step.OFFER:
            return msgspec.msgpack.encode(self._record_offer(peer, request))
        if request.step is Step.RECOVER:
            return msgspec.msgpack.encode(self._standby.give_back(peer, request))
        requested = set(request.ips)
        if request.step is Step.COPY:
            requested &= {ip.packed for ip in self._standby_ips(peer)}
            assigned = {ip.packed for ip in self._assigned}
            return msgspec.msgpack.encode(await self._snapshot.respond(request.nonce, requested, assigned))

        def moves() -> dict[IPAddress, Departure]:
            departures = self._departures.items()
            return {ip: move for ip, move in departures if move.peer == peer and ip.packed in requested}

        if request.step is Step.START:  # this agent may not have seen the new placement yet
            await self._wait_until(
                lambda: (
                    self._has_applied
                    and not any(ip.packed in requested for ip in set(self._assigned) - moves().keys())
                )
            )
        return msgspec.msgpack.encode(await self._sender.respond(request, list(moves().values())))

    def _record_offer(self, peer: str, request: Request) -> Response:
        offers = self._offers.get(peer, {})
        if len(offers) > protocol.MAX_IPS:
            offers = {}
        self._offers[peer] = offers | dict.fromkeys(request.ips, time.monotonic() + protocol.MOVE_TIMEOUT)
        self._changed()
        # An IP that is still departing from here has only just been placed back.
        present = {ip.packed for ip in self._host.local if ip not in self._departures}
        return Response(request.nonce, [ip for ip in request.ips if ip in present])

    def _report_loss(self, ip: IPAddress, message: str) -> None:
        if ip in self._egresses:
            self.on_loss(self._egresses[ip], message)

    def _report_delay(self, ip: IPAddress, message: str) -> None:
        if ip in self._egresses:
            self.on_delay(self._egresses[ip], message)

    def _changed(self) -> None:
        self._unapplied = True
        self._notify()
        self.on_change()

    def _notify(self) -> None:
        self._progress.set()
        self._progress = asyncio.Event()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._progress.wait()
