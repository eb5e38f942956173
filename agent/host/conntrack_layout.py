"""Parse conntrack netlink messages quickly (linux/netfilter/nfnetlink_conntrack.h).

The attribute layout depends on the kernel and the connection, but a Node sees only a few layouts. Each is
analyzed once and compiled into ``struct`` formats.
"""

from __future__ import annotations

import operator
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from agent.host.conntrack import HEADERS
from agent.host.netlink_framing import ATTRIBUTE, NESTED, malformed

Path = tuple[int, ...]  # the types of nested attributes
Pick = Callable[..., tuple[Any, ...]]

FAMILY, _VERSION = 16, 17  # header offsets; the version is 0, and substitutes for missing numbers


class Layout:
    """The positions of the attributes in one kind of message.

    ``formats`` has the struct format of each attribute of interest; "s" reads bytes of any length.
    ``aliases`` maps attributes to those that they replace, such as IPv6 addresses to IPv4 addresses.
    """

    def __init__(self, message: bytes, formats: Mapping[Path, str], aliases: Mapping[Path, Path]) -> None:
        """Learn the layout of a message. Raises OSError if it is malformed."""
        self._formats = formats
        self._places: dict[Path, range] = {}
        for path, span in _walk(message, HEADERS, len(message)):
            path = aliases.get(path, path)
            if len(span) < struct.calcsize(formats.get(path, "")):
                raise malformed()
            self._places.setdefault(path, span)  # padding attributes repeat
        if not self._places:
            raise malformed()
        outer = [(span.start - 4, "I") for path, span in self._places.items() if len(path) == 1]
        self._headers = _reader([(FAMILY, "B"), *outer])  # tuples of two families can have one length
        self._expected = self._headers(message)

    def fits(self, message: bytes, offset: int = 0) -> bool:
        """Return whether a message of the same length has this layout."""
        return self._headers(message, offset) == self._expected

    def picker(self, wanted: Sequence[Path]) -> tuple[Pick, Pick]:
        """Return two functions: one unpacks these attributes, the other puts them in order.

        A missing attribute yields 0 or empty bytes.
        """
        places, formats = self._places, self._formats
        present = [path for path in places if path in wanted]
        fields = [
            (places[path].start, formats[path].replace("s", f"{len(places[path])}s")) for path in present
        ]
        order = (present.index(path) + 2 if path in places else int(formats[path] != "s") for path in wanted)
        return _reader([(_VERSION, "0s"), (_VERSION, "B"), *fields]), operator.itemgetter(*order)


def _walk(data: bytes, offset: int, end: int, path: Path = ()) -> Iterator[tuple[Path, range]]:
    while offset < end:
        length, kind = ATTRIBUTE.unpack_from(data, offset) if offset + 4 <= end else (0, 0)
        here = (*path, kind & ~NESTED)
        if not 4 <= length <= end - offset:
            raise malformed()
        yield here, range(offset + 4, offset + length)
        if kind & NESTED:
            yield from _walk(data, offset + 4, offset + length, here)
        offset += length + -length % 4


def _reader(fields: list[tuple[int, str]]) -> Pick:
    text = "!"
    for offset, code in fields:
        text += f"{offset - struct.calcsize(text)}x{code}"
    return struct.Struct(text).unpack_from
