"""Fast, hand-written protobuf encoders for the most numerous controlplane.antrea.io/v1beta2 messages.

Building a protobuf message in Python costs about 25 times as much as joining encoded bytes, so group members
and policy bodies are encoded once and kept as bytes. The output matches Kubernetes' generated marshallers
(Antrea v2.7): non-pointer fields are always written, even if empty; pointers only when set; fields are in
numeric order; a negative int32 takes ten bytes.

Functions are named after the message they encode. Those that end in ``_field`` include the tag and length, so
that a parent message is a plain concatenation.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from struct import pack
from typing import Final

from apis.addresses import CIDR

_SHORT: Final = tuple(bytes((length,)) for length in range(128))


def varint(value: int) -> bytes:
    """Encode a protobuf varint. Negative numbers are sign-extended to 64 bits."""
    if 0 <= value < 128:
        return _SHORT[value]
    if 0 <= value < 0x4000:
        return bytes((value & 0x7F | 0x80, value >> 7))
    value &= 0xFFFFFFFFFFFFFFFF
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


class _Heads(dict[int, bytes]):
    """Caches the tag and length prefix of a field by payload length. On hot paths, ``heads[len(payload)] +
    payload`` replaces a call of `delimited`.
    """

    def __init__(self, tag: bytes) -> None:
        super().__init__({length: tag + varint(length) for length in range(256)})
        self._tag = tag

    def __missing__(self, length: int) -> bytes:
        return self._tag + varint(length)


_FIELD_1, _FIELD_2, _FIELD_3, _FIELD_4, _FIELD_5, _FIELD_6 = (
    _Heads(varint(number << 3 | 2)) for number in range(1, 7)
)


def delimited(tag: bytes, payload: bytes) -> bytes:
    """Encode a length-delimited protobuf field (string, bytes or message). ``tag`` is number << 3 | 2."""
    length = len(payload)
    return tag + (_SHORT[length] if length < 128 else varint(length)) + payload


def metadata_field(name: bytes, uid: bytes, version: str, generation: int = 0) -> bytes:
    """Encode ``metadata`` (field 1) of a control plane object. These are all cluster-scoped."""
    number = version.encode()
    return _metadata_template(len(name), len(uid), len(number), generation) % (name, uid, number)


@lru_cache(1024)
def _metadata_template(name: int, uid: int, version: int, generation: int) -> bytes:
    return _template(
        _FIELD_1,
        name + uid + version,
        _FIELD_1[name],
        b"\x12\x00\x1a\x00\x22\x00" + _FIELD_5[uid],
        _FIELD_6[version],
        b"\x38" + varint(generation) + b"\x42\x00",  # creationTimestamp: the zero time is an empty message
    )


def _template(heads: _Heads, missing: int, first: bytes, *others: bytes) -> bytes:
    """Return a bytes format string for a protobuf field, with placeholders between the given parts.

    Its length prefix allows for the ``missing`` bytes that will fill the placeholders.
    """
    return template((heads[len(first) + sum(map(len, others)) + missing] + first, *others))


def template(pieces: Iterable[bytes]) -> bytes:
    """Join the pieces into a bytes format string with a placeholder between each two."""
    return b"%b".join([piece.replace(b"%", b"%%") for piece in pieces])


# --- groups ---------------------------------------------------------------------------------------------

MEMBER_TAG: Final = b"\x12"  # groupMembers of a group, addedGroupMembers of a patch
REMOVED_TAG: Final = b"\x1a"  # removedGroupMembers of a patch


def namespace_field(namespace: str) -> bytes:
    """Encode ``namespace`` (field 2) of a PodReference. Callers reuse it for all Pods of the Namespace."""
    return delimited(b"\x12", namespace.encode())


def pod_field(name: str, namespace: bytes) -> bytes:
    """Encode ``pod`` (field 1) of a GroupMember. ``namespace`` comes from `namespace_field`."""
    raw = name.encode()
    reference = _FIELD_1[len(raw)] + raw + namespace
    return _FIELD_1[len(reference)] + reference


def ip_field(address: bytes) -> bytes:
    """Encode an entry of ``ips`` (field 3) of a GroupMember."""
    return b"\x1a\x10" + address if len(address) == 16 else delimited(b"\x1a", address)


@lru_cache(1024)
def port_field(port: int, name: str, protocol: str) -> bytes:
    """Encode an entry of ``ports`` (field 4, NamedPort) of a GroupMember."""
    return delimited(
        b"\x22",
        b"\x08" + varint(port) + delimited(b"\x12", name.encode()) + delimited(b"\x1a", protocol.encode()),
    )


def entity_field(name: str, namespace: str) -> bytes:
    """Encode ``externalEntity`` (field 2) of a GroupMember."""
    return delimited(b"\x12", delimited(b"\x0a", name.encode()) + namespace_field(namespace))


def node_field(name: str) -> bytes:
    """Encode ``node`` (field 5) of a GroupMember."""
    return delimited(b"\x2a", delimited(b"\x0a", name.encode()))


def service_field(name: str, namespace: str) -> bytes:
    """Encode ``service`` (field 6) of a GroupMember."""
    return delimited(b"\x32", delimited(b"\x0a", name.encode()) + namespace_field(namespace))


def member_field(member: bytes) -> bytes:
    """Add the tag and length that make an encoded GroupMember an entry of a group, or an addition
    in a patch.
    """
    return _FIELD_2[len(member)] + member


@lru_cache(4096)
def pod_heads(name: int, namespace: int, addresses: int, ports: int) -> tuple[bytes, bytes]:
    """Return the protobuf tags and lengths that start a Pod's GroupMember, with and without its IPs.

    The arguments are the lengths in bytes of the name and of the encoded fields that follow it.
    """
    head = _FIELD_1[len(_FIELD_1[name]) + name + namespace] + _FIELD_1[name]
    length = len(head) + name + namespace + ports
    return _FIELD_2[length + addresses] + head, _FIELD_2[length] + head


def references(members: list[bytes]) -> list[bytes]:
    """Strip encoded Pod members (from `member_field`) down to their Pod references."""
    return [member if member[1] == member[3] + 2 else _reference(member) for member in members]


def _reference(member: bytes) -> bytes:
    _, start = read_varint(member, 1)
    length, position = read_varint(member, start + 1)
    return member_field(member[start : position + length])


# --- policies -------------------------------------------------------------------------------------------


def ip_net(cidr: CIDR) -> bytes:
    return delimited(b"\x0a", cidr.address) + b"\x10" + varint(cidr.prefix_length)


def ip_block(cidr: CIDR, excepted: Iterable[CIDR] = ()) -> bytes:
    return delimited(b"\x0a", ip_net(cidr)) + b"".join(delimited(b"\x12", ip_net(each)) for each in excepted)


def peer(address_groups: Iterable[str] = (), ip_blocks: Iterable[bytes] = ()) -> bytes:
    """Encode a NetworkPolicyPeer. ``ip_blocks`` come from `ip_block`."""
    return b"".join(
        [delimited(b"\x0a", name.encode()) for name in address_groups]
        + [delimited(b"\x12", block) for block in ip_blocks]
    )


def fqdn_field(name: str) -> bytes:
    """Encode an entry of ``fqdns`` (field 3) of a NetworkPolicyPeer."""
    return delimited(b"\x1a", name.encode())


def to_service_field(namespace: str, name: str) -> bytes:
    """Encode an entry of ``toServices`` (field 4) of a NetworkPolicyPeer."""
    return delimited(b"\x22", delimited(b"\x0a", name.encode()) + namespace_field(namespace))


def label_identity_fields(ids: Iterable[int]) -> bytes:
    """Encode ``labelIdentities`` (field 5) of a NetworkPolicyPeer."""
    return b"".join([b"\x28" + varint(number) for number in ids])


def unknown_identities_peer(ip_blocks: Iterable[bytes]) -> bytes:
    """Encode a NetworkPolicyPeer that has ``unknownLabelIdentities`` (field 100) set."""
    return peer((), ip_blocks) + b"\xa0\x06\x01"


def known_identity_fields(ranges: Iterable[tuple[int, int]]) -> bytes:
    """Encode ``knownLabelIdentities`` (field 101) of a NetworkPolicy."""
    return b"".join([b"\xa8\x06" + varint(number) for bounds in ranges for number in bounds])


ENDS_CONNECTIONS = b"\xb0\x06\x01"  # ``endsConnections`` (field 102) of a NetworkPolicy, set to true


def int_or_string(value: int | str) -> bytes:
    """Encode an IntOrString. All three fields are always written: type, number and text."""
    if isinstance(value, str):
        return b"\x08\x01\x10\x00" + delimited(b"\x1a", value.encode())
    return b"\x08\x00\x10" + varint(value) + b"\x1a\x00"


def service(protocol: str | None, port: int | str | None = None, end_port: int | None = None) -> bytes:
    """Encode a Service message. ``groupAddress`` (field 7) is not a pointer, so it is always written."""
    parts = []
    if protocol is not None:
        parts.append(delimited(b"\x0a", protocol.encode()))
    if port is not None:
        parts.append(delimited(b"\x12", int_or_string(port)))
    if end_port is not None:
        parts.append(b"\x18" + varint(end_port))
    parts.append(b"\x3a\x00")
    return b"".join(parts)


def source_ports(first: int | None, last: int | None) -> bytes:
    """Encode ``srcPort`` and ``srcEndPort`` (fields 8 and 9), to be appended to the result of `service`."""
    return (b"" if first is None else b"\x40" + varint(first)) + (
        b"" if last is None else b"\x48" + varint(last)
    )


def icmp_service(icmp_type: int | None, icmp_code: int | None) -> bytes:
    """Encode a Service message for ICMP. None matches any type or code."""
    parts = [delimited(b"\x0a", b"ICMP")]
    if icmp_type is not None:
        parts.append(b"\x20" + varint(icmp_type))
    if icmp_code is not None:
        parts.append(b"\x28" + varint(icmp_code))
    return b"".join((*parts, b"\x3a\x00"))


def igmp_service(igmp_type: int | None, group_address: str) -> bytes:
    """Encode a Service message for IGMP. None and "" match any type or group."""
    kind = b"" if igmp_type is None else b"\x30" + varint(igmp_type)
    return delimited(b"\x0a", b"IGMP") + kind + delimited(b"\x3a", group_address.encode())


def http_protocol(host: str, method: str, path: str) -> bytes:
    """Encode an L7Protocol message that matches HTTP requests."""
    fields = ((b"\x0a", host), (b"\x12", method), (b"\x1a", path))
    return delimited(b"\x0a", b"".join([delimited(tag, text.encode()) for tag, text in fields]))


def tls_protocol(sni: str) -> bytes:
    """Encode an L7Protocol message that matches a TLS server name."""
    return delimited(b"\x12", delimited(b"\x0a", sni.encode()))


# Name and logLabel (fields 9 and 11) are no pointers.
NO_DETAILS: Final = b"\x4a\x00\x5a\x00"


def rule_details(
    applied_to_groups: Iterable[str], name: str, layer7: Iterable[bytes], log_label: str
) -> bytes:
    """Encode fields 8 to 11 of a rule, which only Antrea-native policies use."""
    return b"".join(
        (
            *[delimited(b"\x42", group.encode()) for group in applied_to_groups],
            delimited(b"\x4a", name.encode()),
            *[delimited(b"\x52", each) for each in layer7],
            delimited(b"\x5a", log_label.encode()),
        )
    )


def rule_field(
    direction: str,
    peers: bytes,
    services: Iterable[bytes],
    priority: int,
    action: str | None,
    enable_logging: bool,
    details: bytes = NO_DETAILS,
) -> bytes:
    """Encode one of a policy's ``rules`` (field 2), from the results of `peer` and `rule_details`."""
    ingress = direction == "In"
    parts = [
        b"\x0a",
        _SHORT[len(direction)],
        direction.encode(),
        delimited(b"\x12", peers if ingress else b""),
        delimited(b"\x1a", b"" if ingress else peers),
    ]
    parts.extend(delimited(b"\x22", each) for each in services)
    parts.append(b"\x28" + varint(priority))
    if action is not None:
        parts.append(delimited(b"\x32", action.encode()))
    parts.append(b"\x38\x01" if enable_logging else b"\x38\x00")
    parts.append(details)
    return delimited(b"\x12", b"".join(parts))


