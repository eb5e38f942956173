"""Keep each Egress IP on one Node while upstream's agents and antrea-py's run side by side.

A stopped agent leaves its addresses on the Node, and the two implementations declare a peer dead after
different times. Each ExternalIPPool is therefore limited to Nodes of one implementation, without the Node
that is moving. If an address must change Nodes, the pool first selects none, until its owner has released it.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass

import msgspec

from antctl.errors import CommandError, ServerFailure
from antctl.kube.client import Kube, Object, Progress, abbreviate, annotation, name_of, poll
from antctl.migrate.nodes import Nodes
from antctl.status.migration import POOL_REQUIREMENT
from apis.antrea.egresses import Assignment, Egress, EgressStatus
from apis.antrea.migration import Stage
from apis.labels import LabelSelector, literal_selector
from client.resources import EGRESSES, EXTERNAL_IP_POOLS

_HOSTNAME = "kubernetes.io/hostname"
TIMEOUT = 120.0  # seconds for each step during which Egresses may have no Node


@dataclass(frozen=True, slots=True)
class Pool:
    """An ExternalIPPool that Egresses use. The sets hold names of Nodes."""

    name: str
    members: Set[str]  # the reachable ones that the user's selector matches
    allowed: Set[str]  # the members that the migration's requirement matches too
    owners: Set[str]
    addresses: Sequence[str]
    unreachable: Set[str] = frozenset()  # those that would be allowed, and cannot see a change

    def obstacle(self) -> str:
        """Return why the pool's selector cannot change, or an empty string."""
        if not self.unreachable:
            return ""
        return (
            f"The Node {abbreviate(sorted(self.unreachable))} is unreachable, and may hold addresses of the "
            f"ExternalIPPool {self.name}. Bring it back, or power it off and delete it."
        )


def choose(pool: Pool, moving: Set[str], arrived: Set[str], forward: bool) -> Set[str]:
    """Return the Nodes that may own the pool's addresses while ``moving`` join ``arrived``."""
    arrived, remaining = pool.members & arrived, pool.members - arrived - moving
    if not arrived and not remaining:
        return pool.members  # no other Node can take the addresses, so they stay
    if arrived and (pool.owners & moving or not pool.allowed & remaining):
        # antrea-py's agents hand addresses over to each other, so more of them can join at any time.
        return arrived if forward else pool.allowed & arrived or arrived
    return pool.allowed & remaining or remaining


def moves_safely(pool: Pool, chosen: Set[str], moved: Set[str]) -> bool:
    """Whether the change moves no address, or only between running agents of antrea-py."""
    return pool.owners <= chosen <= pool.allowed or (bool(pool.allowed) and pool.allowed <= chosen <= moved)


def assignments_by_pool(egresses: Iterable[Object]) -> dict[str, list[Assignment]]:
    """Return the Egresses' addresses with their Nodes, by the name of the pool."""
    found = defaultdict(list)
    for egress in (msgspec.convert(each, Egress) for each in egresses):
        status = egress.status or EgressStatus()
        for ip, pool in egress.spec.addresses:
            # A single address's Node counts even if the status names no IP, or an outdated one.
            found[pool].append(
                status.assignment(ip) if egress.spec.has_lists else Assignment(ip, status.egress_node)
            )
    return found


