"""For another interpreter that this one starts."""

from __future__ import annotations

import os
import sys


def environment() -> dict[str, str]:
    """With which it finds the same modules."""
    return {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
