"""Reading a device dump in the format of linux/wireguard.h."""

from __future__ import annotations

import struct
from base64 import b64encode

from agent.features.encryption.wireguard.device import parse_handshakes
from agent.host.netlink_framing import NESTED, attribute

PEERS, PUBLIC_KEY, LAST_HANDSHAKE, ALLOWED_IPS = 8, 1, 6, 9


def peer(key: bytes, handshake: int | None) -> bytes:
    time = b"" if handshake is None else attribute(LAST_HANDSHAKE, struct.pack("=QQ", handshake, 0))
    return attribute(NESTED, attribute(PUBLIC_KEY, key) + time + attribute(ALLOWED_IPS | NESTED, b""))


def message(*peers: bytes) -> dict[int, bytes]:
    return {PEERS: b"".join(peers)}


def test_a_peer_that_continues_in_the_next_message_keeps_its_handshake() -> None:
    first, split, silent = (bytes([number]) * 32 for number in range(3))
    dump = [message(peer(first, 100), peer(split, 200)), message(peer(split, None), peer(silent, 0))]
    expected = {first: 100, split: 200, silent: 0}
    assert parse_handshakes(dump) == {b64encode(key).decode(): time for key, time in expected.items()}
