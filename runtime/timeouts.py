"""Waiting with a limit."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


async def wait_for(awaitable: Awaitable[T], seconds: float | None) -> T:
    """Raises TimeoutError. That of Python 3.11's asyncio swallows a cancellation that comes together with the
    result, and the task that was to end goes on for ever."""
    async with asyncio.timeout(seconds):
        return await awaitable
