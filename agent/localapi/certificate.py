"""The local API's certificate, made by a process of its own while the agent starts.

What makes certificates takes 5 MB, which would stay with the agent for as long as it runs.
"""

from __future__ import annotations

import os
import subprocess
import sys

from apiserver.certificates import KeyPair

SECONDS = 60.0
_BETWEEN = b"\0"


def make() -> KeyPair:
    """Self-signed, for localhost. Blocks. Where no process can be started, it is made in this one."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    try:
        made = subprocess.run(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.DEVNULL, capture_output=True, env=environment, timeout=SECONDS, check=True,
        )  # fmt: skip
    except (OSError, subprocess.SubprocessError):
        return _make()
    return KeyPair(*made.stdout.split(_BETWEEN))


def _make() -> KeyPair:
    from apiserver.issuing import self_signed

    return self_signed("localhost", ("localhost", "127.0.0.1", "::1"))


if __name__ == "__main__":
    pair = _make()
    sys.stdout.buffer.write(pair.certificate + _BETWEEN + pair.key)
