"""python -m lab.api --state-dir DIR …: the Kubernetes API of a lab as a process."""

from __future__ import annotations

import sys

from client import aiohttp_light

if __name__ == "__main__":
    aiohttp_light.load()
    from lab.api.process import main

    sys.exit(main())
