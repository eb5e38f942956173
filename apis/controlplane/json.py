"""Convert the protobuf bytes from apis.controlplane.wire to JSON.

Only protobuf is kept in memory, so JSON is produced on request, from the field tables below. This reader is
for the controller's own bytes; external input goes through the generated messages.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from itertools import islice
from struct import unpack
from typing import Any, Final

import msgspec

from apis.controlplane.wire import read_varint
from apis.joining import join_in_steps

_OMIT, _ALWAYS = False, True

# message -> field number -> (JSON name, type, repeated, present when empty). Types in lower case are scalars.
_Field = tuple[str, str, bool, bool]
_REFERENCE: Final[dict[int, _Field]] = {
    1: ("name", "string", False, _OMIT),
    2: ("namespace", "string", False, _OMIT),
}
_GROUP: Final[dict[int, _Field]] = {
    1: ("metadata", "ObjectMeta", False, _ALWAYS),
    2: ("groupMembers", "GroupMember", True, _OMIT),
}
_PATCH: Final[dict[int, _Field]] = {
    1: ("metadata", "ObjectMeta", False, _ALWAYS),
    2: ("addedGroupMembers", "GroupMember", True, _OMIT),
    3: ("removedGroupMembers", "GroupMember", True, _OMIT),
}
_MESSAGES: Final[dict[str, dict[int, _Field]]] = {
    "ObjectMeta": {
        1: ("name", "string", False, _OMIT),
        5: ("uid", "string", False, _OMIT),
        6: ("resourceVersion", "string", False, _OMIT),
        7: ("generation", "int", False, _OMIT),
    },
    "AddressGroup": _GROUP,
    "AppliedToGroup": _GROUP,
    "EgressGroup": _GROUP,
    "AddressGroupPatch": _PATCH,
    "AppliedToGroupPatch": _PATCH,
    "EgressGroupPatch": _PATCH,
    "GroupMember": {
        1: ("pod", "Reference", False, _OMIT),
        2: ("externalEntity", "Reference", False, _OMIT),
        3: ("ips", "bytes", True, _OMIT),
        4: ("ports", "NamedPort", True, _OMIT),
        5: ("node", "Reference", False, _OMIT),
        6: ("service", "Reference", False, _OMIT),
    },
    "Reference": _REFERENCE,
    "NamedPort": {
        1: ("port", "int", False, _OMIT),
        2: ("name", "string", False, _OMIT),
        3: ("protocol", "string", False, _OMIT),
    },
    "NetworkPolicy": {
        1: ("metadata", "ObjectMeta", False, _ALWAYS),
        2: ("rules", "NetworkPolicyRule", True, _OMIT),
        3: ("appliedToGroups", "string", True, _OMIT),
        4: ("priority", "double", False, _ALWAYS),
        5: ("tierPriority", "int", False, _ALWAYS),
        6: ("sourceRef", "NetworkPolicyReference", False, _OMIT),
        100: ("stagedRules", "NetworkPolicyRule", True, _OMIT),
        101: ("knownLabelIdentities", "int", True, _OMIT),
        102: ("endsConnections", "bool", False, _OMIT),
    },
    "NetworkPolicyReference": {
        1: ("type", "string", False, _OMIT),
        2: ("namespace", "string", False, _OMIT),
        3: ("name", "string", False, _OMIT),
        4: ("uid", "string", False, _OMIT),
    },
    "NetworkPolicyRule": {
        1: ("direction", "string", False, _OMIT),
        2: ("from", "NetworkPolicyPeer", False, _ALWAYS),
        3: ("to", "NetworkPolicyPeer", False, _ALWAYS),
        4: ("services", "Service", True, _OMIT),
        5: ("priority", "int", False, _OMIT),
        6: ("action", "string", False, _OMIT),
        7: ("enableLogging", "bool", False, _ALWAYS),
        8: ("appliedToGroups", "string", True, _OMIT),
        9: ("name", "string", False, _OMIT),
        10: ("l7Protocols", "L7Protocol", True, _OMIT),
        11: ("logLabel", "string", False, _OMIT),
    },
    "NetworkPolicyPeer": {
        1: ("addressGroups", "string", True, _OMIT),
        2: ("ipBlocks", "IPBlock", True, _OMIT),
        3: ("fqdns", "string", True, _OMIT),
        4: ("toServices", "Reference", True, _OMIT),
        5: ("labelIdentities", "int", True, _OMIT),
        100: ("unknownLabelIdentities", "bool", False, _OMIT),
    },
    "L7Protocol": {1: ("http", "HTTPProtocol", False, _ALWAYS), 2: ("tls", "TLSProtocol", False, _ALWAYS)},
    "HTTPProtocol": {
        1: ("host", "string", False, _OMIT),
        2: ("method", "string", False, _OMIT),
        3: ("path", "string", False, _OMIT),
    },
    "TLSProtocol": {1: ("sni", "string", False, _OMIT)},
    "IPBlock": {1: ("cidr", "IPNet", False, _ALWAYS), 2: ("except", "IPNet", True, _OMIT)},
    "IPNet": {1: ("ip", "bytes", False, _OMIT), 2: ("prefixLength", "int", False, _OMIT)},
    "Service": {
        1: ("protocol", "string", False, _ALWAYS),
        2: ("port", "IntOrString", False, _ALWAYS),
        3: ("endPort", "int", False, _ALWAYS),
        4: ("icmpType", "int", False, _ALWAYS),
        5: ("icmpCode", "int", False, _ALWAYS),
        6: ("igmpType", "int", False, _ALWAYS),
        7: ("groupAddress", "string", False, _OMIT),
        8: ("srcPort", "int", False, _ALWAYS),
        9: ("srcEndPort", "int", False, _ALWAYS),
    },
}
_INT_OR_STRING: Final[dict[int, _Field]] = {
    1: ("type", "int", False, _ALWAYS),
    2: ("number", "int", False, _ALWAYS),
    3: ("text", "string", False, _ALWAYS),
}


def _read(fields: dict[int, _Field], data: bytes) -> dict[str, Any]:
    """Decode a protobuf message into a dictionary, in field order, skipping unknown fields.

    Bytes values are kept; msgspec later writes them in base64.
    """
    result: dict[str, Any] = {}
    position, end = 0, len(data)
    while position < end:
        # Nearly all varints have one byte.
        key = data[position]
        key, position = (key, position + 1) if key < 0x80 else read_varint(data, position)
        number, wire_type = key >> 3, key & 7
        value: Any = data[position]
        if wire_type == 1:
            value, position = data[position : position + 8], position + 8
        elif value < 0x80:
            position += 1
        else:
            value, position = read_varint(data, position)
        if wire_type == 2:
            start, position = position, position + value
            value = data[start:position]
        field = fields.get(number)
        if field is None:
            continue
        name, kind, repeated, always = field
        if kind == "string":
            value = value.decode()
        elif kind in _MESSAGES:
            value = _read(_MESSAGES[kind], value)
        elif kind == "int":
            value = value - (1 << 64) if value >> 63 else value
        elif kind == "double":
            (value,) = unpack("<d", value)
            value = int(value) if value.is_integer() else value  # Go writes 5, not 5.0
        elif kind == "bool":
            value = bool(value)
        elif kind == "IntOrString":
            both = _read(_INT_OR_STRING, value)
            value = both["text"] if both["type"] else both["number"]
        if repeated:
            result.setdefault(name, []).append(value)
        elif value or always:
            result[name] = value
    return result


def to_json(kind: str, message: bytes) -> bytes:
    """Convert a protobuf message from apis.controlplane.wire to JSON, without kind and apiVersion."""
    document = _read(_MESSAGES[kind], message)
    if kind == "EgressGroupPatch":
        # Upstream's Go type has no names for JSON: its metadata stand among the fields, which are capitalised
        # and never left out.
        document = {
            **document["metadata"],
            "AddedGroupMembers": document.get("addedGroupMembers"),
            "RemovedGroupMembers": document.get("removedGroupMembers"),
        }
    return msgspec.json.encode(document)


SLICE = 512
"""How many group members `to_json_in_steps` converts between two pauses; this takes a few milliseconds."""


def to_json_in_steps(kind: str, fields: Iterable[bytes]) -> Generator[None, None, bytes]:
    """Convert a large group or patch from encoded protobuf fields to JSON, yielding periodically."""
    shapes = _MESSAGES[kind]
    repeated = {name for name, _, many, _ in shapes.values() if many}
    texts: dict[str, list[bytes]] = {}
    iterator = iter(fields)
    while part := list(islice(iterator, SLICE)):
        for name, value in _read(shapes, b"".join(part)).items():
            text = msgspec.json.encode(value)
            texts.setdefault(name, []).append(text[1:-1] if name in repeated else text)
        yield
    parts: list[bytes] = []
    for name, each in texts.items():
        left, right = (b"[", b"]") if name in repeated else (b"", b"")
        parts += (b",", f'"{name}":'.encode(), left, each[0])
        for text in each[1:]:
            parts += (b",", text)
        parts.append(right)
    parts[:1] = [b"{"]
    parts.append(b"}")
    return (yield from join_in_steps(parts))
