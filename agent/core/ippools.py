"""Allocate Pod addresses from IPPools.

A pool's status is the only record. Agents write it with optimistic locking, so Pods start without the
controller, and no crash can give an address two owners.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from agent.core.ippool_writer import PoolNotFound, PoolWriter
from agent.net.model import IPAddress, IPInterface
from apis.antrea.ippools import Allocations, PodOwner, PoolError, PoolExhausted, StatefulSetOwner
from apiserver.caching.ttlcache import TTLCache
from client.errors import ApiError, ConnectionFailed
from client.ippools import list_pools
from client.rest import RestClient
from runtime import log

__all__ = ["Owner", "PoolAddress", "PoolAllocator", "PoolError", "PoolExhausted", "Probe"]

logger = log.get(__name__)

MAX_POOLS = 16  # for one interface
MAX_CONFLICTS = 16  # addresses that one allocation probes; the next attempt continues after them
CONFLICT_SECONDS = 300.0  # for which an address that answered a probe is skipped
_POOL_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")


class Owner(NamedTuple):
    namespace: str
    pod: str
    container_id: str
    ifname: str = ""  # empty for the primary interface


class PoolAddress(NamedTuple):
    ip: IPAddress
    prefix_length: int
    gateway: IPAddress
    vlan: int

    @property
    def interface(self) -> IPInterface:
        return ipaddress.ip_interface((self.ip, self.prefix_length))


Probe = Callable[[PoolAddress], Awaitable[bool]]
"""Returns whether another host uses the address. See ``agent.host.arp_probe``."""


class _Claim:
    """One request for an address, as an edit of a pool's status."""

    address: PoolAddress

    def __init__(
        self, pod: PodOwner, requested: IPAddress | None, replica: StatefulSetOwner | None, skipped: set[int]
    ) -> None:
        self._pod, self._requested, self._replica, self._skipped = pod, requested, replica, skipped
        self.new = False  # the Pod did not have the address before
        self.reserved = False  # its StatefulSet did

    def take(self, pool: Allocations) -> None:
        owned = _owned(pool, self._pod.container_id, self._pod.if_name)
        number = owned[0] if owned else self._assign(pool)
        subnet = pool.pool.spec.subnet_info
        self.address = PoolAddress(pool.address(number), subnet.prefix_length, pool.gateway, subnet.vlan)

    def undo(self, pool: Allocations) -> None:
        for number in _owned(pool, self._pod.container_id, self._pod.if_name):
            pool.assign(number, None, self._replica if self.reserved else None)

    def _assign(self, pool: Allocations) -> int:
        replica, requested = self._replica, self._requested
        reserved = None
        if replica is not None:
            entries = pool.entries.items()
            reserved = next((n for n, e in entries if e.owner.stateful_set == replica and n >= 0), None)
        pool.check_access(self._pod.namespace, 1 if reserved is None else 0)
        if requested is None:
            number = pool.find_free(excluded=self._skipped)[0] if reserved is None else reserved
        elif requested in pool:
            number = int(requested)
        else:
            raise PoolError(f"IP {requested} does not belong to IPPool {pool.name}: request one that does")
        if other := pool.other_pool_with(number):
            raise PoolError(
                f"IP {pool.address(number)} of IPPool {pool.name} is also in IPPool {other}: "
                "ask an administrator to delete one of the pools"
            )
        for needed in {number, number if reserved is None else reserved} & pool.entries.keys():
            if needed != reserved or pool.entries[needed].owner.pod:
                raise PoolError(
                    f"IP {pool.address(needed)} of IPPool {pool.name} is already allocated: "
                    "the Pod starts when the address is released"
                )
        if reserved is not None and reserved != number:
            pool.assign(reserved, None, None)
        pool.assign(number, self._pod, replica)
        self.new, self.reserved = True, number == reserved
        return number


