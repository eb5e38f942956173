"""Libraries whose import does far more than a daemon has use for."""

from __future__ import annotations

import importlib
import importlib.util
import sys
from typing import Any


def postpone(name: str) -> None:
    """``import name`` runs nothing from now on, and nor does the import of one of its modules. Its own code
    runs when somebody asks it for anything else.

    ``importlib.util.LazyLoader`` does not serve: the import statement itself sets it off."""
    spec = None if name in sys.modules else importlib.util.find_spec(name)
    if spec is None or spec.loader is None:
        return
    package, loader = importlib.util.module_from_spec(spec), spec.loader
    names = vars(package)

    def missing(attribute: str) -> Any:
        if importlib.util.find_spec(f"{name}.{attribute}") is not None:
            return importlib.import_module(f"{name}.{attribute}")
        del names["__getattr__"]
        loader.exec_module(package)
        return getattr(package, attribute)

    names["__getattr__"] = missing
    sys.modules[name] = package
