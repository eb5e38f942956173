"""Read ExternalIPPools from the watch cache or directly from the API server."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple

import msgspec

from apis.addresses import AddressError
from apis.antrea.egresses import ExternalIPPool, Usage
from apis.ippools import PoolRange, parse
from client.errors import ApiError
from client.resources import EXTERNAL_IP_POOLS
from client.rest import RestClient
from controller.core.informers.tables import Table

LOOK_UP_SECONDS: Final = 2.0  # kube-apiserver waits 5 s for a webhook

Ranges = tuple[PoolRange, ...]


# Confirms that a pool is deleted and not just missing from the cache. Called before revoking an IP.
IsGone = Callable[[str], Awaitable[bool]]


class KnownPool(NamedTuple):
    """A cached pool. ``usage`` comes from its status."""

    ranges: Ranges
    usage: Usage | None
    version: str


class _Pools(msgspec.Struct):
    items: list[ExternalIPPool]


class ExternalIPPools(Table[KnownPool]):
    """Caches each ExternalIPPool's ranges and usage."""

    def __init__(self) -> None:
        super().__init__(EXTERNAL_IP_POOLS, "ExternalIPPool", ExternalIPPool, _known)

    def of(self, pool: str) -> Ranges | None:
        """Return the pool's ranges, or None if it does not exist."""
        found = self.objects.get(("", pool))
        return None if found is None else found.ranges

    def all(self) -> dict[str, Ranges]:
        return {name: pool.ranges for (_, name), pool in list(self.objects.items())}

    def usage(self) -> list[tuple[str, int, int]]:
        """Return the name and the used and total addresses of each pool that has a status."""
        pools = list(self.heard.items())
        return [(name, pool.usage.used, pool.usage.total) for (_, name), pool in pools if pool.usage]


class LivePoolReader:
    """Reads pools from the API server, to find those just created, perhaps by the same ``kubectl apply``.

    The methods raise ApiError, ConnectionFailed or MsgspecError.
    """

    def __init__(self, client: RestClient) -> None:
        self._client = client

    async def of(self, pool: str) -> Ranges | None:
        """The ranges of a pool; None if it does not exist."""
        try:
            body = await self._get(EXTERNAL_IP_POOLS.path(pool))
        except ApiError as error:
            if error.reason == "NotFound":  # the object is missing, not the CRD
                return None
            raise
        return _ranges(msgspec.json.decode(body, type=ExternalIPPool))

    async def all(self) -> Mapping[str, Ranges]:
        """The ranges of all pools."""
        return await asyncio.to_thread(_read, await self._get(EXTERNAL_IP_POOLS.path()))

    async def _get(self, path: str) -> bytes:
        return (await self._client.request("GET", path, timeout=LOOK_UP_SECONDS)).body


def _read(body: bytes) -> dict[str, Ranges]:
    return {pool.metadata.name: _ranges(pool) for pool in msgspec.json.decode(body, type=_Pools).items}


def _known(pool: ExternalIPPool) -> KnownPool:
    usage = None if pool.status is None else pool.status.usage
    return KnownPool(_ranges(pool), usage, pool.metadata.resource_version)


def _ranges(pool: ExternalIPPool) -> Ranges:
    found = []
    for written in pool.spec.ip_ranges or ():
        try:
            found.append(parse(written.cidr, written.start, written.end))
        except AddressError:  # stored without validation; skip the range
            continue
    return tuple(found)
