"""Decode Egresses, ExternalIPPools and the gossip key Secret into the fields that the agent needs.

Nodes are watched by ``agent.core.nodes.controller``.
"""

from __future__ import annotations

import base64
import binascii
import ipaddress

import msgspec

from agent.features.egress.model import Bandwidth, Subnet
from agent.net.model import IPAddress
from apis import labels
from apis.antrea.codec import EGRESSES, EXTERNAL_IP_POOLS
from apis.antrea.egresses import EgressStatus
from apis.quantity import whole

KEY_SECRET = "antrea-memberlist-keys"
KEY_LENGTHS = (16, 24, 32)  # bytes, of AES-128 to AES-256
MOST_KBPS = 0xFFFFFFFF  # the maximum rate of a meter


class Egress(msgspec.Struct, frozen=True, gc=False):
    """The agent's view of an Egress. The selected Pods come from its EgressGroup."""

    name: str
    uid: str
    version: str
    created: str  # RFC 3339: texts sort by age
    text: str  # the address as it is written, which is what the ring hashes; empty: none yet
    pool: str  # empty for a statically configured IP
    bandwidth: Bandwidth | None
    status: EgressStatus

    @property
    def ip(self) -> IPAddress | None:
        return ipaddress.ip_address(self.text) if self.text else None

    @property
    def age(self) -> tuple[str, str]:
        """Sort key: oldest first, then by name."""
        return self.created, self.name


def read_egress(raw: bytes | msgspec.Raw) -> Egress:
    egress = EGRESSES.object(raw)
    metadata, spec = egress.metadata, egress.spec
    bandwidth = None
    if spec.bandwidth is not None:
        bandwidth = Bandwidth(_kilobits(spec.bandwidth.rate), _kilobits(spec.bandwidth.burst))
    address = spec.egress_ip
    if address:
        ipaddress.ip_address(address)
    if spec.external_ip_pool and _refused(egress.status):
        address = ""  # already allocated, or outside the pool
    return Egress(
        metadata.name,
        metadata.uid,
        metadata.resource_version,
        metadata.creation_timestamp,
        address,
        spec.external_ip_pool,
        bandwidth,
        egress.status or EgressStatus(),
    )


def _refused(status: EgressStatus | None) -> bool:
    conditions = status.conditions if status is not None else None
    return any(each.type == "IPAllocated" and each.status == "False" for each in conditions or ())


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
    gateway = ipaddress.ip_address(info.gateway)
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
