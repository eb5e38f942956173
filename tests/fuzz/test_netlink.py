"""The netlink parsers terminate on damaged messages, and raise only OSError."""

from __future__ import annotations

from contextlib import suppress
from itertools import islice

from hypothesis import example, given
from hypothesis import strategies as st

from agent.features.flowexport.entries import Shape, encode_way
from agent.host import hostevents
from agent.host import netlink_framing as framing
from tests.fuzz.mutations import damaged

TUPLE = (6, bytes([10, 0, 0, 1]), 1000, bytes([10, 0, 0, 2]), 80)
ATTRIBUTES = framing.attribute(1 | framing.NESTED, encode_way(TUPLE)) + framing.attribute(8, bytes(4))
CONNECTION = framing.message(0x100, 0, 1, b"\2\0\0\0" + ATTRIBUTES)
TABLE = framing.message(0xA00, 0, 1, b"\1\0\0\0" + framing.attribute(1, b"antrea-a\0"))
EVENTS = [framing.message(kind, 0, 1, b"\2" + bytes(31)) for kind in (16, 20, 24, 28, 32)]


@given(damaged(TABLE * 2))
@example(bytes(16))
def test_messages_do_not_overlap_or_exceed_the_datagram(data):
    end = 0
    with suppress(OSError):
        for offset, (length, *_) in islice(framing.headers(data), len(data)):
            assert end <= offset < offset + length <= len(data)
            end = offset + length


@given(st.dictionaries(st.integers(0, 0x3FFF), st.binary(max_size=9)), damaged(ATTRIBUTES))
def test_attributes_are_read_back(values, noise):
    assert framing.attributes(b"".join(framing.attribute(*each) for each in values.items())) == values
    assert all(value in noise for value in framing.attributes(noise).values())


@given(st.lists(st.binary(max_size=9)), damaged(ATTRIBUTES))
def test_arrays_are_read_back(values, noise):
    assert list(framing.array(b"".join(framing.attribute(0, value) for value in values))) == values
    with suppress(OSError):
        assert sum(map(len, framing.array(noise))) <= len(noise)


@given(damaged(TABLE * 2))
@example(TABLE.replace(b"-a", b"-\xff"))  # the kernel accepts any bytes in a table's name
def test_only_the_agents_tables_are_reported(data):
    with suppress(OSError):
        assert all(" antrea" in name for name, _ in hostevents.changed_tables(data))


@given(damaged(*EVENTS))
def test_an_event_needs_only_the_start_of_its_message(data):
    assert hostevents.read_event(data[: hostevents.ENOUGH]) == hostevents.read_event(data)


@given(damaged(CONNECTION))
@example(CONNECTION + bytes(4))
def test_a_conntrack_entry_fits_its_own_layout(message):
    assert Shape(CONNECTION, b"").read(CONNECTION)[:5] == TUPLE
    try:
        shape = Shape(message, b"")
    except OSError:
        return
    assert shape.fits(message)
    assert len(shape.read(message)) == 16


def test_counters_may_each_be_preceded_by_padding():
    """Kernels without efficient unaligned access align 64-bit values with an empty attribute."""
    counters = b"".join(
        framing.attribute(5, b"") + framing.attribute(n, (10 * n).to_bytes(8)) for n in (1, 2)
    )
    message = CONNECTION + framing.attribute(9 | framing.NESTED, counters)
    assert Shape(message, b"").read(message)[7:9] == (10, 20)
