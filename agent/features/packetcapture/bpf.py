"""Compile a filter expression with libpcap, and attach it to a socket."""

from __future__ import annotations

import ctypes
import socket
from contextlib import suppress

_LIBRARIES = ("libpcap.so.0.8", "libpcap.so.1")  # Debian's name, and that of other distributions
_SO_ATTACH_FILTER = 26
_DLT_EN10MB = 1
_WHOLE_PACKET = 262144  # a shorter snap length would hide the original length


class _Program(ctypes.Structure):
    """libpcap's struct bpf_program."""

    _fields_ = (("length", ctypes.c_uint), ("instructions", ctypes.c_void_p))


class _SocketProgram(ctypes.Structure):
    """Linux's struct sock_fprog."""

    _fields_ = (("length", ctypes.c_ushort), ("instructions", ctypes.c_void_p))


def attach(sock: socket.socket, expression: str) -> None:
    """Make the socket receive only Ethernet frames that match. Raises OSError."""
    library, program = _load(), _Program()
    library.pcap_open_dead.restype = ctypes.c_void_p
    library.pcap_geterr.restype = ctypes.c_char_p
    handle = ctypes.c_void_p(library.pcap_open_dead(_DLT_EN10MB, _WHOLE_PACKET))
    try:
        if library.pcap_compile(handle, ctypes.byref(program), expression.encode(), 1, 0):
            raise OSError(f"libpcap rejects the filter: {library.pcap_geterr(handle).decode()}")
        option = bytes(_SocketProgram(program.length, program.instructions))
        sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, option)
    finally:
        library.pcap_freecode(ctypes.byref(program))
        library.pcap_close(handle)


def _load() -> ctypes.CDLL:
    for name in _LIBRARIES:
        with suppress(OSError):
            return ctypes.CDLL(name)
    raise OSError("libpcap is missing: install it (Debian: libpcap0.8)")