def applied_to_field(name: str) -> bytes:
    """Encode an entry of ``appliedToGroups`` (field 3) of a policy."""
    raw = name.encode()
    return _FIELD_3[len(raw)] + raw


def priority_fields(priority: float, tier_priority: int) -> bytes:
    """Encode ``priority`` and ``tierPriority`` (fields 4 and 5) of a policy."""
    return b"\x21" + pack("<d", priority) + b"\x28" + varint(tier_priority)


def source_field(kind: bytes, namespace: bytes, name: str, uid: str) -> bytes:
    """Encode ``sourceRef`` (field 6) of a policy, which identifies the object that the user wrote.

    ``namespace`` comes from `namespace_field`, which has the same number in this message.
    """
    raw_name, raw_uid = name.encode(), uid.encode()
    return _source_template(kind, len(namespace), len(raw_name), len(raw_uid)) % (
        namespace,
        raw_name,
        raw_uid,
    )


@lru_cache(4096)
def _source_template(kind: bytes, namespace: int, name: int, uid: int) -> bytes:
    return _template(
        _FIELD_6, namespace + name + uid, _FIELD_1[len(kind)] + kind, _FIELD_3[name], _FIELD_4[uid], b""
    )


# --- reading our own bytes ------------------------------------------------------------------------------


