"""Exchange memberships with other Nodes, as IGMPv3 messages through the tunnel.

A peer is identified by its IPv4 tunnel endpoint. Messages can be lost, so each is repeated with growing
delays, and all memberships are reported periodically.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection

from agent.features.multicast import igmp
from agent.net.model import NodeConfig
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

ALL_GROUPS = 0  # joined on behalf of a peer that exceeds its share, so that it loses no traffic
MAX_MEMBERSHIPS = 65_536  # divided equally between the peers
REFRESH, TIMEOUT = 60.0, 600.0  # seconds
REPEATS = (0.25, 1.0, 2.0, 4.0, 8.0, 16.0)  # seconds between the copies of a message


class PeerMembers:
    """The groups that peers have joined. ``on_change`` gets each group whose receivers change."""

    def __init__(self, on_change: Callable[[int], None]) -> None:
        self.by_peer: dict[int, dict[int, float]] = {}  # with the time of each group's last report
        self.share = MAX_MEMBERSHIPS
        self._by_group: dict[int, set[int]] = {}
        self._on_change = on_change

    def groups(self) -> Collection[int]:
        return self._by_group.keys()

    def receivers(self, group: int) -> set[int]:
        """Return the peers for a group's own flow; none if the flow for ALL_GROUPS is sufficient."""
        peers = self._by_group.get(group)
        return peers.union(self._by_group.get(ALL_GROUPS, ())) if peers else set()

    def join(self, peer: int, group: int, now: float) -> None:
        groups = self.by_peer.setdefault(peer, {})
        if group not in groups and len(groups) >= self.share:
            group = ALL_GROUPS
        if group not in groups:
            self._by_group.setdefault(group, set()).add(peer)
            self._on_change(group)
        groups[group] = now

    def leave(self, peer: int, group: int) -> None:
        if self.by_peer.get(peer, {}).pop(group, None) is None:
            return
        self._by_group[group].remove(peer)
        if not self._by_group[group]:
            del self._by_group[group]
        if not self.by_peer[peer]:
            del self.by_peer[peer]
        self._on_change(group)

    async def expire(self, peer: int, reported_before: float) -> None:
        groups = self.by_peer.get(peer, {})
        async for group in paced(list(groups)):
            if groups.get(group, reported_before) < reported_before:
                self.leave(peer, group)


class _Schedule:
    """Keys that are due immediately, and again after each delay in REPEATS."""

    def __init__(self) -> None:
        self._pending: dict[int, tuple[float, int]] = {}

    def add(self, key: int) -> None:
        self._pending[key] = (0, 0)
        if len(self._pending) > MAX_MEMBERSHIPS // 4:
            del self._pending[next(iter(self._pending))]

    def take_due(self, now: float) -> list[int]:
        due = [key for key, (when, _) in self._pending.items() if when <= now]
        for key in due:
            _, sent = self._pending.pop(key)
            if sent < len(REPEATS):
                self._pending[key] = (now + REPEATS[sent], sent + 1)
        return due

    def next_time(self) -> float:
        return min((when for when, _ in self._pending.values()), default=float("inf"))


class Announcer:
    """Reports this Node's groups to its peers. ``groups`` is a live view."""

    def __init__(
        self, node: NodeConfig, groups: Collection[int], send: Callable[[bytes, list[int]], None]
    ) -> None:
        self.peers: set[int] = set()
        self.loop = ReconcileLoop("multicast-announcements", self._announce, cooldown=0.01)
        self._node = node
        self._source = next((ip.packed for ip in node.transport_ips if ip.version == 4), bytes(4))
        self._groups = groups
        self._send = send
        self._changes = _Schedule()
        self._new_peers = _Schedule()
        self._queriers: set[int] = set()
        self._next_refresh = 0.0

    def group_changed(self, group: int) -> None:
        self._changes.add(group)
        self.loop.trigger()

    def synchronize(self, peer: int) -> None:
        """Exchange all memberships with a peer."""
        self._new_peers.add(peer)
        self.loop.trigger()

    def respond(self, peer: int) -> None:
        self._queriers.add(peer)
        self.loop.trigger()

    async def _announce(self) -> float:
        now = time.monotonic()
        await self._report(self._changes.take_due(now), self.peers)
        new = self.peers.intersection(self._new_peers.take_due(now))
        self._send(igmp.query(self._node.gateway_mac, self._source), list(new))
        receivers, self._queriers = self._queriers | new, set()
        if now >= self._next_refresh:
            receivers, self._next_refresh = self.peers, now + REFRESH
        await self._report(self._groups, receivers)
        return min(self._next_refresh, self._changes.next_time(), self._new_peers.next_time()) - now

    async def _report(self, groups: Collection[int], peers: set[int]) -> None:
        if not peers:
            return
        records = [
            igmp.Record(igmp.IS_EXCLUDE if group in self._groups else igmp.TO_INCLUDE, group)
            for group in groups
        ]
        async for frame in paced(igmp.reports(self._node.gateway_mac, self._source, records, self._node.mtu)):
            self._send(frame, list(peers))
