"""Two libraries do more when they are imported than an agent has use for: together a sixth of its start, and
7 MB. ``load`` imports them without that, before anybody else does. Only the command calls it: whoever imports
parts of the agent gets the libraries as they are.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
from typing import Any

from client import aiohttp_light


def load() -> None:
    aiohttp_light.load()
    _pyroute2()


def _pyroute2() -> None:
    """Its ``__init__`` imports every protocol that it speaks, from Wi-Fi to Plan 9, and SQLite. Here that
    runs when somebody asks the package for anything but ``IPRoute`` or one of its modules."""
    spec = importlib.util.find_spec("pyroute2")
    if "pyroute2" in sys.modules or spec is None or spec.loader is None:
        return
    package, loader = importlib.util.module_from_spec(spec), spec.loader
    names = vars(package)

    def missing(name: str) -> Any:
        if importlib.util.find_spec(f"pyroute2.{name}") is not None:
            return importlib.import_module(f"pyroute2.{name}")
        del names["__getattr__"]
        loader.exec_module(package)
        return getattr(package, name)

    names["__getattr__"] = missing
    sys.modules["pyroute2"] = package
    names["IPRoute"] = package.iproute.IPRoute
