"""Compile each IPFIX template into a function that writes or reads its records.

Looping over 40 to 80 elements for each record would be most of an aggregator's work, so the functions are
generated as source, as ``dataclasses`` does. Only numbers from a received template enter that source; all
names come from ``elements``.
"""

from __future__ import annotations

import functools
import itertools
import struct
import uuid
from collections.abc import Callable
from typing import Any, cast

import msgspec

from apis.flow.ipfix.elements import VARIABLE, Element
from apis.flow.record import Flow
from apis.flow.values import ADDRESSES, Memo, address_bytes

Writer = Callable[[Flow], bytes]
Reader = Callable[[bytes, int, str, list[Flow]], None]
Field = tuple[Element | None, int]  # None: an element that is not known. And its length on the wire.

_INTEGERS = {1: "B", 2: "H", 4: "I", 8: "Q"}


def _string_bytes(text: str) -> bytes:
    data = text.encode(errors="replace")
    return (bytes([len(data)]) if len(data) < 255 else struct.pack("!BH", 255, len(data))) + data


def _uuid_bytes(text: str) -> bytes:
    try:
        return uuid.UUID(text).bytes
    except ValueError:
        return b""


# By type of element. ``struct`` fills what is empty with zeros.
_WRITE: dict[str, Memo[str, bytes]] = {
    "string": Memo(_string_bytes),
    "ipv4": Memo(lambda text: b"" if ":" in text else address_bytes(text)),
    "ipv6": Memo(lambda text: address_bytes(text) if ":" in text else b""),
    "uuid": Memo(_uuid_bytes),
}
_READ: dict[str, Memo[bytes, str]] = {
    "string": Memo(lambda data: data.rstrip(b"\0").decode(errors="replace")),
    "ipv4": ADDRESSES,
    "ipv6": ADDRESSES,
    "uuid": Memo(lambda data: str(uuid.UUID(bytes=data)) if any(data) else ""),
}

_READER = """
def function(data, domain, exporter, flows):
    at, last = 0, len(data) - {shortest}
    while at <= last:
        {steps}
        flows.append(Flow({arguments}))
    if at > len(data):
        raise IndexError
"""
_VARIABLE_STEP = """
        size = data[at]
        at += 1
        if size:
            if size == 255:
                size = data[at] << 8 | data[at + 1]
                at += 2
            {name} = string[data[at : (at := at + size)]]
        else:
            {name} = ""
"""


@functools.cache
def writer(elements: tuple[Element, ...]) -> Writer:
    """Compile a record writer. It raises struct.error for a value that its element cannot hold."""
    scope: dict[str, Any] = dict(_WRITE)
    parts: list[str] = []
    for variable, group in itertools.groupby(elements, lambda element: element.length == VARIABLE):
        run = list(group)
        values = [f"{e.type}[flow.{e.field}]" if e.type in _WRITE else f"flow.{e.field}" for e in run]
        if variable:
            parts += values
        else:
            codes = "".join(f"{e.length}s" if e.type in _WRITE else _INTEGERS[e.length] for e in run)
            scope[f"pack{len(parts)}"] = struct.Struct("!" + codes).pack
            parts.append(f"pack{len(parts)}({', '.join(values)})")
    return cast(Writer, _define(f"def function(flow): return b''.join(({', '.join(parts)},))", scope))


@functools.lru_cache(maxsize=64)
def reader(fields: tuple[Field, ...]) -> Reader:
    """Compile a reader that appends a set's records. It raises IndexError or struct.error on truncation."""
    scope: dict[str, Any] = {**_READ, "Flow": Flow}
    steps: list[str] = []
    values: dict[str, list[str]] = {}
    for variable, run in itertools.groupby(enumerate(fields), lambda item: item[1][1] == VARIABLE):
        codes, names = "!", ""
        for index, (element, length) in run:
            name = value = f"v{index}"
            if variable:
                steps.append(_VARIABLE_STEP.format(name=name))
            else:
                code, value = _fixed(element, length, name)
                codes += code
                names += f"{name},"
            if element:
                values.setdefault(element.field, []).append(value)
        if codes == "!B":
            steps.append(f"{name} = data[at]; at += 1")
        elif not variable:
            scope[f"unpack{index}"] = struct.Struct(codes).unpack_from
            steps.append(f"{names} = unpack{index}(data, at); at += {struct.calcsize(codes)}")
    values.setdefault("original_observation_domain_id", ["domain"])
    values.setdefault("original_exporter_ip", ["exporter"])
    source = _READER.format(
        shortest=sum(1 if length == VARIABLE else length for _, length in fields),
        steps="\n        ".join(steps),
        arguments=", ".join(" or ".join(values.get(name, [default])) for name, default in _defaults()),
    )
    return cast(Reader, _define(source, scope))


def _fixed(element: Element | None, length: int, name: str) -> tuple[str, str]:
    """Return a fixed-length element's ``struct`` format, and the expression that converts its value."""
    if element and element.type in _READ:
        return f"{length}s", f"{element.type}[{name}]"
    if length in _INTEGERS:
        return _INTEGERS[length], name
    return f"{length}s", f"int.from_bytes({name})"


@functools.cache
def _defaults() -> list[tuple[str, str]]:
    positional = msgspec.structs.fields(Flow)[: len(Flow.__match_args__)]
    return [(field.name, repr(field.default)) for field in positional]


def _define(source: str, scope: dict[str, Any]) -> object:
    exec(compile(source, "<IPFIX template>", "exec"), scope)  # noqa: S102
    return scope["function"]
