"""Read IPPools and write their status. All functions raise ApiError and ConnectionFailed."""

from __future__ import annotations

import msgspec

from apis.antrea.ippools import Allocations, IPPool
from client.resources import IP_POOLS
from client.rest import RestClient
from runtime.pace import paced

_decode = msgspec.json.Decoder(IPPool).decode


class _List(msgspec.Struct):
    items: list[msgspec.Raw]


async def list_pools(client: RestClient) -> list[IPPool]:
    listed = msgspec.json.decode(await client.get(IP_POOLS.path()), type=_List)
    return [_decode(raw) async for raw in paced(listed.items)]


async def read_pool(client: RestClient, name: str) -> IPPool:
    return _decode(await client.get(IP_POOLS.path(name)))


async def write_allocations(client: RestClient, allocations: Allocations) -> None:
    """Store the status if it was edited. Fails with 409 if the pool has changed since it was read."""
    pool, status = allocations.pool, allocations.status()
    if status != pool.status:
        patch = {"metadata": {"resourceVersion": pool.metadata.resource_version}, "status": status}
        await client.patch(IP_POOLS.path(allocations.name, subresource="status"), patch)
