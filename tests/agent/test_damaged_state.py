"""A damaged state file counts as missing, so the agent still starts."""

import pytest

from agent.core.knowncontroller import KnownController
from agent.core.nodes import knownnode
from agent.core.policies.namefile import NameFile
from agent.datapath.pipeline.cookies import invalidate_round, load_round
from agent.features.encryption.guard import NodeAddresses, PodCIDRs
from agent.features.statistics.totals import FILE, Totals

DAMAGED = {
    "empty": b"",
    "truncated": b'{"name": "a',
    "null": b"null",
    "deeply nested": b'{"unknown":' + b"[" * 30_000,
    "invalid UTF-8": b'{"name": "\xff"}',
    "infinite number": b'{"round": 1e999}',
    "huge number": b'{"10.0.0.0/24": ' + b"9" * 400 + b"}",
}


@pytest.mark.parametrize("damage", DAMAGED)
def test_a_damaged_file_is_ignored(tmp_path, damage):
    path = tmp_path / FILE
    path.write_bytes(DAMAGED[damage])
    assert not Totals(tmp_path).continued
    assert KnownController(path, "kube-system").load() is None
    assert knownnode._read(path, "node", False) is None
    assert NameFile(path).load_scoped() == []
    assert PodCIDRs(path).left == {}
    assert NodeAddresses(path).spared == set()
    assert load_round(path, "layout", 7) == 8

    path.write_bytes(DAMAGED[damage])
    invalidate_round(path)
    assert load_round(path, "layout", 8) == 9