def read_varint(data: bytes, position: int) -> tuple[int, int]:
    """The varint at ``position`` and the position after it."""
    value = data[position]
    position += 1
    if value < 0x80:
        return value, position
    value &= 0x7F
    shift = 7
    while True:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, position
        shift += 7


_STAGED_RULE = b"\xa2\x06"  # the tag of field 100


def staged(rules: bytes) -> bytes:
    """Retag encoded rules as ``stagedRules``. An agent that lacks that field sees a policy without rules."""
    parts = []
    position = 0
    while position < len(rules):
        length, start = read_varint(rules, position + 1)
        parts += [_STAGED_RULE, rules[position + 1 : start + length]]
        position = start + length
    return b"".join(parts)


def with_logging(body: bytes, enabled: bool) -> bytes:
    """Return an encoded Kubernetes NetworkPolicy with ``enableLogging`` set to ``enabled`` in every rule.

    This relies on the layout: rules come first, and each ends with enableLogging, an empty name and an empty
    logLabel, two bytes each.
    """
    changed = bytearray(body)
    position = 0
    tag = _STAGED_RULE if body.startswith(_STAGED_RULE) else b"\x12"
    while body.startswith(tag, position):
        length, start = read_varint(body, position + len(tag))
        position = start + length
        changed[position - 5] = enabled
    return bytes(changed)


def member_identity(member: bytes) -> bytes:
    """Return the identity of an encoded member (from `member_field`): everything except its ports."""
    _, position = read_varint(member, 1)
    parts = []
    while position < len(member):
        length, start = read_varint(member, position + 1)
        if member[position] != 0x22:
            parts.append(member[position : start + length])
        position = start + length
    return b"".join(parts)
