"""Messages, packets, compression and states, as octets."""

from __future__ import annotations

import contextlib
import random
import zlib

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from hypothesis import example, given
from hypothesis import strategies as st

from agent.features.egress.memberlist import exchange, lzw
from agent.features.egress.memberlist.exchange import Entry, MessageScanner
from agent.features.egress.memberlist.gossip import Gossip
from agent.features.egress.memberlist.messages import (
    Ack,
    Alive,
    Dead,
    IndirectPing,
    Kind,
    Malformed,
    Message,
    Nack,
    Ping,
    Suspect,
    blob,
    decode,
    encode,
    octets,
    raw,
)
from agent.features.egress.memberlist.packets import pack, unpack
from agent.features.egress.memberlist.sealing import HANDOVER, Keyring, Unreadable
from tests.agent.memberlist.nodes import KEY

NUMBERS = st.integers(0, 0xFFFFFFFF)
NAMES = st.from_regex(r"[a-z0-9.-]{1,253}", fullmatch=True)
ADDRESSES = st.one_of(
    st.ip_addresses(v=4), st.ip_addresses(v=6).filter(lambda ip: ip.ipv4_mapped is None)
).map(str)
PORTS = st.integers(1, 65535)
MESSAGES = st.one_of(
    st.builds(Ping, NUMBERS, NAMES, NAMES),
    st.builds(IndirectPing, NUMBERS, ADDRESSES.map(octets), PORTS, NAMES, st.booleans()),
    st.builds(Ack, NUMBERS),
    st.builds(Nack, NUMBERS),
    st.builds(Suspect, NUMBERS, NAMES, NAMES),
    st.builds(Dead, NUMBERS, NAMES, NAMES),
    st.builds(Alive, NUMBERS, NAMES, ADDRESSES.map(octets), PORTS, st.binary(max_size=512).map(raw)),
)


def test_what_go_writes_is_read() -> None:
    """The octets of addresses and versions have the heads of text."""
    data = (
        b"\x04\x86\xa4Addr\xa4\xc0\xa8\x01\x02\xabIncarnation\x01\xa4Meta\xc0"
        b"\xa4Node\xa6node-1\xa4Port\xcd\x28\x6f\xa3Vsn\xa6\x01\x05\x02\x00\x00\x00"
    )
    said = decode(data)
    assert isinstance(said, Alive)
    assert (said.node, said.incarnation, said.endpoint) == ("node-1", 1, ("192.168.1.2", 10351))
    assert (blob(said.meta), blob(said.vsn)) == (b"", b"\x01\x05\x02\x00\x00\x00")


def test_an_ipv4_address_in_an_ipv6_address_is_the_ipv4_address() -> None:
    assert Alive(1, "a", octets("::ffff:10.0.0.1"), 1).endpoint == ("10.0.0.1", 1)


@given(st.lists(MESSAGES, min_size=1, max_size=20))
def test_a_packet_holds_what_was_put_into_it(messages: list[Message]) -> None:
    packet = pack([encode(message) for message in messages])
    found = [decode(data) for data in unpack(packet)]
    assert [encode(message) for message in found] == [encode(message) for message in messages]
    summed = bytes((Kind.CHECKSUM,)) + zlib.crc32(packet).to_bytes(4, "big") + packet
    assert unpack(summed) == unpack(packet)
    with pytest.raises(Malformed, match="checksum"):
        unpack(summed[:-1] + bytes((summed[-1] ^ 1,)))


@given(
    st.one_of(
        st.binary(max_size=200),
        st.tuples(MESSAGES, st.randoms(use_true_random=False)).map(lambda x: damaged(*x)),
    )
)
@example(b"\x00" + b"\x91" * 60000)
@example(b"\x04\x81\xa4Addr" + b"\x91" * 60000)
@example(b"\x07\x02\x00\x01\x00\x01\x07\x07")
def test_a_malformed_packet_is_refused_by_name_and_changes_nothing_else(packet: bytes) -> None:
    gossip = Gossip("node-1", ("10.0.0.1", 10351), 5, 0.0)
    try:
        gossip.receive(packet, ("10.0.0.2", 10351), 1.0)
    except Malformed:
        assert gossip.members.names() == {"node-1"}
    gossip.tick(1.0)


def damaged(message: Message, choice: random.Random) -> bytes:
    data = bytearray(encode(message))
    for _ in range(choice.randrange(1, 4)):
        data[choice.randrange(len(data))] = choice.randrange(256)
    return bytes(data[: choice.randrange(len(data) + 1)])


ENTRIES = st.lists(
    st.builds(
        Entry,
        NAMES,
        ADDRESSES.map(octets),
        PORTS,
        NUMBERS,
        st.integers(0, 3),
        st.binary(max_size=99).map(raw),
    ),
    max_size=20,
)


@given(ENTRIES, st.data())
def test_a_state_is_read_whatever_pieces_it_comes_in(entries: list[Entry], data: st.DataObject) -> None:
    message = exchange.encode(entries, join=True)
    measure, cuts = MessageScanner(), sorted(data.draw(st.sets(st.integers(1, len(message) - 1), max_size=5)))
    assert not any(measure.complete(bytearray(message[:cut])) for cut in cuts)
    assert measure.complete(bytearray(message))
    found = exchange.decode(message)
    assert [(entry.name, entry.endpoint, entry.incarnation) for entry in found] == [
        (entry.name, entry.endpoint, entry.incarnation) for entry in entries
    ]


