"""Read and create the conntrack entries of Egress connections. The public functions raise OSError.

The kernel answers at once, so the work runs on the event loop, in ``batches``. A busy thread would compete
for the interpreter lock and delay gossip.

TCP windows cannot be transferred, and during a move each Node may see only one direction. Entries on both
Nodes are therefore made *liberal*, which turns off conntrack's window check.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from functools import lru_cache

from agent.datapath.pipeline.registers import FROM_TUNNEL, ZONE
from agent.features.egress import replies
from agent.features.egress.handover.protocol import Binding
from agent.host import conntrack as ct
from agent.host.netlink_framing import NESTED, Attributes, attribute, attributes
from runtime.pace import paced

SEEN_REPLY, ASSURED, _CONFIRMED, _SOURCE_NAT, _DESTINATION_NAT = 2, 4, 8, 16, 32  # IPS_*
_SYN_RECEIVED, ESTABLISHED, _TIME_WAIT, _CLOSED = 2, 3, 7, 8  # TCP_CONNTRACK_*
_STATUS, _PROTOCOL_INFO, _NAT_SOURCE, _TIMEOUT = 3, 4, 6, 7  # CTA_*
_TCP_INFO, _TCP_STATE = 1, 1
_NAT_MIN_IP, _NAT_PORTS, _NAT_MIN_PORT, _NAT_MAX_PORT = {4: 1, 6: 4}, 3, 1, 2
# SACK_PERM and BE_LIBERAL, as flags and mask, for the original and the reply direction.
_LIBERAL = attribute(4, b"\x0a\x0a") + attribute(5, b"\x0a\x0a")
_MIN_TIMEOUT, _MAX_TIMEOUT = 30, 5 * 86400  # the old owner may refresh an entry after it was copied
_TUNNEL_REPLIES = attribute(ct.MARK, replies.MARK.to_bytes(4))  # in case the server sends first
_BATCH = 200
# A tuple with ports: source, destination, protocol, source port, destination port.
_TUPLE = {4: struct.Struct("!8x4s4x4s8xB7xH6xH2x"), 6: struct.Struct("!8x16s4x16s8xB7xH6xH2x")}


def is_open(binding: Binding) -> bool:
    return binding.tcp_state not in (_TIME_WAIT, _CLOSED)


async def batches(bindings: Sequence[Binding]) -> AsyncIterator[Sequence[Binding]]:
    """Yield slices that are small enough for one step of the event loop."""
    async for start in paced(range(0, len(bindings), _BATCH)):
        yield bindings[start : start + _BATCH]


async def export(ips: Collection[bytes]) -> AsyncIterator[Binding]:
    """Yield the connections whose source is translated to one of ``ips``, except ICMP."""
    async for version, entries in _host_entries(ips):
        layout = _TUPLE[version]
        for entry in entries:
            status = int.from_bytes(entry[_STATUS])
            if not status & _SOURCE_NAT or len(entry[ct.ORIGINAL]) != layout.size:
                continue
            source, destination, protocol, source_port, port = layout.unpack(entry[ct.ORIGINAL])
            _, ip, _, _, egress_port = layout.unpack(entry[ct.REPLY])
            if ip in ips:
                yield Binding(
                    ip, egress_port, 0 if status & _DESTINATION_NAT else protocol,
                    source, source_port, destination, port,
                    _tcp_state(entry.get(_PROTOCOL_INFO, b"")), status & (SEEN_REPLY | ASSURED),
                    int.from_bytes(entry.get(_TIMEOUT, b"")),
                )  # fmt: skip


async def _host_entries(ips: Collection[bytes]) -> AsyncIterator[tuple[int, list[Attributes]]]:
    """Yield batches of the entries that involve one of ``ips``, with their IP version."""
    for version in {_version(ip) for ip in ips}:
        async for entries in paced(ct.scan(version, _patterns(ips, version))):
            yield version, [entry for entry in entries if ct.ZONE not in entry]


def make_liberal(bindings: Iterable[Binding]) -> None:
    """Turn off the TCP window check of these existing entries."""
    info = _nested(_PROTOCOL_INFO, _nested(_TCP_INFO, _LIBERAL))
    ct.execute(
        (ct.Operation.UPDATE, _version(each.source), _nested(ct.ORIGINAL, _original(each)) + info)
        for each in bindings
        if each.protocol == socket.IPPROTO_TCP
    )


async def flush(ips: Collection[bytes]) -> None:
    """Delete the host's entries from an earlier time at which this Node had these IPs."""
    async for version, entries in _host_entries(ips):
        if entries:
            ct.execute(_deletion(version, entry) for entry in entries)


def create(bindings: Sequence[Binding]) -> set[Binding]:
    """Create the host's NAT entries, and return the connections for which that failed."""
    errors = ct.execute(map(_creation, bindings))
    with ct.connect() as sock:
        # A connection that was picked up midstream can occupy another's port until it is replaced itself.
        for _ in range(2):
            errors = {
                index: code
                for index, code in errors.items()
                if code != errno.EEXIST or not _resolve_conflict(sock, bindings[index])
            }
    return {bindings[index] for index in errors}


