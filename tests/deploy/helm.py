"""Helm: the one on the PATH, or conda-forge's, or built once from its Go module."""

from __future__ import annotations

import fcntl
import functools
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

from tests.deploy.image import ROOT
from tests.docs.pages import code
from tests.kubernetes import binaries

CHARTS = ROOT / "deploy" / "helm"
UPGRADE = "Upgrade, or change a setting"
VERSION = "4.2"
MODULE = "helm.sh/helm/v3/cmd/helm@v3.19.0"  # which the oldest Go of `binaries` builds

Objects = dict[str, Any]  # by kind/name, and for roles and their bindings /namespace


class Refused(Exception):
    """The text is Helm's."""


@functools.cache
def require() -> Path:
    """Raises binaries.Unavailable."""
    if found := shutil.which("helm"):
        return Path(found)
    place = binaries.cache().parents[1] / "helm" / VERSION
    place.parent.mkdir(parents=True, exist_ok=True)
    with (place.parent / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "bin/helm").exists() and not binaries.fetch(place, f"kubernetes-helm={VERSION}"):
            binaries.go_run("install", *binaries.UNOPTIMIZED, MODULE, GOBIN=str(place / "bin"), GOFLAGS="")
    return place / "bin/helm"


def run(*arguments: str | Path, values: Any = None, kubeconfig: str | Path = os.devnull) -> str:
    words = [require(), f"--kubeconfig={kubeconfig}", *arguments, *(["--values=-"] if values else [])]
    done = subprocess.run(words, input=yaml.safe_dump(values), capture_output=True, text=True, cwd=ROOT)
    if done.returncode != 0:
        raise Refused(done.stderr)
    return done.stdout


def objects(text: str) -> Objects:
    found = {}
    for each in filter(None, yaml.load_all(text, yaml.CSafeLoader)):
        where = f"/{each['metadata']['namespace']}" if each["kind"].startswith("Role") else ""
        found[f"{each['kind']}/{each['metadata']['name']}{where}"] = each
    return found


def script(heading: str, directory: Path, kubeconfig: Path, values: Any) -> str:
    """The commands of a section of the Helm page. ``directory`` gets a checkout and the values."""
    checkout = directory / "antrea-py"
    if not checkout.exists():
        checkout.mkdir()
        (checkout / "deploy").symlink_to(CHARTS.parent)
    (directory / "values.yaml").write_text(yaml.safe_dump(values))
    path = f"{require().parent}:{binaries.require('kubectl').parent}"
    setting = f"cd '{checkout}'; export PATH='{path}':$PATH KUBECONFIG='{kubeconfig}' HOME='{directory}'\n"
    commands = code("get-started/helm.md", heading)[0]
    if run("version", "--short").startswith("v3"):
        commands = commands.replace(" --server-side=false", "")
    return setting + commands
