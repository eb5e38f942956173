"""Await with a timeout."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


async def wait_for(awaitable: Awaitable[T], seconds: float | None) -> T:
    """Await the result, or raise TimeoutError after ``seconds``.

    Python 3.11's asyncio.wait_for loses a cancellation that coincides with the result; this does not.
    """
    async with asyncio.timeout(seconds):
        return await awaitable
