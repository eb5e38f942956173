"""The wheel without extras runs the README's lab, and needs the CEL library only where that has a wheel."""

from __future__ import annotations

import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.deploy import wheel
from tests.docs.reader import Reader
from tests.support.lab import lab_of_checkout, print_logs

DEBIAN = {
    "sys_platform": "linux",
    "platform_machine": "x86_64",
    "implementation_name": "cpython",
    "python_version": "3.11",
}


@pytest.mark.parametrize(
    ("platform", "required"),
    [
        ({}, True),
        ({"platform_machine": "aarch64", "python_version": "3.14"}, True),
        ({"platform_machine": "s390x"}, False),
        ({"python_version": "3.15"}, False),
        ({"implementation_name": "pypy"}, False),
        ({"sys_platform": "darwin"}, False),
    ],
)
def test_cel_library_is_required_only_on_linux_platforms_with_a_wheel(platform: dict, required: bool) -> None:
    project = tomllib.loads((wheel.ROOT / "pyproject.toml").read_text())["project"]
    [extra] = map(Requirement, project["optional-dependencies"]["lab"])
    [plain] = (each for each in map(Requirement, project["dependencies"]) if each.name == extra.name)
    assert plain.specifier == extra.specifier
    assert plain.marker.evaluate(DEBIAN | platform) == required


@pytest.mark.lab
@pytest.mark.timeout(900)
@pytest.mark.skipif(shutil.which("kubectl") is None, reason="kubectl is not installed")
def test_wheel_without_extras_runs_the_lab_of_the_readme(tmp_path: Path, monkeypatch) -> None:
    for variable in ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE"):
        monkeypatch.delenv(variable, raising=False)
    constraints = wheel.ROOT / "tools/constraints.txt"
    commands = wheel.create_environment(tmp_path / "venv", wheel.build(tmp_path), "-c", constraints)
    lab = lab_of_checkout("plain")
    monkeypatch.setenv("ANTREA_LAB", lab.name)
    reader = Reader(tmp_path / "home", lab.kubeconfig, [commands])
    for name in ("docs", "deploy", "tests", ".venv"):  # the reader has no checkout
        (reader.directory / name).unlink()
    instead = {"bin/activate": f". {commands}/activate", "kubectl wait": "{} --timeout=4m"}
    try:
        assert reader.run("command -v antrea-lab").strip() == str(commands / "antrea-lab")
        reader.follow("../README.md", instead, only=["Try it in a lab"])
        reader.run("antrea-lab up --flows # exits with 1 and prints: pip install '.[store]'")
        assert not lab.directory.path.exists()
        reader.run("python -m ensurepip")
        refusal = reader.run("antrea-lab up --flows # exits with 1 and prints: 'antrea-py[store]'")
        subprocess.run(refusal.split("`")[1], shell=True, cwd=tmp_path, check=True)
        reader.run("python -c 'import duckdb'")
    finally:
        if lab.directory.exists:
            print_logs(lab)
            lab.down()
