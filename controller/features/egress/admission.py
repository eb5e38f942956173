"""Validate Egresses: address lists, destinations, bandwidth, and whether each pool contains its IP."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterator
from contextlib import suppress

import msgspec
from msgspec import MsgspecError

from apis.addresses import IPAddress, IPNetwork, parse_cidr
from apis.antrea import egresses
from apis.antrea.egresses import MAX_ADDRESSES, MAX_CIDRS, Address
from apis.gojson import unmarshal
from apis.gojson.objects import IPBlock, LabelSelector, ObjectMeta, V1Beta1
from apis.quantity import problem_with_quantity
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from client.errors import ApiError, ConnectionFailed
from controller.features.egress.externalips.known_pools import ExternalIPPools, LivePoolReader, Ranges
from controller.features.egress.externalips.pool import parsed

SELECTS_NO_PODS = "spec.appliedTo is empty and selects no Pods; podSelector: {} selects all"


class Bandwidth(V1Beta1):
    rate: str | None = None
    burst: str | None = None


class AppliedTo(V1Beta1):
    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    groups: list[str] | None = None


class EgressSpec(V1Beta1):
    applied_to: AppliedTo | None = None
    egress_ip: str | None = msgspec.field(name="egressIP", default=None)
    egress_ips: list[str] | None = msgspec.field(name="egressIPs", default=None)
    external_ip_pool: str | None = msgspec.field(name="externalIPPool", default=None)
    external_ip_pools: list[str] | None = msgspec.field(name="externalIPPools", default=None)
    bandwidth: Bandwidth | None = None
    destinations: list[IPBlock] | None = None

    @property
    def address(self) -> tuple[str, str]:
        """The IP and the pool in the singular fields."""
        return self.egress_ip or "", self.external_ip_pool or ""

    @property
    def addresses(self) -> tuple[Address, ...]:
        ip, pool = self.address
        return egresses.EgressSpec(
            egress_ip=ip,
            external_ip_pool=pool,
            egress_ips=tuple(self.egress_ips or ()),
            external_ip_pools=tuple(self.external_ip_pools or ()),
        ).addresses

    @property
    def selects_no_pods(self) -> bool:
        """Whether appliedTo is empty. Unlike an empty label selector, that selects no Pods."""
        return self.applied_to in (None, AppliedTo())


class Egress(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: EgressSpec | None = None


class EgressRules:
    def __init__(self, known: ExternalIPPools, now: LivePoolReader) -> None:
        self._known = known
        self._now = now

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        if request.operation not in ("CREATE", "UPDATE"):
            return ALLOWED
        new = unmarshal(request.object, Egress) if request.object else Egress()
        old = unmarshal(request.old, Egress) if request.old else Egress()
        name = (new.metadata.name or "") if new.metadata else ""
        spec, stored = new.spec or EgressSpec(), old.spec or EgressSpec()
        if refusal := spec_refusal(name, spec, stored):
            return refused(refusal)
        warnings = list(self._warnings(spec))
        passed = Verdict(True, warnings=warnings) if warnings else ALLOWED
        # An unchanged IP is not checked, so that the Egress stays editable after its pool changes.
        unchanged = set(stored.addresses)
        doubtful = {
            index: each
            for index, each in enumerate(spec.addresses)
            if all(each) and each not in unchanged and pool_refusal(*each, self._known.of(each.pool))
        }
        return self._check_live_pools(spec, doubtful, passed) if doubtful else passed

    async def _check_live_pools(
        self, spec: EgressSpec, doubtful: dict[int, Address], passed: Verdict
    ) -> Verdict:
        """Check the addresses, given by index, that the cached pools do not contain. The cache may lag."""
        pools = {each.pool for each in doubtful.values()}
        ranges = dict(zip(pools, await asyncio.gather(*map(self._live_ranges, pools)), strict=True))
        for index, (ip, pool) in doubtful.items():
            if refusal := pool_refusal(ip, pool, ranges[pool]):
                if spec.egress_ips:
                    refusal = (
                        f"spec.egressIPs[{index}]: {refusal}; use an IP of spec.externalIPPools[{index}] "
                        f'({pool}), or "" to allocate one'
                    )
                return refused(refusal)
        return passed

    async def _live_ranges(self, pool: str) -> Ranges | None:
        try:
            return await self._now.of(pool)
        except (ApiError, ConnectionFailed, MsgspecError):
            return self._known.of(pool)

    def _warnings(self, spec: EgressSpec) -> Iterator[str]:
        if spec.selects_no_pods:
            yield SELECTS_NO_PODS
        if (ip := parsed(spec.egress_ip or "")) and (problem := _ip_problem(spec.egress_ip or "", ip)):
            yield f"spec.egressIP: {problem}"  # only the lists refuse it, because releases accepted it here
        first_index: dict[int, int] = {}  # by IP version
        for index, block in enumerate(spec.destinations or ()):
            with suppress(ValueError):
                first_index.setdefault(parse_cidr(block.cidr or "").network.version, index)
        for version, index in first_index.items():
            if not any(self._can_have_version(each, version) for each in set(spec.addresses)):
                yield (
                    f"spec.destinations[{index}].cidr is IPv{version}, but the Egress can have no "
                    f"IPv{version} address; add one or remove the destination"
                )

    def _can_have_version(self, address: Address, version: int) -> bool:
        if ip := parsed(address.ip):
            return ip.version == version
        ranges = self._known.of(address.pool)
        return ranges is None or any(each.whole.first.version == version for each in ranges)


def spec_refusal(name: str, spec: EgressSpec, stored: EgressSpec | None = None) -> str | None:
    """Return the first error that does not depend on other objects.

    Errors that the ``stored`` spec has too are tolerated, so that users and the controller can update it.
    """
    tolerated = set(_spec_errors(name, stored)) if stored else set()
    return next((error for error in _spec_errors(name, spec) if error not in tolerated), None)


def _spec_errors(name: str, spec: EgressSpec) -> Iterator[str]:
    if spec.egress_ips or spec.external_ip_pools:
        yield from _list_errors(spec)
    elif [] in (spec.egress_ips, spec.external_ip_pools) and not any(spec.address):
        yield "spec.egressIPs and spec.externalIPPools have no entries; add an IP or a pool"
    if spec.destinations is not None:
        yield from _destination_errors(spec.destinations)
    if refusal := _bandwidth_refusal(name, spec.bandwidth):
        yield refusal


def _list_errors(spec: EgressSpec) -> Iterator[str]:
    ips, pools = spec.egress_ips or [], spec.external_ip_pools or []
    longest = "spec.egressIPs" if len(ips) > len(pools) else "spec.externalIPPools"
    if any(spec.address):
        singular = "spec.egressIP" if spec.egress_ip else "spec.externalIPPool"
        yield f"{singular} cannot be combined with {longest}; move its value into the lists"
    if (count := max(len(ips), len(pools))) > MAX_ADDRESSES:
        yield f"{longest} has {count} entries, but the limit is {MAX_ADDRESSES}; remove some"
        return
    seen = set()
    for index, (text, pool) in enumerate(spec.addresses):
        field, ip = f"spec.egressIPs[{index}]", parsed(text)
        if index < len(pools) and not pool:
            yield f"spec.externalIPPools[{index}] is empty; name an ExternalIPPool"
        elif pools and not pool:
            yield (
                f"{field} has no pool, because spec.externalIPPools is shorter; "
                "add its pool, or remove the entry from both lists"
            )
        elif not text and not pool:
            yield f"{field} is empty and has no pool to allocate from; set an IP or spec.externalIPPools"
        if text and ip is None:
            yield f"{field}: {text!r} is not an IP address; correct it"
        elif text and ip in seen:
            yield f"{field}: {ip} is a duplicate; list each IP once"
        elif ip and (problem := _ip_problem(text, ip)):
            yield f"{field}: {problem}"
        seen.add(ip)


def _ip_problem(text: str, ip: IPAddress) -> str | None:
    if ip.version == 4 and ":" in text:
        return f"{text} is an IPv4-mapped IPv6 address; write it as {ip}"
    if ip.is_unspecified or ip.is_multicast or ip.is_loopback:
        return f"{ip} cannot be a source address; use a unicast address of your network"
    return None


def _destination_errors(blocks: list[IPBlock]) -> Iterator[str]:
    if not blocks:
        yield "spec.destinations is empty; add a CIDR, or omit the field to select all destinations"
    if (count := sum(1 + len(block.except_ or ()) for block in blocks)) > MAX_CIDRS:
        yield (
            f"spec.destinations has {count} CIDRs including exceptions, but the limit is {MAX_CIDRS}; "
            "merge or remove some"
        )
        return
    cidrs: set[IPNetwork] = set()
    for index, block in enumerate(blocks):
        field, cidr = f"spec.destinations[{index}]", block.cidr or ""
        if error := _cidr_error(cidr, cidrs):
            yield f"{field}.cidr: {error}"
            continue
        exceptions: set[IPNetwork] = set()
        for position, text in enumerate(block.except_ or ()):
            if error := _cidr_error(text, exceptions, parse_cidr(cidr).network):
                yield f"{field}.except[{position}]: {error}"


def _cidr_error(text: str, seen: set[IPNetwork], parent: IPNetwork | None = None) -> str | None:
    """Return the error in one CIDR of a list. A valid CIDR is added to ``seen``."""
    try:
        cidr = parse_cidr(text)
    except ValueError:
        return f"{text!r} is not a CIDR; write an address and a prefix length, such as 192.0.2.0/24"
    if cidr.is_mapped:
        return f"{text} is an IPv4-mapped IPv6 range; write it as an IPv4 CIDR"
    network = cidr.network
    if network in seen:
        return f"{network} is a duplicate; list each CIDR once"
    if parent and not (network.network_address in parent and network.prefixlen > parent.prefixlen):
        return f"{text} is not strictly inside {parent}; use a smaller range within it"
    seen.add(network)
    return None


def pool_refusal(address: str, pool: str, ranges: Ranges | None) -> str | None:
    """Return an error unless the pool contains the IP. ``ranges`` is None for a missing pool."""
    if (wanted := parsed(address)) is None:
        return f"IP {address} is not valid"
    if ranges is None:
        return f"ExternalIPPool {pool} does not exist"
    if not any(found.admits(wanted) for found in ranges):
        return f"IP {address} is not within the IP range"
    return None


def _bandwidth_refusal(name: str, bandwidth: Bandwidth | None) -> str | None:
    if bandwidth is None:
        return None
    for noun, text in (("Rate", bandwidth.rate or ""), ("Burst", bandwidth.burst or "")):
        problem = problem_with_quantity(text)
        if problem is not None:
            return f"{noun} {text} in Egress {name} is invalid: {problem}"
    return None
