"""Run kustomize and Helm without the user's cluster, plugins or git remotes."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, TypeVar

SECONDS: Final = 120
_MAX_THREADS: Final = 8
_HOMES: Final = ("HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "HELM_PLUGINS")

Item = TypeVar("Item")
Result = TypeVar("Result")


class ToolError(Exception):
    """A build failed. It is ``invalid`` if it would fail for the deployer too."""

    def __init__(self, message: str, invalid: bool = False) -> None:
        super().__init__(message)
        self.invalid = invalid


def run(command: Sequence[str | Path], scratch: Path) -> str:
    """Return a program's output. ``scratch`` is a temporary folder. Raises ToolError."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HELM_")}
    environment |= dict.fromkeys(_HOMES, str(scratch / ".home"))
    environment |= {"KUBECONFIG": os.devnull, "GIT_ALLOW_PROTOCOL": "none"}
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=SECONDS, env=environment
        )
    except subprocess.TimeoutExpired:
        raise ToolError(f"it did not finish in {SECONDS} s") from None
    except (OSError, ValueError) as error:
        raise ToolError(str(error)) from None
    if done.returncode:
        lines = done.stderr.decode(errors="replace").splitlines()
        message = " ".join(
            line.strip() for line in lines if not line.startswith(("# Warning", "Use --debug"))
        )
        raise ToolError(message.partition(" goroutine ")[0].strip(), invalid=done.returncode == 1)
    return done.stdout.decode(errors="replace")


def in_parallel(function: Callable[[Item], Result], values: Sequence[Item]) -> list[Result]:
    """Call a function that waits for programs with each value, and return the results in order."""
    if len(values) < 2:
        return list(map(function, values))
    with ThreadPoolExecutor(min(_MAX_THREADS, (os.cpu_count() or 1) + 1)) as pool:
        return list(pool.map(function, values))
