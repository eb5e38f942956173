"""Two libraries do more when they are imported than an agent has use for: together a sixth of its start, and
7 MB. ``load`` imports them without that, before anybody else does. Only the command calls it: whoever imports
parts of the agent gets the libraries as they are.
"""

from __future__ import annotations

import importlib
from typing import Any

from client import aiohttp_light
from runtime import imports


def load() -> None:
    aiohttp_light.load()
    # Its ``__init__`` imports every protocol that it speaks, from Wi-Fi to Plan 9, and SQLite.
    imports.postpone("pyroute2")
    package: Any = importlib.import_module("pyroute2")
    package.IPRoute = importlib.import_module("pyroute2.iproute").IPRoute
