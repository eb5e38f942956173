"""Times as the API writes them: seconds for metadata, microseconds for leases and events."""

from __future__ import annotations

import datetime
import functools
import time


def now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


def stamp(moment: datetime.datetime | None = None) -> str:
    """Format a time as RFC 3339 in whole seconds: 2026-01-31T12:00:00Z."""
    return (moment or now()).strftime("%Y-%m-%dT%H:%M:%SZ")


def stamp_micro(moment: datetime.datetime | None = None) -> str:
    """Format a time as RFC 3339 with microseconds, for MicroTime fields."""
    return (moment or now()).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def now_text() -> str:
    """Return ``stamp()`` from a cache: 75,000 policies may need it within seconds at startup."""
    return _stamp_of_second(int(time.time()))


@functools.lru_cache(maxsize=1)
def _stamp_of_second(second: int) -> str:
    return stamp(datetime.datetime.fromtimestamp(second, datetime.UTC))
