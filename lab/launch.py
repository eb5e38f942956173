"""How the lab's own processes begin: most of a lab's start is their imports."""

from __future__ import annotations

import gc
import importlib
import sys

from client import aiohttp_light


def launch(module: str) -> None:
    """Runs the module's ``main``, and ends with what it returns."""
    gc.disable()  # imports leave next to no garbage
    aiohttp_light.load()
    main = importlib.import_module(module).main
    gc.freeze()
    gc.enable()
    sys.exit(main())


def command() -> None:
    """antrea-lab"""
    launch("lab.cli")
