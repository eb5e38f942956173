"""Deprecated. Import aiohttp directly."""

import importlib
import warnings

warnings.warn("client.aiohttp_light is deprecated: import aiohttp directly", DeprecationWarning, stacklevel=2)


def load() -> None:
    """Import aiohttp."""
    importlib.import_module("aiohttp")
