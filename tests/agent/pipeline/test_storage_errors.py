"""The pipeline keeps working when it cannot store its state, and a restart never trusts outdated IDs."""

from __future__ import annotations

import errno
from pathlib import Path

import pytest

from agent.datapath.pipeline.cookies import load_round
from agent.datapath.pipeline.ids import ConjunctionIds
from tests.support.virtualtime import sleep_until


def test_a_journal_that_misses_a_change_is_removed_and_later_rewritten(tmp_path: Path) -> None:
    def disk_full(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    ids = ConjunctionIds(path := tmp_path / "ids")
    assert path.exists()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "open", disk_full)
        number = ids.get("rule")
        ids.save()
    assert not path.exists()
    ids.close()
    restarted = ConjunctionIds(path)
    assert restarted.trusted
    assert dict(restarted.items()) == {"rule": number}


@pytest.mark.usefixtures("virtual_time")
async def test_unusable_journal_is_retried_after_5_seconds(tmp_path: Path) -> None:
    (path := tmp_path / "ids").mkdir()
    ids = ConjunctionIds(path)
    assert not ids.trusted
    allocated = {name: ids.get(name) for name in "ab"}
    await sleep_until(5)
    ids.save()
    path.rmdir()
    await sleep_until(9.9)
    ids.save()
    assert not path.exists()
    await sleep_until(10)
    ids.save()
    assert dict(ConjunctionIds(path).items()) == allocated


def test_an_unwritable_round_file_leaves_no_temporary_file(tmp_path: Path) -> None:
    (path := tmp_path / "round").mkdir()
    assert load_round(path, "layout", last=7) == 8
    assert list(tmp_path.iterdir()) == [path]


def test_exhausted_ids_are_an_error_until_one_is_released(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ConjunctionIds, "numbers", range(1, 3))
    ids = ConjunctionIds(None)
    assert [ids.get("a"), ids.get("b")] == [1, 2]
    with pytest.raises(OverflowError):
        ids.get("c")
    ids.release("a")
    assert [ids.get("b"), ids.get("c")] == [2, 1]
