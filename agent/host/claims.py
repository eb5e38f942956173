"""Learn which MAC address claims an IP address, from ARP packets and neighbor advertisements."""

from __future__ import annotations

import ctypes
import ipaddress
import socket
import struct

from agent.net.model import IPAddress

_ARP, _IPV6 = 0x0806, 0x86DD
_SO_ATTACH_FILTER = 26
# A BPF filter for neighbor advertisements: ICMPv6 (58) of type 136, in an untagged frame.
_ADVERTISEMENTS = (
    (0x30, 0, 0, 20), (0x15, 0, 3, 58), (0x30, 0, 0, 54), (0x15, 0, 1, 136), (0x06, 0, 0, 0xFFFF),
    (0x06, 0, 0, 0),
)  # fmt: skip


def open_claims(device: str, version: int) -> socket.socket:
    """Open a socket for other hosts' ARP packets (IPv4) or neighbor advertisements. Raises OSError."""
    kind = _ARP if version == 4 else _IPV6
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    try:
        if version == 6:
            program = b"".join(struct.pack("HBBI", *instruction) for instruction in _ADVERTISEMENTS)
            code = ctypes.create_string_buffer(program)
            sock.setsockopt(
                socket.SOL_SOCKET,
                _SO_ATTACH_FILTER,
                struct.pack("HL", len(_ADVERTISEMENTS), ctypes.addressof(code)),
            )
        sock.bind((device, kind))  # bind last, so that no unfiltered frame is received
    except OSError:
        sock.close()
        raise
    return sock


def claim(frame: bytes) -> tuple[IPAddress, str] | None:
    """Return the IP and MAC that an ARP packet or neighbor advertisement claims; None for other frames."""
    kind = int.from_bytes(frame[12:14], "big")
    if kind == _ARP and len(frame) >= 42 and frame[14:20] == b"\0\1\x08\0\6\4":
        address, mac = ipaddress.ip_address(frame[28:32]), frame[22:28]
    elif (
        kind == _IPV6
        and len(frame) >= 86
        and frame[20] == 58
        and frame[54] == 136
        and frame[78:80] == b"\2\1"
    ):
        address, mac = ipaddress.ip_address(frame[62:78]), frame[80:86]
    else:
        return None
    if mac[0] & 1 or not any(mac):  # multicast or all zero
        return None
    return address, mac.hex(":")
