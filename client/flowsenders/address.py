"""Parse a collector address: host[:port][:protocol]."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

_FORM = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([\w./-]+))(?::([0-9]{0,5}))?(?::([a-z]*))?")


class Address(NamedTuple):
    host: str
    port: int
    protocol: str

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(
    text: str, default: str, protocols: Sequence[str] = ("grpc", "tls", "tcp", "udp")
) -> Address:
    """Parse an address, with ``default`` as the default protocol. Raises ValueError with the remedy."""
    if match := _FORM.fullmatch(text):
        address = Address(match[1] or match[2], int(match[3] or 4739), match[4] or default)
        if 1 <= address.port <= 65535 and address.protocol in protocols:
            return address
    raise ValueError(f"write host[:port][:{'|'.join(protocols)}], with an IPv6 address in brackets")
