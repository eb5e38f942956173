"""The annotation of a pod that says at which ports of its node it is reachable, as Antrea v2.7 writes it:

[{"podPort":8080,"nodeIP":"192.0.2.1","nodePort":61000,"protocol":"tcp","ipFamily":"IPv4"}]
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

KEY = "nodeportlocal.antrea.io"


class Entry(msgspec.Struct, frozen=True, order=True, gc=False):
    """One mapping from a Node port to a Pod port. The field order defines the annotation's sort order."""

    node_port: int
    ip_family: str
    pod_port: int
    node_ip: str
    protocol: str


class _Written(msgspec.Struct, rename="camel"):
    """An entry's JSON form. The fields are optional and in upstream's order."""

    pod_port: int = 0
    node_ip: str = msgspec.field(name="nodeIP", default="")
    node_port: int = 0
    protocol: str = ""
    ip_family: str = "IPv4"  # before v2.6 there was no other


_decode = msgspec.json.Decoder(list[_Written]).decode


def read(text: str) -> tuple[Entry, ...]:
    """Parse the annotation into sorted entries; return none if it is invalid."""
    try:
        found = _decode(text)
    except msgspec.DecodeError:
        return ()
    return tuple(sorted(Entry(e.node_port, e.ip_family, e.pod_port, e.node_ip, e.protocol) for e in found))


def write(entries: Iterable[Entry]) -> str:
    written = [_Written(e.pod_port, e.node_ip, e.node_port, e.protocol, e.ip_family) for e in entries]
    return msgspec.json.encode(written).decode()
