"""Values of a record and their bytes.

Names and addresses repeat from record to record. Each is converted once, and records share the result.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import TypeVar

Key = TypeVar("Key")
Value = TypeVar("Value")


class MalformedError(ValueError):
    """Bytes that are no flow records."""


class Memo(dict[Key, Value]):
    """``memo[key]`` is ``convert(key)``. It starts over when its keys weigh about ``budget`` bytes."""

    def __init__(self, convert: Callable[[Key], Value], budget: int = 8 << 20) -> None:
        self._convert = convert
        self._left = self._budget = budget

    def __missing__(self, key: Key) -> Value:
        value = self._convert(key)
        self._left -= 100 + len(key if isinstance(key, str | bytes) else repr(key))
        if self._left < 0:
            self.clear()
            self._left = self._budget
        self[key] = value
        return value


def address_text(packed: bytes) -> str:
    """Empty for none, and for the zeros that stand for none. Raises ValueError."""
    if not any(packed):
        return ""
    if len(packed) == 4:
        return socket.inet_ntoa(packed)
    text = socket.inet_ntop(socket.AF_INET6, packed)
    return text.removeprefix("::ffff:") if "." in text else text


def address_bytes(text: str) -> bytes:
    """Empty for what is no address."""
    try:
        return socket.inet_pton(socket.AF_INET6 if ":" in text else socket.AF_INET, text)
    except (OSError, ValueError):
        return b""


def observation_domain(name: bytes) -> int:
    """The domain of a node's name, or of the 16 bytes of a cluster's UUID: FNV-1 with 32 bits."""
    value = 0x811C9DC5
    for byte in name:
        value = (value * 0x01000193 & 0xFFFFFFFF) ^ byte
    return value


ADDRESSES = Memo(address_text)
