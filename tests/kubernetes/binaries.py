"""Kubernetes' own programs: found where the field's convention puts them, fetched ready-made, or built once.

``KUBEBUILDER_ASSETS`` names a directory with them; programs of that minor version on the PATH do, too.
What is not there comes from conda-forge where ``micromamba`` is installed, in seconds, and is built from its
Go modules elsewhere (tests/kubernetes/go pins them; about five minutes on two cores). Both is kept in
``$XDG_CACHE_HOME/antrea-py/kubernetes/VERSION``. etcd is Debian's; the version is one proven with its 3.4.

    python -m tests.kubernetes.binaries        get what is missing and print the directory
"""

from __future__ import annotations

import fcntl
import functools
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

VERSION = "1.34.4"  # of the modules; what comes ready-made may have another patch level
MINOR = VERSION.rpartition(".")[0]
MODULE = Path(__file__).parent / "go"
BUILT = ("kube-apiserver", "kube-controller-manager", "kubectl")
OF_NODES = ("kube-scheduler", "kubelet")  # what a cluster with nodes needs besides
PROXY = ("kube-proxy",)  # for the guest of tests/kernel
KUBEADM = ("kubeadm",)
_PROGRAMS = BUILT + OF_NODES + PROXY + KUBEADM
PACKAGES = ("kubernetes-server", "kubernetes-client")  # conda-forge's, with all of these
GO_AT_LEAST = (1, 25)
_GO_PLACES = (
    str(Path(sys.prefix, "bin")),  # `tools/setup --kubernetes` puts one into the virtual environment
    *(str(path) for path in Path(sys.prefix).glob("lib/python*/site-packages/go/bin")),
    "/usr/local/go/bin",
)
# For programs that wait: optimizing more than Go's own library would take longer than it ever saves.
UNOPTIMIZED = ("-ldflags", "-s -w", "-gcflags=all=-N -l -dwarf=false", "-gcflags=std=")
_BUILD_SECONDS = 3600


class Unavailable(Exception):
    """The tier cannot run here; the text says what to install."""


def cache() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base, "antrea-py", "kubernetes", VERSION)


def find(name: str) -> Path | None:
    """A binary that is there already."""
    assets = os.environ.get("KUBEBUILDER_ASSETS")
    places = [Path(assets)] if assets else []
    on_path = [Path(place) for place in os.environ.get("PATH", "").split(":") if place]
    if name in _PROGRAMS:
        places += [cache(), cache() / "packages" / "bin"]
        on_path = [place for place in on_path if _is_of_this_minor(place / name)]
    else:
        on_path += [Path("/usr/bin"), Path("/usr/sbin")]
    return next((place / name for place in places + on_path if os.access(place / name, os.X_OK)), None)


@functools.cache
def _is_of_this_minor(program: Path) -> bool:
    if not os.access(program, os.X_OK):
        return False
    commands = {"kubectl": ["version", "--client"], "kubeadm": ["version", "--output=short"]}
    arguments = commands.get(program.name, ["--version"])
    said = subprocess.run([program, *arguments], capture_output=True, text=True, check=False).stdout
    return f" v{MINOR}." in f" {said}"


def go() -> str | None:
    """A Go toolchain that is new enough."""
    candidates = [shutil.which("go"), *(f"{place}/go" for place in _GO_PLACES)]
    for candidate in candidates:
        if candidate is None or not os.access(candidate, os.X_OK):
            continue
        answer = subprocess.run([candidate, "version"], capture_output=True, text=True, check=False).stdout
        found = re.search(r"go(\d+)\.(\d+)", answer)
        if found and (int(found[1]), int(found[2])) >= GO_AT_LEAST:
            return candidate
    return None


