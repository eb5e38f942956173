"""The local API's certificate: self-signed, for localhost.

A process of its own makes it: what that takes would stay with the agent as 5 MB. It is kept beside the
loopback token, for the restarts of the next days.
"""

from __future__ import annotations

import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from apiserver.certificates import KeyPair, ServingTLS, write_private
from runtime import interpreter

KEPT_SECONDS = 7 * 86400
MAKING_SECONDS = 60.0
_KEY = b"-----BEGIN PRIVATE KEY-----"


def kept_or_new(file: Path) -> KeyPair:
    """Blocks. Neither a file that is damaged nor one that cannot be written is an error."""
    with suppress(OSError):  # SSLError is one
        if 0 <= time.time() - file.stat().st_mtime < KEPT_SECONDS:
            return ServingTLS(_pair(file.read_bytes())).pair
    made = _make_elsewhere()
    with suppress(OSError):
        write_private(file, made)
    return _pair(made)


def _pair(pem: bytes) -> KeyPair:
    certificate, begin, key = pem.partition(_KEY)
    return KeyPair(certificate, begin + key)


def _make_elsewhere() -> bytes:
    """Or here, where no process can be started."""
    environment = interpreter.environment()
    try:
        return subprocess.check_output(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.DEVNULL, env=environment, timeout=MAKING_SECONDS,
        )  # fmt: skip
    except (OSError, subprocess.SubprocessError):
        return _make()


def _make() -> bytes:
    from apiserver.issuing import self_signed

    pair = self_signed("localhost", ("localhost", "127.0.0.1", "::1"))
    return pair.certificate + pair.key


if __name__ == "__main__":
    sys.stdout.buffer.write(_make())
