"""What the agent reads of Kubernetes Node objects."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TypeVar

import msgspec

from agent.model import IPAddress, IPNetwork, RemoteNode
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient

T = TypeVar("T", IPAddress, IPNetwork)

TRANSPORT_ANNOTATION = "node.antrea.io/transport-addresses"
EGRESS_LIMIT_ANNOTATION = "node.antrea.io/max-egress-ips"
REFUSED_ANNOTATION = "node.antrea.io/refused-egress-ips"
WIREGUARD_ANNOTATION = "node.antrea.io/wireguard-public-key"
LEAVING_TAINT = "ToBeDeletedByClusterAutoscaler"

_POLL = 1.0  # seconds between looks at a Node that lacks something


class _Address(msgspec.Struct):
    type: str = ""
    address: str = ""


class _Status(msgspec.Struct):
    addresses: list[_Address] | None = None


class _Taint(msgspec.Struct):
    key: str = ""


class _Spec(msgspec.Struct, rename="camel"):
    pod_cidr: str | None = msgspec.field(name="podCIDR", default=None)
    pod_cidrs: list[str] | None = msgspec.field(name="podCIDRs", default=None)
    taints: list[_Taint] | None = None
    unschedulable: bool | None = None


class _Meta(msgspec.Struct):
    name: str = ""
    uid: str = ""
    deleted: str | None = msgspec.field(name="deletionTimestamp", default=None)
    labels: msgspec.Raw = msgspec.Raw()
    annotations: dict[str, str] | None = None


class _Node(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: _Status = msgspec.field(default_factory=_Status)


_decode = msgspec.json.Decoder(_Node).decode
_decode_labels = msgspec.json.Decoder(dict[str, str] | None).decode


class NodeFacts(msgspec.Struct, frozen=True):
    """Node addresses and pod CIDRs, at most one of each family, IPv4 first."""

    name: str
    node_ips: tuple[IPAddress, ...]
    transport_ips: tuple[IPAddress, ...]
    pod_cidrs: tuple[IPNetwork, ...]
    raw_labels: bytes = (
        b""  # as they came: few ask for them, and the objects would take five times the memory
    )
    egress_limit: str = ""  # how many Egress IPs the node may have, as the annotation says it
    external_ips: tuple[IPAddress, ...] = ()  # where others than the cluster's nodes reach it
    leaving: bool = False  # about to be removed: load balancers should not send there any more
    cordoned: bool = False  # as before maintenance: it gets no new pods
    refused: str = ""  # the Egress IPs that it cannot have, and why: ``agent.egress.refusals``
    wireguard_key: str = ""  # as in its annotation; empty: it does not encrypt

    @property
    def labels(self) -> dict[str, str]:
        """Made anew each time."""
        return _decode_labels(self.raw_labels or b"null") or {}

    @property
    def addresses(self) -> tuple[object, ...]:
        """To be compared, by those whom labels, taints and the like do not concern."""
        return self.name, self.node_ips, self.transport_ips, self.external_ips, self.pod_cidrs

    def suffices(self, needs_cidr: bool) -> bool:
        """Whether an agent can start from this; another CNI plugin needs no podCIDR of the Node."""
        return bool(self.node_ips and (self.pod_cidrs or not needs_cidr))

    def remote(self) -> RemoteNode | None:
        """The node as a peer; None while it has no pod CIDR or no address to reach it."""
        cidrs = tuple(cidr for cidr in self.pod_cidrs if self.transport_ips)
        return RemoteNode(self.name, self.transport_ips, cidrs) if cidrs else None


def addresses_of(known: Mapping[str, NodeFacts] | None) -> list[object] | None:
    """Equal for as long as no node comes, goes or gets other addresses. None while nodes are not known."""
    return None if known is None else [node.addresses for node in known.values()]


def decode_node(raw: bytes | msgspec.Raw) -> NodeFacts:
    """Raises ValueError with a sentence that names the node, where one can be made out, and the field."""
    try:
        node = _decode(raw)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ValueError(f"A Node object cannot be read: {error}") from error
    name = node.metadata.name
    if not name:
        raise ValueError("A Node object has no metadata.name.")
    texts = node.spec.pod_cidrs or ([node.spec.pod_cidr] if node.spec.pod_cidr else [])
    cidrs: list[IPNetwork] = []
    for text in texts:
        try:
            cidrs.append(ipaddress.ip_network(text, strict=False))
        except ValueError as error:
            raise ValueError(f"Node {name}: spec.podCIDRs holds {text!r}, which is no CIDR.") from error
    addresses = node.status.addresses or []
    internal, external = (
        [ip for entry in addresses if entry.type == kind and (ip := _address(entry.address))]
        for kind in ("InternalIP", "ExternalIP")
    )
    node_ips = internal or external  # an ExternalIP counts only where there is no other (Antrea v2.7)
    annotations = node.metadata.annotations or {}
    transport = [
        ip for text in annotations.get(TRANSPORT_ANNOTATION, "").split(",") if (ip := _address(text.strip()))
    ]
    labels = bytes(node.metadata.labels)
    try:
        _decode_labels(labels or b"null")
    except msgspec.DecodeError as error:
        raise ValueError(f"Node {name}: metadata.labels cannot be read: {error}") from error
    return NodeFacts(
        name,
        _one_per_family(node_ips),
        _one_per_family(transport or node_ips),
        _one_per_family(cidrs),
        labels,
        annotations.get(EGRESS_LIMIT_ANNOTATION, ""),
        _one_per_family(external),
        bool(node.metadata.deleted) or any(taint.key == LEAVING_TAINT for taint in node.spec.taints or ()),
        bool(node.spec.unschedulable),
        annotations.get(REFUSED_ANNOTATION, ""),
        annotations.get(WIREGUARD_ANNOTATION, ""),
    )


async def wait_for_node(
    client: RestClient, name: str, say: Callable[[str], Awaitable[None]], *, needs_cidr: bool = True
) -> NodeFacts:
    """The agent's own Node, once it exists, has an address and, with ``needs_cidr``, a podCIDR. Others give
    it these when they can: until then ``say`` is told again and again what is missing."""
    while True:
        try:
            facts = decode_node(await client.get(f"/api/v1/nodes/{name}"))
            if facts.suffices(needs_cidr):
                return facts
            missing = "address in status.addresses" if not facts.node_ips else "podCIDR in spec.podCIDRs"
            complaint = f"Node {name} has no {missing}"
        except (ApiError, ConnectionFailed, ValueError) as error:
            complaint = f"Node {name} cannot be read, is that its name? {error}"
        await say(complaint)
        await asyncio.sleep(_POLL)


def _address(text: str) -> IPAddress | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def _one_per_family(values: Sequence[T]) -> tuple[T, ...]:
    """The first of each family, IPv4 first."""
    return tuple(
        first
        for version in (4, 6)
        if (first := next((value for value in values if value.version == version), None)) is not None
    )
