"""Deprecated. Import aiohttp and pyroute2 directly."""

import importlib
import warnings

warnings.warn(
    "agent.libraries is deprecated: import aiohttp and pyroute2 directly", DeprecationWarning, stacklevel=2
)


def load() -> None:
    """Import aiohttp and pyroute2."""
    importlib.import_module("aiohttp")
    importlib.import_module("pyroute2")
