"""Raw Ethernet sockets bound to one device, and their BPF filters."""

from __future__ import annotations

import asyncio
import ctypes
import socket
import struct
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager

from agent.host.netlink import Netlink
from agent.net.protocols import ETH_ARP, ETH_IPV6, PROTO_ICMPV6

_SO_ATTACH_FILTER = 26
_MOST = 500  # addresses per filter; the kernel's default size limit is 20 kB

# Classic BPF (Linux, Documentation/networking/filter.rst).
_LOAD_WORD, _LOAD_HALF, _LOAD_BYTE, _JUMP_EQUAL, _RETURN = 0x20, 0x28, 0x30, 0x15, 0x06
_PACKET_TYPE = 0xFFFFF000 + 4
_OTHERHOST = 3
_WHOLE = 0x40000

Instruction = tuple[int, int, int, int]  # code, how many to skip if true, if false, operand


def open_device(name: str, ethertype: int = 0) -> socket.socket:
    """Open a raw socket on a device. It receives frames of ``ethertype`` only after ``listen_for``.

    The socket stays in the network namespace in which it was opened. Raises OSError.
    """
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    try:
        if ethertype:
            attach_filter(sock, [(_RETURN, 0, 0, 0)])
        sock.bind((name, ethertype))
    except OSError:
        sock.close()
        raise
    return sock


@asynccontextmanager
async def sender(netlink: Netlink, name: str, netns: str | None = None) -> AsyncIterator[socket.socket]:
    """Yield a socket that sends frames from a device. Closing takes 10 ms, so it happens in a thread.

    Raises OSError and the exceptions of ``Netlink.run``.
    """
    sock = await netlink.call(lambda: open_device(name), netns)
    try:
        yield sock
    finally:
        await asyncio.to_thread(sock.close)


def listen_for(sock: socket.socket, ethertype: int, targets: Collection[bytes]) -> None:
    """Make the socket receive ARP requests or neighbor solicitations for these IPs. The kernel filters out
    almost all other traffic.
    """
    attach_filter(sock, questions(ethertype, targets))


def questions(ethertype: int, targets: Collection[bytes]) -> list[Instruction]:
    """Build the BPF filter for ``listen_for``. It compares the last four bytes of each target, and accepts
    all targets if there are too many.
    """
    # Drop PACKET_OTHERHOST frames, which include those of VLANs without a device.
    program = [(_LOAD_WORD, 0, 0, _PACKET_TYPE), *_unless_equal_drop(_OTHERHOST, inverted=True)]
    if ethertype == ETH_ARP:
        program += [(_LOAD_HALF, 0, 0, 20), *_unless_equal_drop(1)]
        place = 38
    else:
        assert ethertype == ETH_IPV6
        program += [(_LOAD_BYTE, 0, 0, 20), *_unless_equal_drop(PROTO_ICMPV6)]
        program += [(_LOAD_BYTE, 0, 0, 54), *_unless_equal_drop(135)]
        place = 74
    if targets and len(targets) <= _MOST:
        program.append((_LOAD_WORD, 0, 0, place))
        for end in sorted({target[-4:] for target in targets}):
            program += [(_JUMP_EQUAL, 0, 1, int.from_bytes(end, "big")), (_RETURN, 0, 0, _WHOLE)]
    return [*program, (_RETURN, 0, 0, _WHOLE if len(targets) > _MOST else 0)]


def listen_for_arp_from(sock: socket.socket, ip: bytes) -> None:
    """Make the socket receive only the ARP packets whose sender has this IP."""
    arp = [(_LOAD_HALF, 0, 0, 12), *_unless_equal_drop(ETH_ARP)]
    sent_by = [(_LOAD_WORD, 0, 0, 28), *_unless_equal_drop(int.from_bytes(ip))]
    attach_filter(sock, [*arp, *sent_by, (_RETURN, 0, 0, _WHOLE)])


def _unless_equal_drop(value: int, inverted: bool = False) -> list[Instruction]:
    return [(_JUMP_EQUAL, 0, 1, value) if inverted else (_JUMP_EQUAL, 1, 0, value), (_RETURN, 0, 0, 0)]


def attach_filter(sock: socket.socket, program: list[Instruction]) -> None:
    """Atomically replace the socket's filter."""
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *line) for line in program))
    sock.setsockopt(
        socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("@HP", len(program), ctypes.addressof(code))
    )
