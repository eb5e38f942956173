"""The command flow-aggregator. It heeds SIGTERM before it imports what it runs, see runtime.sigterm."""

from __future__ import annotations

import gc

from client import aiohttp_light
from runtime import garbage, sigterm


def aggregator() -> None:
    sigterm.heed()
    gc.disable()  # imports leave next to no garbage
    aiohttp_light.load()
    from aggregator.main import main

    garbage.keep_collections_short()
    main()
