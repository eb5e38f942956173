"""Build the control packets that keep a BFD session with Open vSwitch up (RFC 5880 and 5881)."""

from __future__ import annotations

import struct

from agent.net.frame import frame
from agent.net.packet import Packet
from agent.net.protocols import PROTO_UDP

PORT = 3784
INTERVAL = 0.5  # seconds between the packets that OVS is asked to send, each of which gets a reply
MULTIPLIER = 3  # OVS ends the session after this many seconds without a reply
_ADMIN_DOWN, _DOWN, _INIT, _UP = range(4)
_POLL, _FINAL = 0x20, 0x10
_CONTROL = struct.Struct("!BBBBIIIII")
_UDP = struct.pack("!HHHH", 49152, PORT, 8 + _CONTROL.size, 0)
# OVS's defaults. The packets never leave the link.
_MACS = bytes.fromhex("002320000001"), bytes.fromhex("020000000001")
_IPS = bytes((169, 254, 1, 0)), bytes((169, 254, 1, 1))


def _control(state: int, flags: int = 0, peer: int = 0) -> bytes:
    timers = 1_000_000, int(INTERVAL * 1_000_000), 0  # microseconds: to send, to receive, for echoes
    control = _CONTROL.pack(1 << 5, state << 6 | flags, MULTIPLIER, _CONTROL.size, 1, peer, *timers)
    return frame(*_MACS, *_IPS, PROTO_UDP, _UDP + control, 255)


HELLO = _control(_DOWN, _POLL)  # OVS responds at once
GOODBYE = _control(_ADMIN_DOWN)


def reply(received: bytes) -> bytes | None:
    """Return the frame that brings or keeps the sender's session up, or None if ``received`` is not BFD."""
    try:
        packet = Packet(received)
        if packet.protocol != PROTO_UDP or packet.destination_port != PORT:
            return None
        _, flags, _, _, peer, *_ = _CONTROL.unpack_from(packet.payload, len(_UDP))
    except (ValueError, struct.error):
        return None
    return _control(_INIT if flags >> 6 < _INIT else _UP, _FINAL if flags & _POLL else 0, peer)
