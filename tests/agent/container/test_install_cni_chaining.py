"""Antrea's plugin behind another one: the configuration that container runtimes find."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from agent.container.install_cni_chaining import Chaining, chain
from tests.support.waiting import wait_until

ROOT = Path(__file__).parents[3]
PTP = {"type": "ptp", "ipam": {"type": "host-local"}}
ANTREA = {"type": "antrea"}


@pytest.mark.parametrize(
    ("primary", "plugins"),
    [
        ({"plugins": [PTP, {"type": "portmap"}]}, [PTP, {"type": "portmap"}, ANTREA]),
        (PTP, [PTP, ANTREA]),  # the older kind of file
        ({"plugins": [PTP, ANTREA]}, [PTP, ANTREA]),
        (
            {"plugins": [{"type": "azure-vnet", "mode": "bridge"}]},
            [{"type": "azure-vnet", "mode": "transparent"}, ANTREA],
        ),
    ],
)
def test_antrea_comes_last(primary: dict[str, Any], plugins: list[Any]) -> None:
    named = {"cniVersion": "0.3.1", "name": "theirs"}
    assert chain({**named, **primary}) == {**named, "plugins": plugins}


@pytest.mark.parametrize(
    "primary", [[], {}, {"plugins": []}, {"plugins": ["ptp"]}, {"plugins": [{}]}, {"plugins": [ANTREA]}]
)
def test_what_names_no_plugins_is_refused(primary: Any) -> None:
    with pytest.raises(ValueError, match=r"^it (is|has|names) "):  # the caller names the file
        chain(primary)


def test_the_first_by_name_is_followed_and_a_damaged_one_changes_nothing(tmp_path: Path) -> None:
    chaining, copy = Chaining(tmp_path, 0o600), tmp_path / "05-antrea.conflist"
    (tmp_path / "10-antrea.conflist").write_text(json.dumps(ANTREA))  # of another traffic mode
    (tmp_path / "README").write_text("{}")
    assert not chaining.reconcile()
    assert not copy.exists()

    (tmp_path / "20-late.conflist").write_text(json.dumps({"plugins": [{"type": "late"}]}))
    first = tmp_path / "15-first.conf"
    first.write_text(json.dumps(PTP))
    assert chaining.reconcile()
    assert copy.stat().st_mode & 0o777 == 0o600
    before = copy.read_text()
    assert json.loads(before) == {"plugins": [PTP, ANTREA]}

    first.write_text('{"type": "pt')
    assert not chaining.reconcile()
    assert copy.read_text() == before


def test_a_primary_that_runtimes_would_take_instead_is_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "00-theirs.conflist").write_text(json.dumps({"plugins": [PTP]}))
    chaining = Chaining(tmp_path, 0o644)
    assert [chaining.reconcile(), chaining.reconcile()] == [False, False]
    assert caplog.text.count("00-theirs.conflist before 05-antrea.conflist") == 1


@pytest.mark.daemons
def test_the_copy_is_repaired_until_the_end(tmp_path: Path) -> None:
    directory = tmp_path / "etc/cni/net.d"
    directory.mkdir(parents=True)
    primary, copy = directory / "10-theirs.conflist", directory / "05-antrea.conflist"
    primary.write_text(json.dumps({"plugins": [PTP]}))
    command = [
        sys.executable,
        "-m",
        "agent.container.install_cni_chaining",
        "--host",
        str(tmp_path),
        "--monitor",
    ]
    process = subprocess.Popen(command, cwd=ROOT, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: copy.exists() and json.loads(copy.read_text())["plugins"] == [PTP, ANTREA])
        primary.write_text(json.dumps({"plugins": [PTP, {"type": "bandwidth"}]}))  # an update of theirs
        wait_until(lambda: len(json.loads(copy.read_text())["plugins"]) == 3)
        copy.unlink()
        wait_until(copy.exists)
    finally:
        process.terminate()
        assert process.wait(10) == 0
