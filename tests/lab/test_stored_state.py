"""Today's commands open the directory of a lab that the released version made, and that of a newer one."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from lab.clusterset import ClusterSet
from lab.directory import LabDirectory, labs
from lab.journal import Journal
from lab.nodes.kubelet.config import KubeletConfig
from lab.nodes.kubelet.sandbox import Sandboxes

RECORDED = Path(__file__).parents[1] / "data" / "state-v1" / "lab"


@pytest.fixture
def directory(tmp_path: Path) -> LabDirectory:
    shutil.copytree(RECORDED, tmp_path / "upgrade-32ac")
    (found,) = labs(tmp_path)
    return found


def test_the_lab_is_known(directory: LabDirectory) -> None:
    facts = directory.facts()
    assert (facts.name, facts.datapath, facts.with_nodes) == ("upgrade-32ac", "userspace", True)
    assert directory.nodes() == ["node-2"]


def test_clusterset_created_by_0_2_0_lists_its_clusters() -> None:
    clusters = ClusterSet("state", RECORDED.parents[1] / "state-0.2.0" / "labs").clusters
    assert [lab.directory.facts().cluster_id for lab in clusters] == ["cluster-1", "cluster-2"]


def test_what_a_newer_version_has_added_is_passed_over(directory: LabDirectory) -> None:
    facts = directory.facts()
    directory.facts_file.write_text(json.dumps({**json.loads(directory.facts_file.read_text()), "more": 1}))
    assert directory.facts() == facts


def test_what_it_made_is_known_and_can_be_removed(directory: LabDirectory) -> None:
    made = Journal(directory.journal).remaining()
    assert [name for _, name in made] == [f"upgrade-32ac-{each}" for each in ("ctl", "node-1", "node-2")]
    assert all(entry.inode for entry in made.values())


def test_a_kubelet_finds_its_pods(directory: LabDirectory) -> None:
    node = directory.node("node-2")
    written = json.loads((node.kubelet / "config.json").read_text())
    here = {"state": str(node.kubelet), "journal": str(node.journal)}
    found = Sandboxes(KubeletConfig(**{**written, **here})).load()
    assert sorted(f"{each.namespace}/{each.name}" for each in found.values()) == [
        "default/late-1-node-2", "x/b", "y/a", "y/c", "z/b",
    ]  # fmt: skip
    assert all(each.ips and each.result for each in found.values())
