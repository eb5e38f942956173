"""Validate IPPools: ranges lie in the subnet, overlap no other pool and stay. A pool in use stays too."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable
from typing import Annotated

import msgspec

from apis.antrea import ippools
from apis.gojson import Named, unmarshal
from apis.gojson.objects import ObjectMeta, V1Beta1
from apis.ippools import DisjointRanges
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from client.errors import ApiError, ConnectionFailed
from client.ippools import list_pools
from client.rest import RestClient
from controller.core.admission.pools import (
    IPRange,
    Refused,
    SubnetInfo,
    changed_subnet_fields,
    checked_ranges,
    range_removal_error,
)
from controller.core.informers.tables import Table

LIST_TIMEOUT = 2.0  # seconds; kube-apiserver waits 5 for a webhook


class IPPoolSpec(V1Beta1):
    ip_ranges: list[IPRange] | None = None
    subnet_info: SubnetInfo | None = None


class IPAddressState(V1Beta1):
    ip_address: Annotated[str | None, Named("string")] = msgspec.field(name="ipAddress", default=None)
    phase: str | None = None


class IPPoolStatus(V1Beta1):
    ip_addresses: list[IPAddressState] | None = None


class IPPool(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: IPPoolSpec | None = None
    status: IPPoolStatus | None = None

    @property
    def ranges(self) -> list[IPRange]:
        return (self.spec.ip_ranges if self.spec else None) or []

    @property
    def subnet(self) -> SubnetInfo | None:
        return self.spec.subnet_info if self.spec else None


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
    if refusal:
        return refused(refusal)
    return Verdict(True, warnings=_subnet_warnings(old, new)) if request.operation == "UPDATE" else ALLOWED


def _subnet_warnings(old: IPPool, new: IPPool) -> tuple[str, ...]:
    entries = (old.status.ip_addresses if old.status else None) or []
    in_use = any(entry.phase not in (ippools.RESERVED, ippools.PREALLOCATED) for entry in entries)
    if not (in_use and (fields := changed_subnet_fields(old.subnet, new.subnet))):
        return ()
    return (
        f"running Pods keep the old subnetInfo ({fields}) of this IPPool, and may not reach new Pods or the "
        "gateway: recreate the Pods in status.ipAddresses",
    )


def _refusal(pool: IPPool) -> str | None:
    try:
        checked_ranges(pool.ranges, pool.subnet or SubnetInfo())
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
        return self._check_overlap(request.name, checked_ranges(added, None), verdict) if added else verdict

    async def _check_overlap(self, name: str, added: DisjointRanges, otherwise: Verdict) -> Verdict:
        try:
            async with asyncio.timeout(LIST_TIMEOUT):  # the cache may lack a pool of the same manifest
                pools = await list_pools(self._client)
        except (ApiError, ConnectionFailed, TimeoutError, msgspec.DecodeError):
            pools = list(self._cache.objects.values())
        others = [pool for pool in pools if pool.metadata.name != name]
        return await asyncio.to_thread(_overlap_refusal, added, others) or otherwise


def _overlap_refusal(added: DisjointRanges, others: Iterable[ippools.IPPool]) -> Verdict | None:
    for pool in others:
        for other in pool.spec.ranges():
            if (mine := added.overlapping(other)) is not None:
                return refused(
                    f"range [{mine.text}] overlaps with range [{other.text}] of IPPool {pool.metadata.name}"
                )
    return None
