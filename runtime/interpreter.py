"""Support for starting child Python interpreters."""

from __future__ import annotations

import os
import sys


def environment() -> dict[str, str]:
    """Return an environment that gives a child interpreter the same module search path."""
    return {**os.environ, "PYTHONPATH": os.pathsep.join(path or os.curdir for path in sys.path)}
