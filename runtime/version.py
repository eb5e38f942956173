"""Version information."""

from __future__ import annotations

import platform
import re
import sys

# X.Y.Z, or X.Y.Z.devN before that release. After a change, run `make generate` for the charts and the manual.
VERSION = "0.3.0"
UPSTREAM = (2, 7)  # the Antrea release that this one is compatible with

FULL = f"v{UPSTREAM[0]}.{UPSTREAM[1]}.0+antrea-py.{VERSION}"
"""The full semantic version. Upstream's clients compare only the part before the plus sign."""


def is_older(version: str, other: str) -> bool:
    """Compare the numbers in two versions of another program. Return False if either has none."""
    first, second = ([int(number) for number in re.findall(r"\d{1,9}", each)] for each in (version, other))
    return bool(first) and first < second


def document() -> dict[str, str]:
    """The body of ``/version``: Kubernetes' version.Info, as Antrea's servers fill it."""
    major, minor = UPSTREAM
    return {
        "major": str(major),
        "minor": str(minor),
        "emulationMajor": str(major),
        "emulationMinor": str(minor),
        "minCompatibilityMajor": str(major),
        "minCompatibilityMinor": str(minor - 1),
        "gitVersion": FULL,
        "gitCommit": "",
        "gitTreeState": "",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": f"python{platform.python_version()}",
        "compiler": sys.implementation.name,
        "platform": f"{sys.platform}/{platform.machine()}",
    }
