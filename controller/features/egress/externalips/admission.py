"""Validate ExternalIPPools: ranges cannot overlap another pool's, and cannot be removed."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from itertools import islice

from msgspec import MsgspecError

from apis.gojson import unmarshal
from apis.gojson.objects import LabelSelector, ObjectMeta, V1Beta1
from apis.ippools import DisjointRanges
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from client.errors import ApiError, ConnectionFailed
from controller.core.admission.pools import (
    IPRange,
    Refused,
    SubnetInfo,
    changed_subnet_fields,
    checked_ranges,
    range_removal_error,
)
from controller.features.egress.externalips.known_pools import ExternalIPPools, LivePoolReader, Ranges

MOST_WARNINGS = 3  # per pool; kube-apiserver truncates long warnings


class ExternalIPPoolSpec(V1Beta1):
    ip_ranges: list[IPRange] | None = None
    subnet_info: SubnetInfo | None = None
    node_selector: LabelSelector | None = None


class IPPoolUsage(V1Beta1):
    used: int | None = None


class ExternalIPPoolStatus(V1Beta1):
    usage: IPPoolUsage | None = None


class ExternalIPPool(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: ExternalIPPoolSpec | None = None
    status: ExternalIPPoolStatus | None = None

    @property
    def name(self) -> str:
        return (self.metadata.name or "") if self.metadata else ""

    @property
    def ranges(self) -> list[IPRange]:
        return (self.spec.ip_ranges if self.spec else None) or []

    @property
    def subnet(self) -> SubnetInfo | None:
        return self.spec.subnet_info if self.spec else None


class ExternalIPPoolRules:
    def __init__(self, known: ExternalIPPools, now: LivePoolReader) -> None:
        self._known = known
        self._now = now

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        if request.operation not in ("CREATE", "UPDATE"):
            return ALLOWED
        new = unmarshal(request.object, ExternalIPPool) if request.object else ExternalIPPool()
        old = unmarshal(request.old, ExternalIPPool) if request.old else ExternalIPPool()
        try:
            ranges = checked_ranges(new.ranges, new.subnet)
        except Refused as error:
            return refused(str(error))
        removal = range_removal_error(old.ranges, new.ranges) if request.operation == "UPDATE" else None
        allowed = Verdict(True, warnings=warnings(ranges) + _subnet_warnings(old, new))
        return self._among_others(new.name, ranges, refused(removal) if removal else allowed)

    async def _among_others(self, name: str, ranges: DisjointRanges, otherwise: Verdict) -> Verdict:
        """Reject the pool if it overlaps another pool, or else return ``otherwise``."""
        try:
            pools = await self._now.all()
        except (ApiError, ConnectionFailed, MsgspecError):
            pools = self._known.all()
        refusal = overlap_error(name, ranges, pools)
        return refused(refusal) if refusal else otherwise


def _subnet_warnings(old: ExternalIPPool, new: ExternalIPPool) -> list[str]:
    in_use = old.status and old.status.usage and old.status.usage.used
    if not (in_use and (fields := changed_subnet_fields(old.subnet, new.subnet))):
        return []
    return [
        f"the new subnetInfo ({fields}) applies at once to the Egress IPs in use, which can break their "
        "connections: check that the network of every selected Node provides the new subnet"
    ]


def warnings(ranges: DisjointRanges) -> list[str]:
    """Return warnings about CIDRs that are too small to have allocatable IPs."""
    return [
        f"the range {each.text} has no addresses to give, because the first and the last of a CIDR are left "
        "out: write start and end"
        for each in islice((one for one in ranges if one.gives_nothing), MOST_WARNINGS)
    ]


def overlap_error(name: str, ranges: DisjointRanges, pools: Mapping[str, Ranges]) -> str | None:
    """Return an error if a range overlaps another pool."""
    for pool in sorted(pools.keys() - {name}):
        for other in pools[pool]:
            mine = ranges.overlapping(other)
            if mine is not None:
                return f"range [{mine.text}] overlaps with range [{other.text}] of ExternalIPPool {pool}"
    return None
