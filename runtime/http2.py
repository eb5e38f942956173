"""Split received HTTP/2 data into frames for h2."""

from __future__ import annotations

import struct
from collections.abc import Iterator

from h2.exceptions import ProtocolError

MAX_FRAME = 1 << 16  # largest accepted frame; set it as the connection's max_inbound_frame_size
FRAME_HEADER = struct.Struct("!IBI")  # length << 8 | type, flags, stream
DATA, CONTINUATION = 0, 9  # the first and the last frame type of RFC 9113
_UNASSIGNED = 0xEF


def frames(received: bytearray) -> Iterator[bytes]:
    """Remove and yield the complete frames. Raises ProtocolError.

    Adjacent flagless DATA frames of one stream are merged, because h2 takes 20 µs per frame.
    Extension frames get an unassigned type, which h2 ignores. It raises KeyError for the extensions that only
    its parser knows, such as ORIGIN and PRIORITY_UPDATE.
    """
    data, at, end, unpack = bytes(received), 0, len(received), FRAME_HEADER.unpack_from
    while at + 9 <= end:
        head, flags, stream = unpack(data, at)
        if (length := head >> 8) > MAX_FRAME:
            raise ProtocolError(f"a frame has more than {MAX_FRAME} bytes")
        if at + 9 + length > end:
            break
        kind, parts = head & 0xFF, [data[at + 9 : at + 9 + length]]
        if kind > CONTINUATION:
            kind = _UNASSIGNED
        at += 9 + length
        while not (kind or flags) and (start := at + 9) <= end:
            head, flagged, number = unpack(data, at)
            more = head >> 8
            if head & 0xFF or flagged or number != stream or length + more > MAX_FRAME or start + more > end:
                break
            at, length = start + more, length + more
            parts.append(data[start:at])
        yield FRAME_HEADER.pack(length << 8 | kind, flags, stream) + b"".join(parts)
    del received[:at]
