"""The commands of docs/tasks/what-if.md, which need no cluster."""

from pathlib import Path

from tests.docs.reader import Reader


def test_what_if(tmp_path: Path) -> None:
    assert "K8sNetworkPolicy:shop/no-egress" in Reader(tmp_path, tmp_path / "none").follow("tasks/what-if.md")
