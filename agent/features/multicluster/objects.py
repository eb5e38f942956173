"""Decode Gateways and ClusterInfoImports."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

import msgspec

from agent.config.multicluster import Multicluster
from agent.features.multicluster.model import LocalGateway, Peer, RemoteGateway
from agent.host.wireguard import PUBLIC_KEY
from apis.kubernetes.meta import AnnotatedMeta
from apis.multicluster import guarded, names
from apis.multicluster.details import MAX_POD_CIDRS, cluster_details
from apis.multicluster.tunnels import tunnel_address


class _WireGuard(msgspec.Struct, rename="camel"):
    public_key: str = ""


class _GatewayInfo(msgspec.Struct):
    gateway_ip: str = msgspec.field(name="gatewayIP")


class _Gateway(_GatewayInfo, rename="camel"):
    metadata: AnnotatedMeta
    internal_ip: str = msgspec.field(name="internalIP")
    service_cidr: str = msgspec.field(default="", name="serviceCIDR")
    wire_guard: _WireGuard | None = None


class _ClusterInfo(msgspec.Struct, rename="camel"):
    cluster_id: str = msgspec.field(name="clusterID")
    service_cidr: str = msgspec.field(default="", name="serviceCIDR")
    pod_cidrs: list[str] | None = msgspec.field(default=None, name="podCIDRs")
    gateway_infos: list[_GatewayInfo] | None = None
    wire_guard: _WireGuard | None = None


class _Import(msgspec.Struct):
    metadata: AnnotatedMeta
    spec: _ClusterInfo


def _networks(*texts: str) -> tuple[IPv4Network, ...]:
    """Parse CIDRs, skipping empty entries and IPv6. Raises ValueError."""
    if len(texts) > MAX_POD_CIDRS:
        raise ValueError(f"it has {len(texts)} podCIDRs; the limit is {MAX_POD_CIDRS}")
    return tuple(IPv4Network(text, strict=False) for text in texts if text and ":" not in text)


def read_gateway(raw: bytes | msgspec.Raw) -> LocalGateway:
    """Decode a Gateway. Raises ValueError."""
    gateway = msgspec.json.decode(raw, type=_Gateway)
    return LocalGateway(
        gateway.metadata.name,
        IPv4Address(gateway.gateway_ip),
        IPv4Address(gateway.internal_ip),
        next(iter(_networks(gateway.service_cidr)), None),
        (gateway.metadata.annotations or {}).get(names.ELECTED) == "true",
        gateway.wire_guard.public_key if gateway.wire_guard else "",
        gateway.metadata.uid,
    )


def read_peer(config: Multicluster, raw: bytes | msgspec.Raw) -> Peer | None:
    """Decode a ClusterInfoImport. Raises ValueError.

    A refused cluster has only guarded ranges; without any, return None.
    With WireGuard, gateways without a valid key are left out.
    """
    imported = msgspec.json.decode(raw, type=_Import)
    spec, annotations = imported.spec, imported.metadata.annotations or {}
    path = annotations.get(names.PATH, names.TRANSLATED)
    created, dropped = imported.metadata.creation_timestamp or "", guarded.decode(annotations)
    if path not in (names.DIRECT, names.TRANSLATED):
        # Direct, because it needs no NAT flows.
        return Peer(spec.cluster_id, True, (), (), created=created, guarded=dropped) if dropped else None
    details = cluster_details(annotations)
    if path == names.DIRECT:
        if details is None:
            raise ValueError(f"a direct path needs the annotation {names.CLUSTER_DETAILS}")
        ranges, services = _networks(*details.pod_cidrs), _networks()
        keys = {IPv4Address(each.gateway_ip): each.public_key for each in details.gateways}
    else:
        ranges = services = _networks(spec.service_cidr)
        if config.enable_pod_to_pod_connectivity:
            ranges += _networks(*spec.pod_cidrs or ())
        key = spec.wire_guard.public_key if spec.wire_guard else ""
        keys = {IPv4Address(each.gateway_ip): key for each in (spec.gateway_infos or ())[:1]}
    gateways = []
    for ip, key in sorted(keys.items()):
        if not config.encrypted:
            gateways.append(RemoteGateway(ip, ip))
        elif PUBLIC_KEY.fullmatch(key):
            gateways.append(RemoteGateway(ip, services[0][0] if services else tunnel_address(ip), key))
    return Peer(
        spec.cluster_id, path == names.DIRECT, ranges, tuple(gateways), details is not None, created, dropped
    )
