"""The CNI configuration with which a Node refuses new Pods during a migration."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from agent.container.migration import cniconfig
from agent.core.cni.runtimecheck import configurations
from tests.support.release import CHECKOUT

BRIDGE = {"cniVersion": "0.3.1", "name": "old", "type": "bridge"}


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    for path in ("etc/cni/net.d", "opt/cni/bin", "image"):
        (tmp_path / path).mkdir(parents=True)
    (tmp_path / "image/portmap").write_text("program")
    return tmp_path / "etc/cni/net.d"


def refuse(directory: Path) -> dict:
    host = directory.parents[2]
    cniconfig.refuse_new_pods(host, host / "image")
    return json.loads(min(directory.glob("*.conflist")).read_text())


@pytest.mark.parametrize("document", [BRIDGE, {"cniVersion": "0.3.1", "name": "old", "plugins": [BRIDGE]}])
def test_first_configuration_keeps_its_name_and_plugins_behind_portmap(
    directory: Path, document: dict
) -> None:
    (directory / "05-old.conf").write_text(json.dumps(document))
    (directory / "99-other.conflist").write_text("{}")
    for _ in range(2):
        found = refuse(directory)
        assert (found["name"], found["plugins"]) == ("old", [{"type": "portmap"}, BRIDGE])
    assert (directory.parents[2] / "opt/cni/bin/portmap").exists()


def test_way_back_starts_from_antreas_configuration(directory: Path) -> None:
    (directory / "05-old.conf").write_text(json.dumps(BRIDGE))
    (directory / "10-antrea.conflist").write_text('{"name": "antrea", "plugins": [{"type": "antrea"}]}')
    refuse(directory)
    cniconfig.use_antrea(directory.parents[2])
    assert next(configurations(Path("/"), str(directory)))[1] == ["antrea"]
    assert refuse(directory)["plugins"] == [{"type": "portmap"}, {"type": "antrea"}]
    assert "portmap" not in (directory / "10-antrea.conflist").read_text()


@pytest.mark.parametrize("text", ["", "{", "[]", "3", '{"plugins": 3}'])
def test_invalid_configuration_is_named(directory: Path, text: str) -> None:
    (directory / "05-old.conf").write_text(text)
    with pytest.raises(ValueError, match=r"05-old\.conf is not a valid CNI configuration"):
        refuse(directory)


def test_other_configurations_come_back_unless_their_plugin_has_rewritten_them(directory: Path) -> None:
    for name in ("05-a.conflist", "10-antrea.conflist", "20-b.conf", "kubeconfig"):
        (directory / name).write_text("before")
    cniconfig.disable_others(directory.parents[2])
    assert [name for name, _ in configurations(Path("/"), str(directory))] == ["10-antrea.conflist"]
    (directory / "20-b.conf").write_text("after")
    cniconfig.restore_others(directory.parents[2])
    assert [path.read_text() for path in sorted(directory.iterdir())] == [
        "before",
        "before",
        "after",
        "before",
    ]


def test_installers_copy_of_the_override_is_removed_with_it(directory: Path) -> None:
    (directory / "10-old.conf").write_text(json.dumps(BRIDGE))
    (directory / "99-unused.conf").write_text('{"type": "portmap"}')
    (directory.parents[2] / "opt/cni/bin/istio-cni").touch()
    copy = refuse(directory)
    copy["plugins"].append({"type": "istio-cni"})
    (directory / "02-istio-cni.conflist").write_text(json.dumps(copy))
    cniconfig.remove_override(directory.parents[2])
    assert list(configurations(Path("/"), str(directory))) == [
        ("10-old.conflist", ["bridge", "istio-cni"]),
        ("99-unused.conf", ["portmap"]),
    ]


def test_configurations_that_the_last_release_changed_are_restored(directory: Path) -> None:
    shutil.copytree(CHECKOUT / "tests/data/state-after-0.2.0/net.d", directory, dirs_exist_ok=True)
    assert refuse(directory)["plugins"] == [{"type": "portmap"}, {"type": "flannel"}]
    cniconfig.restore_others(directory.parents[2])
    cniconfig.remove_override(directory.parents[2])
    assert [path.name for path in directory.iterdir()] == ["10-flannel.conflist"]
