"""Convert the values in flow records to and from bytes.

Names and addresses repeat from record to record. Each is converted once, and records share the result.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import TypeVar

Key = TypeVar("Key")
Value = TypeVar("Value")


class MalformedError(ValueError):
    """The data is not a valid flow record."""


class Memo(dict[Key, Value]):
    """A dictionary that caches ``convert(key)``. It is cleared when its keys exceed about
    ``budget`` bytes.
    """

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
    """Format a packed IP address. Return "" for an empty or all-zero one. Raises ValueError."""
    if not any(packed):
        return ""
    if len(packed) == 4:
        return socket.inet_ntoa(packed)
    text = socket.inet_ntop(socket.AF_INET6, packed)
    return text.removeprefix("::ffff:") if "." in text else text


def address_bytes(text: str) -> bytes:
    """Pack an IP address. Return no bytes if the text is not one."""
    try:
        return socket.inet_pton(socket.AF_INET6 if ":" in text else socket.AF_INET, text)
    except (OSError, ValueError):
        return b""


def observation_domain(name: bytes) -> int:
    """Return the observation domain ID for a node name or a cluster's binary UUID: its 32-bit FNV-1 hash."""
    value = 0x811C9DC5
    for byte in name:
        value = (value * 0x01000193 & 0xFFFFFFFF) ^ byte
    return value


ADDRESSES = Memo(address_text)
