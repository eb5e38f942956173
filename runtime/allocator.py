"""Tune the C library's memory allocator."""

from __future__ import annotations

import ctypes

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # see mallopt(3)
_TLS_BUFFER = 256 << 10  # bytes that uvloop allocates for each TLS connection, and mostly never touches
_SPARE_HEAP = 1 << 20


def map_large_buffers() -> None:
    """Give large buffers their own pages. Does nothing without glibc.

    By default glibc moves them to the heap once one has been freed. Each reconnection then touches other
    pages of the heap, so resident memory grows.
    """
    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(_M_MMAP_THRESHOLD, _TLS_BUFFER)
        mallopt(_M_TRIM_THRESHOLD, _SPARE_HEAP)  # the first call also ends the tuning of this value
