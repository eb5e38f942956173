"""Parse the lines of ``dpctl/dump-conntrack``:

tcp,orig=(src=A,dst=B,sport=1,dport=2),reply=(…),zone=65520,mark=3,labels=0x2,protoinfo=(state=ESTABLISHED)
"""

from __future__ import annotations

import functools
import re
import socket

# The source and destination, an ICMP ID if any, and then the ports or the ICMP type and code.
_TUPLE = rb"\(src=([^,]+),dst=([^,]+),(?:sport|id=(\d+),type)=(\d+),(?:dport|code)=(\d+)\)"
TUPLES = re.compile(rb"(\w+),orig=" + _TUPLE + rb",reply=" + _TUPLE)

_DETAILS = re.compile(rb"(\d+)(?:,mark=(\d+))?(?:,labels=(\w+))?(?:,protoinfo=\(state=(\w+))?")
_PROTOCOLS = {b"icmp": 1, b"igmp": 2, b"tcp": 6, b"udp": 17, b"dccp": 33, b"icmpv6": 58, b"udplite": 136}


def protocol(name: bytes) -> int:
    return _PROTOCOLS.get(name) or (int(name) if name.isdigit() else 0)


@functools.lru_cache(4096)
def packed(address: bytes) -> bytes:
    return socket.inet_pton(socket.AF_INET6 if b":" in address else socket.AF_INET, address.decode())


def details(rest: bytes) -> tuple[int, int, int, str]:
    """Parse the text after ",zone=". Return the zone, the mark, the labels and the TCP state."""
    found = _DETAILS.match(rest)
    assert found is not None
    return int(found[1]), int(found[2] or 0), int(found[3] or b"0", 16), (found[4] or b"").decode()
