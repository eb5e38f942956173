"""Keep the placement of Egress IPs on Nodes up to date.

Nodes have limits, so one IP can displace any newer one. All IPs are therefore placed together, in a thread,
but only when an address, a pool or a Node has changed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from agent.features.egress.inputs import Egress, claims_of
from agent.features.egress.model import Subnet
from agent.features.egress.parts import Handover
from agent.features.egress.placement import Placement, choose_standbys, place
from agent.features.egress.pools import ALL_NODES, Pools
from agent.features.egress.ring import Ring

Places = Mapping[str, Placement]  # by ``Egress.key``


class Cluster(msgspec.Struct, frozen=True):
    """The facts about pools and Nodes that can affect every Egress."""

    subnets: Mapping[str, Subnet | None] = {}  # by pool
    alive: Collection[str] = frozenset()
    zones: Mapping[str, str] = {}  # by Node


class Placer:
    """Decides which Node has each Egress IP. It applies nothing."""

    def __init__(
        self, pools: Pools, handover: Handover | None, default_limit: int = 255, separate_subnets: bool = True
    ) -> None:
        self.pools, self.handover = pools, handover or Handover()
        self.handover.sees_majority = pools.sees_majority
        self.places: Places = {}  # the last result of ``place``, unless that came from statuses
        self._default_limit, self._separate_subnets = default_limit, separate_subnets
        self._given: tuple[Any, ...] = ()  # the inputs of ``places``

    def cluster(self, all_nodes: Ring) -> Cluster:
        pools = self.pools.table.objects.items() if self._separate_subnets else ()
        alive = all_nodes.members or frozenset(self.pools.nodes)
        return Cluster({name: pool.subnet for name, pool in pools}, alive, self.pools.topology.zones)

    async def place(
        self, addresses: Mapping[str, Egress], generation: int, rings: Mapping[str, Ring]
    ) -> Places:
        """Choose each IP's Node. Without live Nodes, keep the last choice, or else that in the status.

        ``generation`` is ``Resolver.generation``.
        """
        if not rings[ALL_NODES].members:
            nodes = ((key, each.status.assignment(each.text).egress_node) for key, each in addresses.items())
            return self.places if self._given else {key: Placement(node) for key, node in nodes if node}
        pools = self.pools
        given = generation, rings, pools.limits(), pools.occupied, pools.refused, pools.topology
        if given == self._given:
            return self.places
        egresses, (limits, occupied, refused, topology) = list(addresses.values()), given[2:]

        def limit(node: str) -> int:
            return limits.get(node, self._default_limit)

        def compute() -> tuple[Places, Mapping[str, str]]:
            claims = claims_of(egresses)
            places = place(claims, rings, limit, occupied.bars, refused.by, topology)
            return places, choose_standbys(claims, places, rings, limit, refused.by, topology)

        self.places, self.handover.standbys = await asyncio.to_thread(compute)
        self._given = given
        return self.places

    def plan(self, addresses: Mapping[str, Egress], places: Places, rings: Mapping[str, Ring]) -> Places:
        """Start the handovers that lead to ``places``, and return the placement to apply for now."""
        places = self.handover.plan(sorted(addresses.values(), key=lambda each: each.age), places, rings)
        # An IP without a Node here may have one beyond a partition. Treat it as remote, or Pods would use
        # the Node's IP until gossip has recovered.
        unplaced = {key: addresses[key].pool for key in places if not places[key].node and key in addresses}
        cut_off = set(filter(self.pools.is_cut_off_from, set(unplaced.values())))
        return {key: found for key, found in places.items() if unplaced.get(key) not in cut_off}
