"""When a restart finds its certificate again."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from agent.core.api.certificate import load_or_generate
from apiserver.certificates import ServingTLS

DAY = 86400


@pytest.mark.parametrize(
    ("age", "length", "same"),
    [(DAY, None, True), (8 * DAY, None, False), (-DAY, None, False), (DAY, -40, False), (DAY, 0, False)],
    ids=["yesterday's", "old", "of the future", "cut off", "empty"],
)
def test_it_is_kept_for_a_week(tmp_path: Path, age: int, length: int | None, same: bool) -> None:
    file = tmp_path / "apiserver" / "self-signed.pem"
    first = load_or_generate(file)
    assert file.stat().st_mode & 0o777 == 0o600
    assert b"PRIVATE" not in first.certificate, "that part is published"
    file.write_bytes(file.read_bytes()[:length])
    os.utime(file, (time.time() - age,) * 2)
    second = ServingTLS(load_or_generate(file)).pair
    assert (second == first) is same
    assert load_or_generate(file) == second
