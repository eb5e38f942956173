"""The local API's self-signed certificate for localhost.

A subprocess generates it, which saves the agent 5 MB of libraries. It is stored next to the loopback token
and reused across restarts for a week.
"""

from __future__ import annotations

import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from apiserver.certificates import KeyPair, ServingTLS, write_private
from runtime import interpreter
from runtime.tls import KeyType

KEPT_SECONDS = 7 * 86400
MAKING_SECONDS = 60.0
_KEY = b"-----BEGIN PRIVATE KEY-----"


def load_or_generate(file: Path, key_type: KeyType | None = None) -> KeyPair:
    """Load the stored key pair or generate one. Blocking. Tolerates a damaged or unwritable file."""
    with suppress(OSError):  # includes SSLError
        if 0 <= time.time() - file.stat().st_mtime < KEPT_SECONDS:
            return ServingTLS(_pair(file.read_bytes())).pair
    made = _generate_in_subprocess(key_type)
    with suppress(OSError):
        write_private(file, made)
    return _pair(made)


def _pair(pem: bytes) -> KeyPair:
    certificate, begin, key = pem.partition(_KEY)
    return KeyPair(certificate, begin + key)


def _generate_in_subprocess(key_type: KeyType | None = None) -> bytes:
    """Generate the key pair in a subprocess, or in this process if that fails."""
    environment = interpreter.environment()
    try:
        return subprocess.check_output(
            [sys.executable, "-P", "-m", __name__, key_type or "ECDSA"],
            stdin=subprocess.DEVNULL, env=environment, timeout=MAKING_SECONDS,
        )  # fmt: skip
    except (OSError, subprocess.SubprocessError):
        return _make(key_type)


def _make(key_type: KeyType | None = None) -> bytes:
    from apiserver.issuing import self_signed

    pair = self_signed("localhost", ("localhost", "127.0.0.1", "::1"), key_type)
    return pair.certificate + pair.key


if __name__ == "__main__":
    sys.stdout.buffer.write(_make("RSA" if sys.argv[1:] == ["RSA"] else "ECDSA"))
