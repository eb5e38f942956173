"""Decode Egresses, ExternalIPPools and the gossip key Secret into the fields that the agent needs.

Nodes are watched by ``agent.core.nodes.controller``.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterable

import msgspec

from agent.features.egress.model import Bandwidth, Subnet, parse_ip
from agent.features.egress.placement import Claim
from agent.net.model import IPAddress
from apis import labels
from apis.antrea.codec import EGRESSES, EXTERNAL_IP_POOLS
from apis.antrea.egresses import Address, EgressSpec, EgressStatus
from apis.egress_routes import ALL_DESTINATIONS, Destination, parse_destinations
from apis.quantity import whole

KEY_SECRET = "antrea-memberlist-keys"
KEY_LENGTHS = (16, 24, 32)  # bytes, of AES-128 to AES-256
MOST_KBPS = 0xFFFFFFFF  # the maximum rate of a meter


class Egress(msgspec.Struct, frozen=True, gc=False):
    """An Egress with one of its addresses; see ``by_address``. Its Pods come from its EgressGroup."""

    name: str
    uid: str
    version: str
    created: str  # RFC 3339: texts sort by age
    text: str  # the address as it is written, which is what the ring hashes; empty: none yet
    pool: str  # empty for a statically configured IP
    bandwidth: Bandwidth | None
    status: EgressStatus
    listed: tuple[Address, ...] = ()  # all addresses, if the spec has them in lists
    destinations: tuple[Destination, ...] = ALL_DESTINATIONS
    strict: bool = False
    is_basic: bool = True  # see ``EgressSpec.is_basic``

    @property
    def ip(self) -> IPAddress | None:
        return parse_ip(self.text) if self.text else None

    @property
    def packed(self) -> bytes:
        return parse_ip(self.text).packed if self.text else b""

    @property
    def key(self) -> str:
        """Identifies this address of this Egress."""
        return f"{self.name}/{self.text}" if self.listed else self.name

    @property
    def holder(self) -> str:
        """The Node that the status names for this address."""
        return self.status.assignment(self.text).egress_node if self.listed else self.status.egress_node

    @property
    def age(self) -> tuple[str, str]:
        """Sort key: oldest first, then by name."""
        return self.created, self.name


def by_address(egresses: Iterable[Egress]) -> dict[str, Egress]:
    """Return one Egress for each address, by key. Addresses are placed, moved and reported one by one.

    The result is ordered oldest first, so that nothing depends on the order in which the Egresses arrived.
    """
    found = {}
    for egress in sorted(egresses, key=lambda egress: egress.age):
        found[egress.key] = egress
        for address in egress.listed:
            text = "" if egress.status.is_refused(address) else address.ip
            each = msgspec.structs.replace(egress, text=text, pool=address.pool)
            found[each.key] = each
    return found


def claims_of(egresses: Iterable[Egress]) -> list[Claim]:
    """Return the addresses that need a Node, given one Egress for each address."""
    return [
        Claim(each.key, each.text, each.pool, each.created) for each in egresses if each.text and each.pool
    ]


def read_egress(raw: bytes | msgspec.Raw) -> Egress:
    """Decode an Egress, with its first address. Raises ValueError."""
    egress = EGRESSES.object(raw)
    metadata, spec, status = egress.metadata, egress.spec, egress.status or EgressStatus()
    bandwidth = None
    if spec.bandwidth is not None:
        bandwidth = Bandwidth(_kilobits(spec.bandwidth.rate), _kilobits(spec.bandwidth.burst))
    addresses = _with_allocated_ips(spec, status)
    for ip, _ in addresses:
        if ip:
            parse_ip(ip)
    first = addresses[0]
    return Egress(
        metadata.name,
        metadata.uid,
        metadata.resource_version,
        metadata.creation_timestamp,
        "" if status.is_refused(first) else first.ip,
        first.pool,
        bandwidth,
        status,
        addresses if spec.has_lists else (),
        parse_destinations(spec),
        spec.strict_enforcement,
        spec.is_basic,
    )


def _with_allocated_ips(spec: EgressSpec, status: EgressStatus) -> tuple[Address, ...]:
    """Fill the entries that a reapplied manifest has emptied, until the controller writes them again."""
    addresses = list(spec.addresses)
    written = {each.ip for each in addresses}
    for index, (address, ip) in enumerate(zip(spec.addresses, status.allocated_ips or (), strict=False)):
        if address.pool and not address.ip and ip not in written and not status.is_refused(address):
            addresses[index] = Address(ip, address.pool)
    return tuple(addresses)


def _kilobits(text: str) -> int:
    """Convert a quantity of bits to kilobits, rounding down as Antrea v2.7 does."""
    return max(0, min(MOST_KBPS, whole(text) // 1000))


class Pool(msgspec.Struct, frozen=True, gc=False):
    """An ExternalIPPool's Node selector and subnet. ``subnet`` is None for the Nodes' own subnet."""

    selector: labels.Selector
    subnet: Subnet | None


def read_pool(raw: bytes | msgspec.Raw) -> Pool:
    spec = EXTERNAL_IP_POOLS.object(raw).spec
    selector = labels.from_label_selector(spec.node_selector, "spec.nodeSelector") or labels.EVERYTHING
    info = spec.subnet_info
    if info is None:
        return Pool(selector, None)
    gateway = parse_ip(info.gateway)
    if not 0 <= info.prefix_length <= gateway.max_prefixlen:
        raise ValueError(f"spec.subnetInfo.prefixLength is {info.prefix_length}, which {gateway} cannot have")
    return Pool(selector, Subnet(gateway, info.prefix_length, info.vlan))


class _Secret(msgspec.Struct):
    data: dict[str, str] | None = None


_decode_secret = msgspec.json.Decoder(_Secret).decode


def read_key(raw: bytes | msgspec.Raw) -> bytes:
    """Return the first gossip encryption key in the Secret (one per line). Errors never include the key."""
    try:
        text = base64.b64decode((_decode_secret(raw).data or {}).get("keys", ""), validate=True)
        key = base64.b64decode(text.split(b"\n")[0].strip(), validate=True)
    except (binascii.Error, msgspec.DecodeError):
        raise ValueError("its data has no `keys` in base64, one on each line") from None
    if len(key) not in KEY_LENGTHS:
        raise ValueError(f"its first key has {len(key)} bytes: it must have 16, 24 or 32")
    return key
