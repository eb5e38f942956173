"""Tell users how to install an extra, which is a group of optional libraries."""

from __future__ import annotations

import shlex
import sys


def remedy(extra: str) -> str:
    """Return advice that adds an extra to the running installation, from a checkout, a wheel or a URL."""
    from importlib import metadata  # slow to import

    try:
        metadata.distribution("pip")
        metadata.distribution("antrea-py")  # otherwise pip would download a package of this name
    except metadata.PackageNotFoundError:
        return f"install antrea-py again with that extra, as in `pip install '.[{extra}]'` in a checkout"
    return f"run `{shlex.quote(sys.executable)} -m pip install 'antrea-py[{extra}]'`"