def why_not(names: Sequence[str] = BUILT, tier: str = "kubernetes") -> str | None:
    """The sentence to skip a tier with, or None when the machine can carry it."""
    if find("etcd") is None:
        return f"the {tier} tier needs etcd: install Debian's etcd-server (`tools/setup --{tier}` does)"
    if all(find(name) for name in names) or shutil.which("micromamba") or go() is not None:
        return None
    return (
        f"the {tier} tier builds Kubernetes {VERSION} and needs Go {GO_AT_LEAST[0]}.{GO_AT_LEAST[1]} "
        f"or newer (Debian's own is too old): `tools/setup --{tier}` puts one into .venv; "
        f"or name a directory with {', '.join(names)} and etcd in KUBEBUILDER_ASSETS"
    )


def require(name: str) -> Path:
    """The binary, fetched or built first if need be. Raises Unavailable with a sentence."""
    found = find(name)
    if found is None and name in _PROGRAMS:
        provide(BUILT if name in BUILT else (name,))
        found = find(name)
    if found is None:
        raise Unavailable(why_not() or f"{name} is not installed and cannot be built here")
    return found


def go_environment() -> dict[str, str]:
    """No cgo: the result runs wherever the cache is kept, and no C compiler is needed."""
    environment = {**os.environ, "CGO_ENABLED": "0", "GOFLAGS": "-mod=readonly -buildvcs=false"}
    environment.setdefault("GOTOOLCHAIN", "local")
    environment.setdefault("GOGC", "400")
    return environment


def go_run(*arguments: str, module: Path = MODULE, **environment: str) -> str:
    """A command of the Go toolchain in a module of the tests, and what it prints. Raises Unavailable."""
    toolchain = go()
    if toolchain is None:
        raise Unavailable(why_not() or "no Go toolchain")
    done = subprocess.run(
        [toolchain, *arguments], cwd=module, env=go_environment() | environment, text=True,
        capture_output=True, timeout=_BUILD_SECONDS, check=False,
    )  # fmt: skip
    if done.returncode != 0:
        raise Unavailable(f"`{' '.join([toolchain, *arguments])}` failed: {done.stderr[-2000:]}")
    return done.stdout


def go_build(packages: Sequence[str], target: Path, *flags: str, module: Path = MODULE) -> None:
    """``go build`` in a module of the tests; the commands go into the directory ``target``."""
    go_run("build", "-trimpath", *flags, "-o", f"{target}/", *packages, module=module)


def provide(names: Sequence[str] = BUILT) -> None:
    """Fetches or builds those that are missing. Two that do so at once wait for one another."""
    directory = cache()
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if all(map(find, names)) or fetch(directory / "packages", *(f"{each}={MINOR}" for each in PACKAGES)):
            return
        _build([name for name in names if find(name) is None], directory)


def fetch(target: Path, *wanted: str) -> bool:
    """Ready-made from conda-forge; False where that cannot be had."""
    micromamba = shutil.which("micromamba")
    if micromamba is None:
        return False
    command = [micromamba, "create", "-q", "-y", "-p", str(target), "-c", "conda-forge", *wanted]
    done = subprocess.run(command, capture_output=True, text=True, timeout=_BUILD_SECONDS, check=False)
    if done.returncode != 0:
        print(f"not from conda-forge: {done.stderr.strip()[-300:]}", file=sys.stderr, flush=True)
    return done.returncode == 0


def _build(missing: Sequence[str], directory: Path) -> None:
    began = time.monotonic()
    print(f"building {', '.join(missing)} {VERSION} into {directory} (once)", file=sys.stderr, flush=True)
    scratch = directory / ".building"
    scratch.mkdir(exist_ok=True)
    version = "k8s.io/component-base/version."
    major, minor, _ = VERSION.split(".")
    stamps = {
        "gitVersion": f"v{VERSION}", "gitMajor": major, "gitMinor": minor, "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
    }  # fmt: skip
    flags = "-s -w " + " ".join(f"-X {version}{key}={value}" for key, value in stamps.items())
    go_build([f"k8s.io/kubernetes/cmd/{name}" for name in missing], scratch, "-ldflags", flags)
    for name in missing:
        os.replace(scratch / name, directory / name)
    print(f"built in {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)


if __name__ == "__main__":
    try:
        provide()
    except Unavailable as problem:
        sys.exit(str(problem))
    print(cache())
