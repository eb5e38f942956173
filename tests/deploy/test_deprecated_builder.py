"""The deprecated scripts in deploy/image still work, and name their replacement."""

from __future__ import annotations

import filecmp
import subprocess
import sys
from pathlib import Path

import pytest

from tests.deploy.image import ROOT

WARNING = "DeprecationWarning: deploy/image/{}.py is deprecated: use `docker build` or `buildah build`"
FETCH_A_FEW = """
from deploy.image import oci, build, fetch
wheels = [each for each in fetch.wheels() if each.startswith(("ovs==", "setuptools==", "click=="))]
fetch.packages, fetch.wheels = lambda: ["netbase"], lambda: wheels
fetch.main()
"""


def stderr_of(*command: str | Path) -> str:
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stderr


def test_the_offline_builder_takes_backports_from_debian_12() -> None:
    script = "import sys; from deploy.image import fetch; print(*fetch.packages(), file=sys.stderr)"
    packages = stderr_of(sys.executable, "-Wignore", "-c", script).split()
    assert {each.partition("/")[2] for each in packages} == {"", "bookworm-backports"}


@pytest.mark.image
@pytest.mark.timeout(1800)
def test_the_offline_builder_warns_and_is_reproducible(tmp_path: Path) -> None:
    output = stderr_of(sys.executable, "-c", FETCH_A_FEW, tmp_path)
    for name in ("build", "fetch", "oci"):
        assert WARNING.format(name) in output
    archives = [tmp_path / "first.tar", tmp_path / "second.tar"]
    for archive in archives:
        output = stderr_of("unshare", "--net", sys.executable, "deploy/image/build.py", tmp_path, archive)
        assert WARNING.format("build") in output
    assert filecmp.cmp(*archives, shallow=False)
