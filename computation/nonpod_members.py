"""Encode Nodes and ExternalEntities as group members, as computation.pods does for Pods.

In an address group, a Node has its primary, gateway and transport addresses (Antrea v2.7). In an applied-to
group it has only its name.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from apis.addresses import AddressError, IPAddress, from_bytes, parse_cidr, to_bytes
from apis.antrea.externals import ExternalEntity
from apis.controlplane.wire import entity_field, ip_field, member_field, node_field, port_field
from apis.kubernetes.core import Node
from computation.errors import MalformedObject

TRANSPORT_ANNOTATION: Final = "node.antrea.io/transport-addresses"

_encode_sorted = msgspec.json.Encoder(order="sorted").encode


def labels_key(labels: Mapping[str, str] | None) -> bytes:
    return _encode_sorted(labels or None)


def node_members(node: Node) -> tuple[bytes, bytes]:
    """Return the Node's encoded members for address groups and for applied-to groups."""
    reference = node_field(node.metadata.name)
    addresses = b"".join([ip_field(to_bytes(text)) for text in sorted(node_addresses(node))])
    return member_field(addresses + reference), member_field(reference)


def secondary_node_member(node: Node) -> bytes | None:
    """Encode a group member with all of the Node's IPs, or return None if it has no secondary IPs.

    The member repeats the primary IPs: agents identify a Node member by its IPs, and Nodes can share an
    ExternalIP.
    """
    primary = set(map(to_bytes, node_addresses(node)))
    found = set(primary)
    for entry in node.status.addresses or ():
        with suppress(AddressError):  # a host name
            found.add(to_bytes(entry.address))
    if found == primary:
        return None
    return member_field(b"".join(map(ip_field, sorted(found))) + node_field(node.metadata.name))


def node_addresses(node: Node) -> set[str]:
    """Return the Node's primary, gateway and transport addresses, up to the first invalid one."""
    found: set[str] = set()
    try:
        found |= _own(node)
        if not found:
            return found
        for text in node.spec.pod_cidrs or filter(None, (node.spec.pod_cidr,)):
            found.add(str(from_bytes(parse_cidr(text).address) + 1))
        transport = (node.metadata.annotations or {}).get(TRANSPORT_ANNOTATION, "")
        found |= _one_each(map(str.strip, transport.split(",") if transport else ()))
    except AddressError:
        pass
    return found


def _own(node: Node) -> set[str]:
    """The first address of each family, internal ones before external ones."""
    addresses = node.status.addresses or ()
    for kind in ("InternalIP", "ExternalIP"):
        found = _one_each(reversed([address.address for address in addresses if address.type == kind]))
        if found:
            return found
    return set()


def _one_each(texts: Iterable[str]) -> set[str]:
    """The last address of each family. Raises AddressError."""
    last: dict[int, IPAddress] = {}
    for text in texts:
        address = from_bytes(to_bytes(text))
        last[address.version] = address
    return set(map(str, last.values()))


def entity_members(entity: ExternalEntity) -> tuple[bytes, bytes | None]:
    """Return the entity's members for address groups and (if it has a node) applied-to groups.

    Raises MalformedObject.
    """
    meta, spec = entity.metadata, entity.spec
    reference = entity_field(meta.name, meta.namespace)
    ports = b"".join([port_field(port.port, port.name, port.protocol) for port in spec.ports or ()])
    addresses = b""
    for index, endpoint in enumerate(spec.endpoints or ()):
        try:
            addresses += ip_field(to_bytes(endpoint.ip))
        except AddressError as error:
            field = f"spec.endpoints[{index}].ip"
            raise MalformedObject("ExternalEntity", meta.namespace, meta.name, field, str(error)) from None
    return member_field(reference + addresses + ports), (
        member_field(reference + ports) if spec.external_node else None
    )
