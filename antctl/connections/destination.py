"""Parse the ``DST:PORT/PROTOCOL`` argument."""

from __future__ import annotations

import re
from typing import NamedTuple

from antctl.errors import CommandError

PROTOCOLS = ("TCP", "UDP", "SCTP", "ICMP")


class Destination(NamedTuple):
    """A parsed destination. ``port`` is a number, a name, or None if it is omitted."""

    name: str
    port: int | str | None
    protocol: str


def parse(text: str) -> Destination:
    """Parse a destination. An IPv6 address with a port needs brackets. Raises CommandError."""
    rest, protocol = text, "TCP"
    head, slash, last = text.rpartition("/")
    if slash and last.upper() in PROTOCOLS and (":" in head or last.upper() == "ICMP"):
        rest, protocol = head, last.upper()
    if bracketed := re.fullmatch(r"\[([^\]]*)\](?::(.*))?", rest):
        name, port = bracketed[1], bracketed[2]
    elif rest.count(":") == 1:
        name, _, port = rest.partition(":")
    else:
        name, port = rest, None
    if "[" in name:
        raise CommandError(f"{text}: write an IPv6 address with its port as [ADDRESS]:PORT")
    if port is None:
        return Destination(name, None, protocol)
    if port.isdecimal() and port.isascii():
        if len(port) > 20 or not 0 < int(port) < 65536:
            raise CommandError(f"{text}: the port {port} is not between 1 and 65535")
        return Destination(name, int(port), protocol)
    if not re.fullmatch(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?", port):
        raise CommandError(f"{text}: {port!r} is neither the number nor the name of a port")
    return Destination(name, port, protocol)
