from __future__ import annotations

from pathlib import Path

import pytest

from apiserver.issuing import self_signed


@pytest.fixture
def token_file(tmp_path: Path) -> Path:
    """The loopback token's path. A certificate is stored next to it, which saves the server a subprocess."""
    pair = self_signed("localhost", ("localhost", "127.0.0.1", "::1"))
    (tmp_path / "self-signed.pem").write_bytes(pair.certificate + pair.key)
    return tmp_path / "loopback-client-token"
