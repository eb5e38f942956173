"""The workflows pass actionlint, and the release step builds files that agree on version and image."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from deploy.helm.generate import CHART_VERSION
from runtime.version import VERSION
from tests.deploy import helm
from tests.deploy.image import ROOT
from tests.kubernetes import binaries

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(900)]
WORKFLOWS = ROOT / ".github/workflows"
ACTIONLINT = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.7"


def actionlint() -> str | Path:
    """Return actionlint from the PATH or conda-forge, or build it from its Go module."""
    if found := shutil.which("actionlint"):
        return found
    prefix = binaries.cache().parents[1] / "actionlint"
    if not (prefix / "bin/actionlint").exists() and not binaries.fetch(prefix, "actionlint=1.7.12"):
        binaries.go_run("install", *binaries.UNOPTIMIZED, ACTIONLINT, GOBIN=str(prefix / "bin"), GOFLAGS="")
    return prefix / "bin/actionlint"


def run_release_step(tag: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run the workflow's own command, which writes to ``directory``/dist."""
    steps = yaml.safe_load((WORKFLOWS / "release.yaml").read_text())["jobs"]["release"]["steps"]
    (command,) = (step["run"] for step in steps if step.get("id") == "files")
    environment = os.environ | {
        "PATH": f"{Path(sys.executable).parent}:{helm.require().parent}:{os.environ['PATH']}",
        "GITHUB_REF_NAME": tag,
        "REGISTRY": "registry.example:5000",
        "OWNER": "Team",
        "SOURCE": "https://git.example/team/antrea-py",
    }
    words = ["bash", "-ec", f'"$0"/{command}', ROOT]
    return subprocess.run(words, cwd=directory, env=environment, capture_output=True, text=True)


def test_the_workflows_pass_actionlint() -> None:
    subprocess.run([actionlint(), WORKFLOWS / "ci.yaml", WORKFLOWS / "release.yaml"], check=True)


def test_a_tag_that_differs_from_the_version_is_rejected(tmp_path: Path) -> None:
    done = run_release_step("v0.0.1", tmp_path)
    assert (done.returncode, os.listdir(tmp_path)) == (1, [])
    assert f"runtime/version.py requires v{VERSION}" in done.stderr


def test_the_released_files_use_the_released_image_and_manual(tmp_path: Path) -> None:
    done, dist = run_release_step(f"v{VERSION}", tmp_path), tmp_path / "dist"
    assert done.returncode == 0, done.stderr
    assert (dist / f"antrea_py-{VERSION}-py3-none-any.whl").exists()
    alerts = "--set=crds.install=false,monitoring.alerts.enable=true"
    chart = helm.run("template", "-n", "kube-system", dist / f"antrea-{CHART_VERSION}.tgz", alerts)
    aggregator = helm.run("template", "-n", "flow-aggregator", dist / f"flow-aggregator-{CHART_VERSION}.tgz")
    for text in (chart, aggregator, (dist / "antrea.yaml").read_text()):
        assert set(re.findall(r" image: (\S+)", text)) == {f"registry.example:5000/team/antrea-py:{VERSION}"}
    manual = f"https://git.example/team/antrea-py/blob/v{VERSION}/docs/operations/alerts.md"
    for text in (chart, (dist / "alerts.yaml").read_text()):
        assert set(re.findall(r"runbook_url: (\S+)#", text)) == {manual}