def test_what_applications_add_to_a_state_is_passed_over() -> None:
    entry = b"\x85\xa4Name\xa1a\xa4Addr\xa4\x0a\x00\x00\x01\xa4Port\x01\xabIncarnation\x07\xa5State\x00"
    message = b"\x06\x83\xa5Nodes\x01\xacUserStateLen\x05\xa4Join\xc3" + entry + b"hello"
    measure = MessageScanner()
    assert not measure.complete(message[:-1])
    assert measure.complete(message)
    assert [found.name for found in exchange.decode(message)] == ["a"]


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (b"\x06\x81\xa5Nodes\xce\xff\xff\xff\xff", "4294967295 members and 0 octets is too large"),
        (b"\x06" + b"\x81" * 60000, "ends in its header"),
        (b"\x06\x81\xa5Nodes\x01\x81\xa4Addr" + b"\x81" * 60000, "a state: "),
    ],
    ids=["too many members", "nested header", "nested entry"],
)
def test_malformed_state_is_rejected(message: bytes, reason: str) -> None:
    with pytest.raises(Malformed, match=reason):
        exchange.decode(message)
    with contextlib.suppress(Malformed):
        assert not MessageScanner().complete(message)


@given(st.binary(max_size=200))
def test_arbitrary_state_is_decoded_or_rejected_as_malformed(rest: bytes) -> None:
    message = bytes([Kind.PUSH_PULL]) + rest
    with contextlib.suppress(Malformed):
        MessageScanner().complete(message)
    with contextlib.suppress(Malformed):
        entries = exchange.decode(message)
        assert all(isinstance(entry, Entry) for entry in entries)


@given(st.floats(0, HANDOVER), st.floats(0, 3 * HANDOVER), st.binary(max_size=100))
def test_nodes_that_get_a_new_key_in_time_go_on_understanding_one_another(
    late: float, when: float, contents: bytes
) -> None:
    first, last = Keyring(), Keyring()
    for seal, changed in ((first, 100.0), (last, 100.0 + late)):
        seal.set_key(KEY, 0.0)
        if 100 + when >= changed:
            seal.set_key(bytes(16), changed)
    for one, other in ((first, last), (last, first)):
        assert other.open(one.close(contents, "other", 100 + when), "one", 100 + when) == contents


def test_who_has_only_the_new_key_is_answered_with_it() -> None:
    old, new = Keyring(), Keyring()
    old.set_key(KEY, 0.0)
    old.set_key(bytes(16), 100.0)
    new.set_key(bytes(16), 100.0)
    with pytest.raises(Unreadable):
        new.open(old.close(b"ping", "new", 101.0), "old", 101.0)
    assert old.open(new.close(b"ping", "old", 101.0), "new", 101.0) == b"ping"
    assert new.open(old.close(b"ack", "new", 101.0), "old", 101.0) == b"ack"


def test_the_padded_encryption_of_old_versions_is_read() -> None:
    seal = Keyring()
    seal.set_key(KEY, 0.0)
    for contents in (b"", b"hello", bytes(16)):
        padding = 16 - len(contents) % 16
        sealed = AESGCM(KEY).encrypt(bytes(12), contents + bytes((padding,)) * padding, b"context")
        assert seal.open(b"\0" + bytes(12) + sealed, "a", 0.0, b"context") == contents
        with pytest.raises(Unreadable):
            seal.open(b"\0" + bytes(12) + sealed, "a", 0.0)


@pytest.mark.parametrize(
    ("plain", "compressed"),  # by Go 1.26's compress/lzw
    [
        ("", "000302"),
        ("656565652b2b2f", "00cb082cb362c58b80"),
        ("3a3a3a3a3a3a3a3a1b", "0075081c28704340"),
        (
            "1356272727515858525221215656565601015a5a021b1b",
            "0027583941300a162c52a4840861a5a1950001b46811b0614340",
        ),
    ],
)
def test_what_go_compresses_is_expanded(plain: str, compressed: str) -> None:
    assert lzw.expand(bytes.fromhex(compressed), 100).hex() == plain


@given(st.lists(st.tuples(st.integers(0, 255), st.integers(1, 40)), max_size=2000))
@example([(number * 7 % 256, 1 + number % 3) for number in range(9000)])  # fills the table several times
def test_compressed_data_is_expanded_up_to_the_limit(runs: list[tuple[int, int]]) -> None:
    plain = b"".join(bytes((octet,)) * length for octet, length in runs)
    compressed = compress(plain)
    assert lzw.expand(compressed, len(plain)) == plain
    if plain:
        with pytest.raises(Malformed, match="stands for more than"):
            lzw.expand(compressed, len(plain) - 1)


def compress(plain: bytes) -> bytes:
    """LZW with the widths and the clearing of Go's writer."""
    number = bits = 0

    def put(code: int, width: int) -> None:
        nonlocal number, bits
        number |= code << bits
        bits += width

    table = {bytes((octet,)): octet for octet in range(256)}
    width, known, last = 9, b"", 257
    put(256, width)
    for octet in plain:
        longer = known + bytes((octet,))
        if longer in table:
            known = longer
            continue
        put(table[known], width)
        last += 1
        if last == 1 << width:
            width += 1
        if last == 4095:
            put(256, 12)
            table, width, last = {bytes((octet,)): octet for octet in range(256)}, 9, 257
        else:
            table[longer] = last
        known = bytes((octet,))
    if known:
        put(table[known], width)
        last += 1
        if last == 1 << width:
            width += 1
    put(257, width)
    return number.to_bytes((bits + 7) // 8, "little")
