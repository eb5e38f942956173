"""Run short-lived commands asynchronously, with a timeout and their output in error messages."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from lab.errors import LabError
from runtime import subprocesses

DEFAULT_TIMEOUT = 20.0


async def run(
    argv: Sequence[str],
    *,
    stdin: bytes | None = None,
    env: Mapping[str, str] | None = None,
    timeout: float = DEFAULT_TIMEOUT,
    check: bool = True,
) -> tuple[int, bytes, bytes]:
    """Run a command to its end; ``env`` is added to this process's. Raises LabError if it fails or hangs."""
    try:
        done = await subprocesses.run(argv, stdin=stdin, env={**os.environ, **(env or {})}, timeout=timeout)
    except FileNotFoundError:
        raise LabError(f"{argv[0]} is not installed; `tools/setup` installs what the lab needs") from None
    except TimeoutError:
        raise LabError(f"`{' '.join(argv)}` did not end within {timeout:g} s") from None
    code, out, err = done.returncode, done.stdout, done.stderr
    if check and code:
        complaint = err.decode(errors="replace").strip() or out.decode(errors="replace").strip()
        raise LabError(f"`{' '.join(argv)}` failed with exit status {code}: {complaint}")
    return code, out, err
