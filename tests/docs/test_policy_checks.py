"""The commands of docs/tasks/policy-checks.md, which need no cluster."""

from pathlib import Path

from tests.docs.reader import Reader


def test_policy_checks(tmp_path: Path) -> None:
    assert "3 passed" in Reader(tmp_path, tmp_path / "none").follow("tasks/policy-checks.md")
