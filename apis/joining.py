"""Join long byte strings in steps, because allocating alone takes a millisecond for each megabyte."""

from __future__ import annotations

import io
from collections.abc import Generator, Iterable

_AT_ONCE = 1 << 20


def join_in_steps(parts: Iterable[bytes | memoryview]) -> Generator[None, None, bytes]:
    text = io.BytesIO()
    for part in parts:
        for start in range(0, len(part), _AT_ONCE):
            text.write(memoryview(part)[start : start + _AT_ONCE])
            yield
    return text.getvalue()  # no copy
