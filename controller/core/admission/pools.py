"""IP range validation shared by ExternalIPPool and IPPool."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from contextlib import suppress

from apis.addresses import AddressError, IPNetwork, from_bytes, to_bytes
from apis.gojson import Int32
from apis.gojson.objects import V1Beta1
from apis.ippools import DisjointRanges, parse


class IPRange(V1Beta1):
    cidr: str | None = None
    start: str | None = None
    end: str | None = None

    @property
    def text(self) -> str:
        return self.cidr or f"{self.start or ''}-{self.end or ''}"


class SubnetInfo(V1Beta1):
    gateway: str | None = None
    prefix_length: Int32 | None = None
    vlan: Int32 | None = None


class Refused(Exception):
    """An IP range or subnet is invalid."""


def checked_ranges(ranges: Iterable[IPRange], subnet: SubnetInfo | None) -> DisjointRanges:
    """Parse a pool's ranges. Raises Refused at the first invalid or overlapping range."""
    network = _network(subnet) if subnet is not None else None
    checked = DisjointRanges()
    for written in ranges:
        try:
            found = parse(written.cidr or "", written.start or "", written.end or "")
        except AddressError as error:
            raise Refused(str(error)) from None
        if network is not None and not (found.whole.first in network and found.whole.last in network):
            assert subnet is not None
            raise Refused(
                f"range [{found.text}] must be a strict subset of the subnet "
                f"{subnet.gateway}/{subnet.prefix_length}"
            )
        other = checked.overlapping(found)
        if other is not None:
            raise Refused(f"range [{found.text}] overlaps with range [{other.text}]")
        checked.add(found)
    return checked


def _network(subnet: SubnetInfo) -> IPNetwork:
    gateway, length = subnet.gateway or "", subnet.prefix_length or 0
    try:
        address = from_bytes(to_bytes(gateway))
    except AddressError:
        raise Refused(f"invalid gateway address {gateway}") from None
    if not 0 < length < address.max_prefixlen:
        raise Refused(f"invalid prefixLength {length}")
    return ipaddress.ip_network((address, length), strict=False)


def range_removal_error(old: Iterable[IPRange], new: Iterable[IPRange]) -> str | None:
    """Return an error if a range's text was changed or removed, because its IPs may be in use."""
    gone = {item.text for item in old} - {item.text for item in new}
    return f"existing IPRanges [{' '.join(sorted(gone))}] cannot be updated or deleted" if gone else None


def changed_subnet_fields(old: SubnetInfo | None, new: SubnetInfo | None) -> str:
    """Return the fields of ``subnetInfo`` that an update changes, separated by commas."""

    def values(subnet: SubnetInfo) -> dict[str, object]:
        gateway: object = subnet.gateway
        with suppress(AddressError):
            gateway = to_bytes(subnet.gateway or "")
        return {"gateway": gateway, "prefixLength": subnet.prefix_length or 0, "vlan": subnet.vlan or 0}

    before, after = values(old or SubnetInfo()), values(new or SubnetInfo())
    return ", ".join(name for name in before if before[name] != after[name])
