"""The trials find the types of links that the guest's kernel has, and create none."""

import socket

import pytest

from agent.config import load
from agent.core.nodes.requirements import missing

pytestmark = pytest.mark.kernel


@pytest.mark.parametrize("encryption", ["wireGuard", "ipsec"])
async def test_nothing_is_missing_for_encrypted_geneve_tunnels(tmp_path, encryption):
    (path := tmp_path / "agent.conf").write_text(f"trafficEncryptionMode: {encryption}")
    before = socket.if_nameindex()
    assert await missing(load(str(path))) == []
    assert socket.if_nameindex() == before