class EgressPools:
    """``release`` waits until some Nodes have none of some addresses.

    ``upstream_assigns`` is false with noEncap, where upstream's agents ignore Egresses.
    """

    def __init__(
        self,
        kube: Kube,
        nodes: Nodes,
        release: Callable[[list[str], list[str]], None],
        progress: Progress,
        upstream_assigns: bool = True,
    ) -> None:
        self._upstream_assigns = upstream_assigns
        self._kube, self._nodes, self._release, self._progress = kube, nodes, release, progress

    def in_use(self) -> list[Pool]:
        assignments = assignments_by_pool(self._kube.items(EGRESSES.path()))
        reachable = set(self._nodes.reachable())
        return [
            Pool(
                name_of(pool),
                self._matching(_own_selector(pool)) & reachable,
                (selected := self._matching(pool["spec"].get("nodeSelector") or {})) & reachable,
                {each.egress_node for each in used if each.egress_node},
                [each.egress_ip for each in used if each.egress_ip],
                selected - reachable,
            )
            for pool in self._kube.items(EXTERNAL_IP_POOLS.path())
            if (used := assignments.get(name_of(pool)))
        ]

    def vacate(self, moving: Iterable[str], forward: bool) -> None:
        """Limit the pools for the move of these Nodes."""
        if self.in_use():
            self._nodes.refresh()  # one may have become unreachable
        arrived = set(self._nodes.at(Stage.MOVED if forward else ""))
        self._change([(pool, choose(pool, set(moving), arrived, forward)) for pool in self.in_use()])

    def restore(self) -> None:
        """Remove the limits. All Nodes must run the same implementation."""
        self._change([(pool, pool.members) for pool in self.in_use()])
        for pool in self._kube.items(EXTERNAL_IP_POOLS.path()):
            if annotation(pool, POOL_REQUIREMENT):
                self._limit(name_of(pool), None)

    def _change(self, choices: list[tuple[Pool, Set[str]]]) -> None:
        moved = set(self._nodes.at(Stage.MOVED))
        changes = [(pool, chosen) for pool, chosen in choices if chosen != pool.allowed]
        if obstacles := [text for pool, _ in changes if (text := pool.obstacle())]:
            raise CommandError(obstacles[0])
        if unsafe := [pool for pool, chosen in changes if not moves_safely(pool, chosen, moved)]:
            self._unassign(unsafe)
        for pool, chosen in changes:
            self._limit(pool.name, chosen)
        # An Egress that had no Node before, for example for lack of capacity, need not get one.
        waiting = {
            pool.name: chosen
            for pool, chosen in changes
            if pool.owners and (self._upstream_assigns or chosen <= moved)
        }

        def pending() -> list[str]:
            pools = (pool for pool in self.in_use() if pool.name in waiting)
            return [pool.name for pool in pools if not (pool.owners and pool.owners <= waiting[pool.name])]

        if waiting and not poll(lambda: not pending(), TIMEOUT, interval=0.5):
            raise CommandError(
                f"the Egresses of the ExternalIPPool {abbreviate(pending())} have no new Node. "
                "See kubectl get egresses, and the agents' logs"
            )

    def _unassign(self, pools: list[Pool]) -> None:
        self._progress(
            f"Moving the Egress IPs of the ExternalIPPool {abbreviate([each.name for each in pools])}"
        )
        # After an interrupted run, the Egresses' status may name no Node.
        nodes = {node for pool in pools for node in pool.owners & pool.members or pool.members}
        try:
            for pool in pools:
                self._limit(pool.name, set())
            self._release(sorted(nodes), [address for pool in pools for address in pool.addresses])
        except BaseException:
            for pool in pools:
                self._limit(pool.name, pool.allowed)
            raise

    def _limit(self, name: str, nodes: Set[str] | None) -> None:
        """Make a pool select only these Nodes, or with None, what the user's selector matches."""
        pool = self._kube.get(path := EXTERNAL_IP_POOLS.path(name))
        requirements, added = _own_selector(pool)["matchExpressions"], None
        if nodes is not None:
            labels = sorted(
                self._nodes.by_name[node]["metadata"]["labels"].get(_HOSTNAME, node) for node in nodes
            )
            added = {"key": _HOSTNAME} | (
                {"operator": "In", "values": labels} if labels else {"operator": "DoesNotExist"}
            )
            requirements.append(added)
        metadata = {"annotations": {POOL_REQUIREMENT: added and json.dumps(added)}}
        patch = {"metadata": metadata, "spec": {"nodeSelector": {"matchExpressions": requirements or None}}}

        def is_written() -> bool:
            with suppress(ServerFailure):  # the controller, which admits the change, may be restarting
                return bool(self._kube.patch(path, patch))
            return False

        if not poll(is_written, TIMEOUT, interval=1.0):
            self._kube.patch(path, patch)

    def _matching(self, selector: Object) -> set[str]:
        matches = literal_selector(msgspec.convert(selector, LabelSelector)).matches
        nodes = self._nodes.by_name.items()
        return {name for name, node in nodes if matches(node["metadata"].get("labels"))}


def _own_selector(pool: Object) -> Object:
    """Return a pool's node selector without the migration's requirement."""
    selector, added = pool["spec"].get("nodeSelector") or {}, annotation(pool, POOL_REQUIREMENT)
    try:
        own = [each for each in selector.get("matchExpressions", ()) if each != json.loads(added or "null")]
    except ValueError as error:
        raise CommandError(
            f"the annotation {POOL_REQUIREMENT} of the ExternalIPPool {name_of(pool)} is not antctl's: undo "
            "your change of it"
        ) from error
    return {**selector, "matchExpressions": own}