def create_in_ovs_zone(bindings: Iterable[Binding]) -> None:
    """Record connections of remote Pods as the kernel datapath would, had they started on this Node.

    Otherwise it would drop a FIN as invalid, and take a server that sends first for the client.
    """
    requests = []
    mark = attribute(ct.MARK, FROM_TUNNEL.to_bytes(4))  # CONN_SOURCE
    for binding in bindings:
        version = _version(binding.source)
        zone = attribute(ct.ZONE, ZONE[version].to_bytes(2))
        if binding.status & SEEN_REPLY:
            requests.append((ct.Operation.DELETE, version, _nested(ct.ORIGINAL, _original(binding)) + zone))
        requests.append((ct.Operation.CREATE, version, _entry(binding) + zone + mark))
    ct.execute(requests)


def _resolve_conflict(sock: socket.socket, binding: Binding) -> bool:
    """Replace this Node's entries for the connection. Return False if another connection has its port."""
    if not binding.status & SEEN_REPLY:  # the Pod has already retried through this Node
        return True
    version, original = _version(binding.source), _original(binding)
    inbound = _tuple(
        binding.protocol,
        binding.destination,
        binding.destination_port,
        binding.egress_ip,
        binding.egress_port,
    )
    (to_egress_ip,) = _patterns([binding.egress_ip], version)
    requests = []
    for direction in (original, inbound):
        if (entry := ct.find(sock, version, direction, 0)) is None:
            continue
        translated = entry[ct.ORIGINAL] == original and to_egress_ip in entry[ct.REPLY]
        if not translated and entry[ct.ORIGINAL] != inbound:
            return False
        requests.append(_deletion(version, entry))
    return len(requests) not in ct.execute([*requests, _creation(binding)])


def _creation(binding: Binding) -> ct.Request:
    version, port = _version(binding.source), binding.egress_port.to_bytes(2)
    ports = _nested(_NAT_PORTS, attribute(_NAT_MIN_PORT, port) + attribute(_NAT_MAX_PORT, port))
    nat = _nested(_NAT_SOURCE, attribute(_NAT_MIN_IP[version], binding.egress_ip) + ports)
    return ct.Operation.CREATE, version, _entry(binding) + nat + _TUNNEL_REPLIES


def _deletion(version: int, entry: Attributes) -> ct.Request:
    return ct.Operation.DELETE, version, _nested(ct.ORIGINAL, entry[ct.ORIGINAL])


def _entry(binding: Binding) -> bytes:
    """Return an entry's attributes. The reply tuple is untranslated, because the kernel applies NAT to it."""
    protocol, source, source_port, destination, destination_port = binding.key
    return (
        _nested(ct.ORIGINAL, _original(binding))
        + _nested(ct.REPLY, _tuple(protocol, destination, destination_port, source, source_port))
        + _state(protocol, binding.tcp_state, binding.status, binding.timeout)
    )


@lru_cache(maxsize=256)
def _state(protocol: int, tcp_state: int, status: int, timeout: int) -> bytes:
    encoded = attribute(_STATUS, (status & (SEEN_REPLY | ASSURED) | _CONFIRMED).to_bytes(4))
    encoded += attribute(_TIMEOUT, min(max(timeout, _MIN_TIMEOUT), _MAX_TIMEOUT).to_bytes(4))
    if protocol != socket.IPPROTO_TCP:
        return encoded
    # The last packet of the handshake may pass through the old owner.
    state = attribute(_TCP_STATE, bytes((ESTABLISHED if tcp_state == _SYN_RECEIVED else tcp_state,)))
    return encoded + _nested(_PROTOCOL_INFO, _nested(_TCP_INFO, state + _LIBERAL))


@lru_cache(maxsize=256)
def _tcp_state(protocol_info: bytes) -> int:
    return int.from_bytes(attributes(attributes(protocol_info).get(_TCP_INFO, b"")).get(_TCP_STATE, b""))


def _original(binding: Binding) -> bytes:
    return _tuple(*binding.key)


def _tuple(
    protocol: int, source: bytes, source_port: int, destination: bytes, destination_port: int
) -> bytes:
    return _addresses(source, destination) + _nested(
        ct.PROTOCOL,
        attribute(ct.PROTOCOL_NUMBER, bytes((protocol,)))
        + attribute(ct.SOURCE_PORT, source_port.to_bytes(2))
        + attribute(ct.DESTINATION_PORT, destination_port.to_bytes(2)),
    )


@lru_cache(maxsize=256)
def _addresses(source: bytes, destination: bytes) -> bytes:
    version = _version(source)
    both = attribute(ct.SOURCE[version], source) + attribute(ct.DESTINATION[version], destination)
    return _nested(ct.ADDRESSES, both)


def _patterns(ips: Iterable[bytes], version: int) -> list[bytes]:
    return [attribute(ct.DESTINATION[version], ip) for ip in ips if _version(ip) == version]


def _nested(kind: int, value: bytes) -> bytes:
    return attribute(kind | NESTED, value)


def _version(packed: bytes) -> int:
    return 4 if len(packed) == 4 else 6
