"""Validate IPPools: ranges lie in the subnet, overlap no other pool and stay. A pool in use stays too."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable
from typing import Annotated

import msgspec

from apis.antrea import ippools
from apis.gojson import Named, unmarshal
from apis.ippools import DisjointRanges
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from client.errors import ApiError, ConnectionFailed
from client.ippools import list_pools
from client.rest import RestClient
from controller.core.admission.objects import ObjectMeta, V1Beta1
from controller.core.admission.pools import IPRange, Refused, SubnetInfo, checked_ranges, range_removal_error
from controller.core.informers.tables import Table

LIST_TIMEOUT = 2.0  # seconds; kube-apiserver waits 5 for a webhook


class IPPoolSpec(V1Beta1):
    ip_ranges: list[IPRange] | None = None
    subnet_info: SubnetInfo | None = None


class IPAddressState(V1Beta1):
    ip_address: Annotated[str | None, Named("string")] = msgspec.field(name="ipAddress", default=None)


class IPPoolStatus(V1Beta1):
    ip_addresses: list[IPAddressState] | None = None


class IPPool(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: IPPoolSpec | None = None
    status: IPPoolStatus | None = None

    @property
    def ranges(self) -> list[IPRange]:
        return (self.spec.ip_ranges if self.spec else None) or []


def check(request: AdmissionRequest) -> Verdict:
    new = unmarshal(request.object, IPPool) if request.object else IPPool()
    old = unmarshal(request.old, IPPool) if request.old else IPPool()
    refusal = None
    if request.operation == "CREATE":
        refusal = _refusal(new)
    elif request.operation == "UPDATE":
        refusal = _refusal(new) or range_removal_error(old.ranges, new.ranges)
    elif request.operation == "DELETE" and old.status and old.status.ip_addresses:
        refusal = "IPPool in use cannot be deleted"
    return refused(refusal) if refusal else ALLOWED


def _refusal(pool: IPPool) -> str | None:
    subnet = (pool.spec.subnet_info if pool.spec else None) or SubnetInfo()
    try:
        checked_ranges(pool.ranges, subnet)
    except Refused as error:
        return str(error)
    return None


class _Annotations(msgspec.Struct):
    annotations: dict[str, str | None] | None = None


class _Annotated(msgspec.Struct):
    metadata: _Annotations | None = None


class IPPoolRules:
    """Extends ``check`` to a pool's annotations and to overlaps with other pools."""

    def __init__(self, client: RestClient, cache: Table[ippools.IPPool]) -> None:
        self._client, self._cache = client, cache

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        verdict = check(request)
        if not verdict.allowed or request.operation not in ("CREATE", "UPDATE") or not request.object:
            return verdict
        try:
            metadata = msgspec.json.decode(request.object, type=_Annotated).metadata or _Annotations()
            ippools.parse_limit((metadata.annotations or {}).get(ippools.NAMESPACE_LIMIT, "0") or "")
        except (ippools.PoolError, msgspec.DecodeError) as error:
            return refused(str(error))
        # Only new ranges count, so that pools which already overlap can still be edited.
        existing = {each.text for each in unmarshal(request.old, IPPool).ranges} if request.old else set()
        added = [each for each in unmarshal(request.object, IPPool).ranges if each.text not in existing]
        return self._check_overlap(request.name, checked_ranges(added, None)) if added else ALLOWED

    async def _check_overlap(self, name: str, added: DisjointRanges) -> Verdict:
        try:
            async with asyncio.timeout(LIST_TIMEOUT):  # the cache may lack a pool of the same manifest
                pools = await list_pools(self._client)
        except (ApiError, ConnectionFailed, TimeoutError, msgspec.DecodeError):
            pools = list(self._cache.objects.values())
        others = [pool for pool in pools if pool.metadata.name != name]
        return await asyncio.to_thread(_overlap_verdict, added, others)


def _overlap_verdict(added: DisjointRanges, others: Iterable[ippools.IPPool]) -> Verdict:
    for pool in others:
        for other in pool.spec.ranges():
            if (mine := added.overlapping(other)) is not None:
                return refused(
                    f"range [{mine.text}] overlaps with range [{other.text}] of IPPool {pool.metadata.name}"
                )
    return ALLOWED
