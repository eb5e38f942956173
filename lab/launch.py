"""The entry point of lab processes. It speeds up imports, which dominate a lab's startup time."""

from __future__ import annotations

import importlib
import sys

from runtime import garbage


def launch(module: str) -> None:
    """Run the module's ``main`` and exit with its return value."""
    with garbage.loading():
        main = importlib.import_module(module).main
    sys.exit(main())


def command() -> None:
    """Run the antrea-lab command."""
    if sys.platform != "linux":
        sys.exit("antrea-lab runs only on Linux. Use a Linux virtual machine, or use antctl with a cluster.")
    try:
        launch("lab.cli")
    except KeyboardInterrupt:  # during the imports; click handles a later one
        sys.exit(130)
