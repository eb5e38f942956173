"""The calls of `make kind` to docker and kind. tests/cluster/test_uninstalling.py runs its installation."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.deploy import kind
from tests.deploy.wheel import ROOT


def test_a_second_run_reuses_the_cluster(tmp_path: Path) -> None:
    path = kind.stand_ins(tmp_path / "bin", Path(os.devnull))
    for _ in range(2):
        command = ["make", "kind", "ANTCTL=echo", "INSTALL_ARGS=--flows"]
        printed = subprocess.check_output(command, cwd=ROOT, env={"PATH": path}, text=True)
        assert f"--image {kind.IMAGE} --flows\n" in printed
    calls = (tmp_path / "bin/calls").read_text().splitlines()
    assert calls.count("kind create cluster --name antrea-py --config deploy/kind.yaml") == 1
    assert calls.count("docker build -t antrea-py .") == 2
    assert calls.count(f"kind load docker-image {kind.IMAGE} --name antrea-py") == 2
