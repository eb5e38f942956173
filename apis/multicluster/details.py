"""The JSON annotations that describe a member cluster and its gateways. Unknown fields are ignored."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import Annotated, TypeVar

import msgspec

from apis.multicluster import names

MAX_LENGTH = 256 * 1024  # Kubernetes' limit for all annotations of an object
MAX_GATEWAYS = 16
MAX_POD_CIDRS = 1024
MAX_PEERS = 2048

T = TypeVar("T")
Text = Annotated[str, msgspec.Meta(max_length=253)]
UInt16 = Annotated[int, msgspec.Meta(ge=0, le=65535)]


class GatewayDetails(msgspec.Struct, frozen=True, rename="camel"):
    name: Text
    gateway_ip: Text = msgspec.field(name="gatewayIP")
    public_key: Text = ""

    def __post_init__(self) -> None:
        IPv4Address(self.gateway_ip)


class _Tunnel(msgspec.Struct, frozen=True, rename="camel", kw_only=True):
    """Tunnel settings. They are empty or 0 until an agent has reported them."""

    version: int = 1
    tunnel_type: Text = ""
    tunnel_port: UInt16 = 0
    mtu: UInt16 = 0
    encryption: Text = ""


class ClusterDetails(_Tunnel, frozen=True, kw_only=True):
    """The CLUSTER_DETAILS annotation. Only members that run antrea-py have it."""

    pod_cidrs: Annotated[tuple[Text, ...], msgspec.Meta(max_length=MAX_POD_CIDRS)] = msgspec.field(
        name="podCIDRs", default=()
    )
    gateways: Annotated[tuple[GatewayDetails, ...], msgspec.Meta(max_length=MAX_GATEWAYS)] = ()

    def __post_init__(self) -> None:
        for cidr in self.pod_cidrs:
            IPv4Network(cidr)


class PeerReport(msgspec.Struct, frozen=True, rename="camel"):
    """The result of probing one gateway of another cluster."""

    cluster_id: Text = msgspec.field(name="clusterID")
    gateway_ip: Text = msgspec.field(name="gatewayIP")
    reachable: bool = False
    round_trip_milliseconds: float | None = None
    mtu: UInt16 | None = None  # the largest Pod packet that passes, up to the Pod MTU; None if not measured


class GatewayReport(_Tunnel, frozen=True, kw_only=True):
    """The GATEWAY_REPORT annotation, which an agent writes on its own Gateway."""

    live_gateways: Annotated[tuple[Text, ...], msgspec.Meta(max_length=MAX_GATEWAYS)] = ()
    peers: Annotated[tuple[PeerReport, ...], msgspec.Meta(max_length=MAX_PEERS)] = ()
    time: Text = ""  # RFC 3339


def encode(value: object) -> str:
    return msgspec.json.encode(value, order="deterministic").decode()


def decode(annotations: Mapping[str, str] | None, key: str, type_: type[T]) -> T | None:
    """Decode a JSON annotation. Returns None if it is absent; raises ValueError if it is invalid."""
    text = (annotations or {}).get(key)
    if text is None:
        return None
    if len(text) > MAX_LENGTH:
        raise ValueError(f"the annotation {key} is longer than {MAX_LENGTH} characters")
    try:
        return msgspec.json.decode(text, type=type_)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        raise ValueError(f"the annotation {key} is invalid: {error}") from None


def cluster_details(annotations: Mapping[str, str] | None) -> ClusterDetails | None:
    return decode(annotations, names.CLUSTER_DETAILS, ClusterDetails)


def gateway_report(annotations: Mapping[str, str] | None) -> GatewayReport | None:
    return decode(annotations, names.GATEWAY_REPORT, GatewayReport)
