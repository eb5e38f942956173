"""Decode the fields of an EndpointSlice that the agent uses."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator

import msgspec

from agent.core.services import checks
from agent.net.model import IPAddress
from apis.kubernetes.endpoints import Conditions, can_serve
from runtime import log

logger = log.get(__name__)

SERVICE_LABEL = "kubernetes.io/service-name"


class _Named(msgspec.Struct):
    name: str = ""


class _Hints(msgspec.Struct, rename="camel"):
    for_zones: list[_Named] | None = None
    for_nodes: list[_Named] | None = None


class _Endpoint(msgspec.Struct, rename="camel"):
    addresses: list[str] | None = None
    node_name: str | None = None
    conditions: Conditions | None = None
    hints: _Hints | None = None


class _Port(msgspec.Struct):
    name: str | None = None
    protocol: str | None = None
    port: int | None = None


class _Labels(msgspec.Struct):
    service: str = msgspec.field(default="", name=SERVICE_LABEL)


class _Meta(msgspec.Struct):
    name: str = ""
    namespace: str = ""
    labels: _Labels | None = None


class _Slice(msgspec.Struct, rename="camel"):
    metadata: _Meta = msgspec.field(default_factory=_Meta)
    address_type: str = ""
    endpoints: list[_Endpoint] | None = None
    ports: list[_Port] | None = None


_decode = msgspec.json.Decoder(_Slice).decode


class SlicePort(msgspec.Struct, frozen=True, gc=False):
    """The endpoints' target port for the Service port with the same name."""

    name: str
    protocol: str
    port: int


class SliceEndpoint(msgspec.Struct, frozen=True, gc=False):
    ip: IPAddress
    node: str  # empty: not on a node
    ready: bool = True
    serving: bool = True
    terminating: bool = False
    zones: tuple[str, ...] = ()  # hints.forZones
    nodes: tuple[str, ...] = ()  # hints.forNodes

    @property
    def usable(self) -> bool:
        """Whether the endpoint can get new connections, at least as a last resort."""
        return can_serve(self)


class Slice(msgspec.Struct, frozen=True, gc=False):
    """A part of a Service's endpoints, all with the same ports."""

    service: str  # namespace/name
    version: int  # of IP
    ports: tuple[SlicePort, ...]
    endpoints: tuple[SliceEndpoint, ...]


def endpoints_of(slices: Iterable[Slice], version: int) -> Iterator[SliceEndpoint]:
    """Yield the entries of one IP family, whatever their ports."""
    return (each for part in slices if part.version == version for each in part.endpoints)


def read_slice(raw: bytes | msgspec.Raw) -> Slice | None:
    """Decode an EndpointSlice; None if it has no Service or no IP address type. Raises ValueError."""
    slice_ = _decode(raw)
    labels = slice_.metadata.labels
    if labels is None or not labels.service or slice_.address_type not in ("IPv4", "IPv6"):
        return None
    return Slice(
        f"{slice_.metadata.namespace}/{labels.service}",
        int(slice_.address_type[-1]),
        tuple(_ports(slice_)),
        tuple(_endpoint(each, slice_.address_type) for each in slice_.endpoints or () if each.addresses),
    )


def _ports(slice_: _Slice) -> Iterator[SlicePort]:
    """Yield the valid ports. An entry without a number means all ports, and cannot be load-balanced."""
    for each in slice_.ports or ():
        if each.port:
            port = SlicePort(each.name or "", each.protocol or "TCP", each.port)
            if problem := checks.problem(port.protocol, port.port):
                where = f"{slice_.metadata.namespace}/{slice_.metadata.name}"
                logger.error("EndpointSlice %s: ignoring its port %r: %s", where, port.name, problem)
            else:
                yield port


def _endpoint(endpoint: _Endpoint, address_type: str) -> SliceEndpoint:
    """Convert an endpoint, using its first address: Kubernetes defines them as interchangeable."""
    assert endpoint.addresses
    ip = checks.address(endpoint.addresses[0])
    if address_type != f"IPv{ip.version}":
        raise ValueError(f"the endpoint {ip} is not of its addressType {address_type}")
    ready, serving, terminating = (endpoint.conditions or Conditions()).with_defaults()
    hints = endpoint.hints or _Hints()
    return SliceEndpoint(
        ip,
        sys.intern(endpoint.node_name or ""),
        ready,
        serving,
        terminating,
        _names(hints.for_zones),
        _names(hints.for_nodes),
    )


def _names(named: Iterable[_Named] | None) -> tuple[str, ...]:
    return tuple(sys.intern(each.name) for each in named) if named else ()
