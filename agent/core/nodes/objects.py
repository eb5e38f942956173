"""Decode the fields of Node objects that the agent uses."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TypeVar

import msgspec

from agent.net.model import IPAddress, IPNetwork, RemoteNode
from apis.antrea import migration
from apis.kubernetes import nodes
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient

T = TypeVar("T", IPAddress, IPNetwork)

TRANSPORT_ANNOTATION = "node.antrea.io/transport-addresses"
EGRESS_LIMIT_ANNOTATION = "node.antrea.io/max-egress-ips"
REFUSED_ANNOTATION = "node.antrea.io/refused-egress-ips"
WIREGUARD_ANNOTATION = "node.antrea.io/wireguard-public-key"
EXCLUSION_ANNOTATION = "node.antrea.io/honors-load-balancer-exclusion"
EXCLUDE_LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"
LEAVING_TAINT = "ToBeDeletedByClusterAutoscaler"

_POLL = 1.0  # seconds between polls of an incomplete Node


_decode_labels = msgspec.json.Decoder(dict[str, str] | None).decode


class NodeFacts(msgspec.Struct, frozen=True):
    """Node addresses and pod CIDRs, at most one of each family, IPv4 first."""

    name: str
    node_ips: tuple[IPAddress, ...]
    transport_ips: tuple[IPAddress, ...]
    pod_cidrs: tuple[IPNetwork, ...]
    raw_labels: bytes = b""  # JSON; rarely used, and five times larger when decoded
    egress_limit: str = ""  # the max-egress-ips annotation
    external_ips: tuple[IPAddress, ...] = ()  # addresses of type ExternalIP
    leaving: bool = False  # about to be removed: load balancers should not send there any more
    cordoned: bool = False  # spec.unschedulable
    refused: str = ""  # the annotation that lists unassignable Egress IPs, with reasons
    wireguard_key: str = ""  # as in its annotation; empty: it does not encrypt
    not_ready: bool = False  # its Ready condition is False or Unknown
    excluded: bool = False  # it has EXCLUDE_LABEL, with any value
    honors_exclusion: bool = False  # its agent places Service IPs by that label
    shared_routes: bool = False  # it is being migrated, and the previous plugin keeps its routes there
    moved: bool = False  # a migration has started its agent, which accepts other agents' packets
    summary: bytes = b""  # the partial Node object as JSON; only for the agent's own Node
    created: str = ""  # metadata.creationTimestamp, which sorts as text

    @property
    def labels(self) -> dict[str, str]:
        """The Node's labels, decoded on each access."""
        return _decode_labels(self.raw_labels or b"null") or {}

    @property
    def addresses(self) -> tuple[object, ...]:
        """The name and address fields, for detecting changes while ignoring labels and taints."""
        return self.name, self.node_ips, self.transport_ips, self.external_ips, self.pod_cidrs

    @property
    def routing(self) -> tuple[object, ...]:
        """The fields that routes and flows to other Nodes depend on."""
        return *self.addresses, self.shared_routes, self.moved

    def suffices(self, needs_cidr: bool) -> bool:
        """Return whether the Node has an IP and, if required, a Pod CIDR, so that the agent can start."""
        return bool(self.node_ips and (self.pod_cidrs or not needs_cidr))

    def remote(self, local: NodeFacts | None = None) -> RemoteNode | None:
        """Return this Node as a peer of ``local``, or None while it lacks a Pod CIDR or an address."""
        if not (self.pod_cidrs and self.transport_ips):
            return None
        if local is None or not local.shared_routes:
            return RemoteNode(self.name, self.transport_ips, self.pod_cidrs)
        # Both Nodes of a pair decide alike, so that replies take the path of the requests.
        unmoved = not (local.moved and self.moved)
        return RemoteNode(self.name, self.transport_ips, self.pod_cidrs, shared_route=True, unmoved=unmoved)


def addresses_of(known: Mapping[str, NodeFacts] | None) -> list[object] | None:
    """Return a value that changes only with the set of Nodes or their addresses; None if not synced."""
    return None if known is None else [node.addresses for node in known.values()]


def decode_node(raw: bytes | msgspec.Raw, own_name: str = "") -> NodeFacts:
    """Decode a Node object. Raises ValueError, naming the invalid field and, if possible, the Node."""
    try:
        node = nodes.decode(raw)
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
        decoded = _decode_labels(labels or b"null") or {}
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
        not_ready=any(
            each.type == "Ready" and each.status != "True" for each in node.status.conditions or ()
        ),
        excluded=EXCLUDE_LABEL in decoded,
        honors_exclusion=EXCLUSION_ANNOTATION in annotations,
        shared_routes=migration.SHARED_ROUTES in annotations,
        moved=decoded.get(migration.LABEL) in migration.WITH_TUNNELS,
        summary=node.summary() if name == own_name else b"",
        created=node.metadata.created or "",
    )


async def wait_for_node(
    client: RestClient, name: str, say: Callable[[str], Awaitable[None]], *, needs_cidr: bool = True
) -> NodeFacts:
    """Poll until the Node exists and has an address and, if ``needs_cidr``, a Pod CIDR. Each failed attempt
    reports what is missing to ``say``.
    """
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
    """Return the first value of each IP family, IPv4 first."""
    return tuple(
        first
        for version in (4, 6)
        if (first := next((value for value in values if value.version == version), None)) is not None
    )
