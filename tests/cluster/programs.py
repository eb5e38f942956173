"""What runs in the cluster's Pods, and the suite that judges: built once from pinned Go modules."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from tests.kubernetes import binaries
from tests.kubernetes.binaries import UNOPTIMIZED

SUITE = "suite.test"
PACKAGES = {
    "pause": "./pause",
    "agnhost": "k8s.io/kubernetes/test/images/agnhost",
    "regression-issue-74839": "k8s.io/kubernetes/test/images/regression-issue-74839",
}
# Built on demand only (tests.cluster.policyapi and tests.cluster.antrea).
POLICY_SUITE, RAW_SCTP = "network-policy-api-0.2.0.test", "rawsctp-2"
COLLECTOR, SHIM, MCJOIN = "collector", "containerd-shim-runc-v2", "mcjoin"
TOOL_MODULES = {COLLECTOR: binaries.MODULE / "collector", SHIM: binaries.MODULE / "shim"}
POLICY_API, POLICY_MODULE = "sigs.k8s.io/network-policy-api", binaries.MODULE / "policyapi"
# Built on demand only (tests.cluster.mcsapi).
MCS_SUITE, MCS_COREDNS = "mcs-api-0.5.2.test", "coredns-1.12.4"
MCS_MODULE = binaries.MODULE / "mcsapi"
COREDNS = "github.com/coredns/coredns@v1.11.4"


def directory() -> Path:
    """Where what the tier has built is kept. Another version of Kubernetes has another one."""
    return binaries.cache().parents[1] / "cluster" / binaries.VERSION


def present() -> bool:
    return all((directory() / "bin" / name).exists() for name in (SUITE, "coredns", *PACKAGES))


def require(name: str) -> Path:
    """The program, built if it is missing; whoever comes meanwhile waits. Raises binaries.Unavailable."""
    target = directory() / "bin"
    target.mkdir(parents=True, exist_ok=True)
    with (target / f".{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (target / name).exists():
            began = time.monotonic()
            print(f"building {name} (once)", file=sys.stderr, flush=True)
            scratch = target / f".{name}"
            scratch.mkdir(exist_ok=True)
            _build(name, scratch)
            os.replace(scratch / name, target / name)
            print(f"built {name} in {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    return target / name


def _build(name: str, target: Path) -> None:
    if name == SUITE:
        binaries.go_run(
            "test", "-c", "-vet=off", "-trimpath", *UNOPTIMIZED, "-o", f"{target / name}", "./suite"
        )
    elif name == POLICY_SUITE:
        binaries.go_run(
            "test", "-c", "-vet=off", "-trimpath", *UNOPTIMIZED, "-o", f"{target / name}",
            f"{POLICY_API}/conformance", module=POLICY_MODULE,
        )  # fmt: skip
    elif name == MCS_SUITE:
        binaries.go_run(
            "test", "-c", "-vet=off", "-trimpath", *UNOPTIMIZED, "-o", f"{target / name}",
            "sigs.k8s.io/mcs-api/conformance", module=MCS_MODULE,
        )  # fmt: skip
    elif name == MCS_COREDNS:
        binaries.go_run(
            "build", "-trimpath", *UNOPTIMIZED, "-o", f"{target / name}", "./coredns", module=MCS_MODULE
        )
    elif name == RAW_SCTP:
        binaries.go_run("build", "-trimpath", *UNOPTIMIZED, "-o", f"{target / name}", "./rawsctp")
    elif name == MCJOIN:
        binaries.go_build(["./mcjoin"], target, *UNOPTIMIZED)
    elif name in TOOL_MODULES:
        binaries.go_build(["tool"], target, *UNOPTIMIZED, module=TOOL_MODULES[name])
    elif name == "coredns":
        _coredns(target)
    else:
        binaries.go_build([PACKAGES[name]], target, *UNOPTIMIZED)


def _coredns(target: Path) -> None:
    if micromamba := shutil.which("micromamba"):
        command = [
            micromamba,
            "create",
            "-q",
            "-y",
            "-p",
            str(target / "packages"),
            "-c",
            "conda-forge",
            "coredns",
        ]
        if subprocess.run(command, capture_output=True, check=False).returncode == 0:
            shutil.copy(target / "packages/bin/coredns", target / "coredns")
            return
    # A program outside of every module of ours, so `go install` with a version is the way.
    binaries.go_run("install", "-trimpath", *UNOPTIMIZED, COREDNS, GOBIN=str(target), GOFLAGS="")
