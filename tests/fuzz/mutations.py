"""Damage valid messages. That reaches deeper into a parser than random bytes do."""

from __future__ import annotations

from hypothesis import strategies as st

# Extreme lengths and counts, a DNS compression pointer, and noise.
_VALUES = st.sampled_from([b"\0", b"\1", b"\xff", b"\0\0", b"\xff\xff", bytes(4), b"\xc0\x0c"]) | st.binary(
    max_size=6
)


@st.composite
def damaged(draw, *messages):
    """Return one of the messages with up to three overwritten, inserted, repeated or missing parts."""
    data = bytearray(draw(st.sampled_from(messages)))
    for _ in range(draw(st.integers(1, 3))):
        at, value = draw(st.integers(0, len(data))), draw(_VALUES)
        match draw(st.sampled_from(["overwrite", "overwrite", "overwrite", "insert", "repeat", "cut"])):
            case "overwrite":
                data[at : at + len(value)] = value
            case "insert":
                data[at:at] = value
            case "repeat":
                data += data[at:]
            case "cut":
                del data[at:]
    return bytes(data)
