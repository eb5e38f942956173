"""Report IPPools whose Pods have addresses that this member does not announce to the others."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address

from apis.antrea.ippools import IPPool
from apis.multicluster import names
from client.errors import ApiError
from client.ippools import list_pools
from computation.clusterset.peers import Networks
from multicluster.member.context import Member
from multicluster.member.gateways import Gateways
from multicluster.member.peers import Peers
from multicluster.store import reconcile_loop

PERIOD = 60.0  # seconds; a watch would deliver the whole pool for each new Pod


class PoolCheck:
    def __init__(self, member: Member, gateways: Gateways, peers: Peers) -> None:
        self._member, self._gateways, self._peers = member, gateways, peers
        self._loop = reconcile_loop("mc-ippools", self._reconcile)
        peers.listeners.append(self._loop.trigger)

    async def run(self) -> None:
        await self._loop.run()

    async def _reconcile(self) -> float:
        routes, pools = self._peers.routes, []
        if routes and any(each.path == names.DIRECT for each in routes.decisions.values()):
            try:
                pools = await list_pools(self._member.kube)
            except ApiError as error:
                if error.status != 404:
                    raise
        outside = ", ".join(await asyncio.to_thread(_outside, pools, self._gateways.local.pods))
        problem = outside and (
            f"Other members drop the packets of Pods in these IPPools: {outside}. List their ranges and the "
            f"cluster's Pod range in podCIDRs of {names.CONTROLLER}"
        )
        self._member.connection.report("PodRangesAnnounced", "IPPoolNotAnnounced", problem)
        return PERIOD


def _outside(pools: Iterable[IPPool], announced: Networks) -> list[str]:
    """Return the pools that have given a Pod a primary address outside the announced ranges."""
    found = set()
    for pool in pools:
        for entry in pool.status.ip_addresses:
            if entry.owner.pod and not entry.owner.pod.if_name:
                with suppress(ValueError):
                    ip = IPv4Address(entry.ip_address)
                    if not any(ip in each for each in announced):
                        found.add(pool.metadata.name)
                        break
    return sorted(found)