def _owned(pool: Allocations, container_id: str, ifname: str) -> list[int]:
    return [
        number
        for number, entry in pool.entries.items()
        if (pod := entry.owner.pod) and pod.container_id == container_id and pod.if_name == ifname
        if number >= 0
    ]


class PoolAllocator:
    """Allocates addresses for the Pods of one Node. All methods are idempotent and raise PoolError.

    After a failed allocation, call ``release``: the outcome of a write may be unknown.
    """

    def __init__(
        self, client: RestClient, node: str, is_in_use: Callable[[Owner], bool] = lambda _: True
    ) -> None:
        """``is_in_use`` returns whether a sandbox that an earlier agent served may still exist."""
        self._client, self._node, self._is_in_use = client, node, is_in_use
        self._writer = PoolWriter(client, node)
        self._pools: dict[tuple[str, str], set[str]] = {}  # by container ID and interface name
        self._listed = False  # whether that includes the previous agent's allocations
        self._served: set[tuple[str, str]] = set()  # the keys of this agent's own allocations
        self._conflicts: TTLCache[str, set[int]] = TTLCache(1024, CONFLICT_SECONDS)  # by pool
        self._unattached: set[Owner] = set()

    async def allocate(
        self,
        pool: str,
        owner: Owner,
        requested: IPAddress | None = None,
        *,
        replica: StatefulSetOwner | None = None,
        probe: Probe | None = None,
    ) -> PoolAddress:
        """Return the owner's address in ``pool``. It stays reserved for ``replica`` after its release."""
        _check_name(pool)
        self._unattached.discard(owner)
        self._served.add((owner.container_id, owner.ifname))
        self._pools.setdefault((owner.container_id, owner.ifname), set()).add(pool)
        skipped = self._conflicts.get(pool) or set()
        for _ in range(MAX_CONFLICTS):
            claim = _Claim(PodOwner(*owner, self._node), requested, replica, skipped)
            await self._writer.change(pool, partial(self._take, owner, claim))
            ip = claim.address.ip
            try:
                if not (claim.new and probe is not None and await probe(claim.address)):
                    return claim.address
            except OSError as error:
                raise PoolError(f"failed to check that IP {ip} is unused: {error}") from error
            logger.warning("Another host answers ARP for %s of IPPool %s", ip, pool)
            await self._writer.change(pool, claim.undo)
            if requested is not None or claim.reserved:
                break
            if not skipped:
                self._conflicts.put(pool, skipped)
            skipped.add(int(ip))
        raise PoolError(f"another host answers ARP for IP {ip} of IPPool {pool}: remove the address from it")

    def _take(self, owner: Owner, claim: _Claim, pool: Allocations) -> None:
        """Apply a claim, after releasing the addresses of the Pod's former sandboxes on this Node.

        After a reboot, the runtime may send no DEL for them. Sandboxes that this agent served are skipped,
        because their ADD may still be running.
        """
        former = [
            number
            for number, entry in pool.entries.items()
            if (pod := entry.owner.pod) and pod.name == owner.pod
            if (pod.namespace, pod.node_name) == (owner.namespace, self._node)
            and pod.container_id != owner.container_id
            and (pod.container_id, pod.if_name) not in self._served
            and not self._is_in_use(Owner(pod.namespace, pod.name, pod.container_id, pod.if_name))
        ]
        for number in former:
            pool.assign(number, None, pool.entries[number].owner.stateful_set)
        claim.take(pool)

    async def allocate_per_family(
        self,
        pools: Sequence[str],
        owner: Owner,
        requested: IPAddress | None = None,
        *,
        replica: StatefulSetOwner | None = None,
        probe: Probe | None = None,
    ) -> list[PoolAddress]:
        """Allocate an address of each IP family in ``pools``, from its first pool that is not exhausted."""
        if len(pools) > MAX_POOLS:
            raise PoolError(f"{len(pools)} IPPools are named for one interface: name at most {MAX_POOLS}")
        if len(pools) == 1:  # saves a read
            return [await self.allocate(pools[0], owner, requested, replica=replica, probe=probe)]
        families: dict[int, dict[str, bool]] = {}  # whether each pool has an address for this owner already

        def inspect(pool: Allocations) -> None:
            reserved = replica and any(e.owner.stateful_set == replica for e in pool.entries.values())
            owned = _owned(pool, owner.container_id, owner.ifname)
            families.setdefault(pool.gateway.version, {})[pool.name] = bool(reserved or owned)

        for name in pools:
            _check_name(name)
            await self._writer.change(name, inspect)
        if requested is not None and len(families.get(requested.version, ())) != 1:
            raise PoolError(
                "specifying an IP restricts the selection to exactly one IPPool of that corresponding "
                f"IP family; configured IPPools: [{', '.join(pools)}]"
            )
        addresses = []
        for version, candidates in sorted(families.items()):
            fixed = requested if requested is not None and requested.version == version else None
            for name in sorted(candidates, key=candidates.__getitem__, reverse=True):
                with suppress(PoolExhausted):
                    addresses.append(await self.allocate(name, owner, fixed, replica=replica, probe=probe))
                    break
            else:
                raise PoolExhausted(
                    f"failed to allocate IPv{version} address for Pod {owner.namespace}/{owner.pod}: "
                    f"all IPPools exhausted: add a range to one of {', '.join(candidates)}"
                )
        if len(vlans := sorted({address.vlan for address in addresses} - {0})) > 1:
            raise PoolError(
                f"IPPools have conflicting VLAN IDs {vlans[0]} and {vlans[1]} for dual-stack allocation"
            )
        return addresses

    async def release(self, owner: Owner) -> None:
        """Release the owner's addresses in all pools. Only its container ID and interface name count."""
        key = owner.container_id, owner.ifname

        def free(pool: Allocations) -> None:
            for number in _owned(pool, *key):
                pool.assign(number, None, pool.entries[number].owner.stateful_set)

        await self._list_once()
        for name in sorted(self._pools.get(key, ())):
            with suppress(PoolNotFound):
                await self._writer.change(name, free)
        self._pools.pop(key, None)
        self._served.discard(key)

    async def release_sandbox(self, container_id: str) -> None:
        """Release the addresses of all interfaces of a deleted sandbox."""
        await self._list_once()
        for key in [key for key in self._pools if key[0] == container_id]:
            await self.release(Owner("", "", *key))

    async def _list_once(self) -> None:
        if not self._listed:
            await self.owners()

    async def owners(self) -> set[Owner]:
        """Read the owners of all addresses that are allocated on this Node."""
        try:
            pools = await list_pools(self._client)
        except (ApiError, ConnectionFailed) as error:
            raise PoolError(f"failed to list IPPools: {error}") from error
        found = set()
        for pool in pools:
            for entry in pool.status.ip_addresses:
                if (pod := entry.owner.pod) and pod.node_name in ("", self._node):
                    self._pools.setdefault((pod.container_id, pod.if_name), set()).add(pool.metadata.name)
                    if pod.node_name:
                        found.add(Owner(pod.namespace, pod.name, pod.container_id, pod.if_name))
        self._listed = True
        return found

    async def release_leaked(self, is_in_use: Callable[[Owner], bool]) -> None:
        """Release the addresses of owners that are in use neither now nor at the previous call.

        Calls must be further apart than a CNI ADD can take.
        """
        unattached = {owner for owner in await self.owners() if not is_in_use(owner)}
        for owner in unattached:
            if owner in self._unattached:
                logger.info("Releasing the IPPool addresses of a former sandbox of %s/%s", *owner[:2])
                await self.release(owner)
        self._unattached = unattached


def _check_name(pool: str) -> None:
    if not _POOL_NAME.fullmatch(pool):
        raise PoolError(f"{pool[:80]!r} is not a valid IPPool name: correct the list of pools")
