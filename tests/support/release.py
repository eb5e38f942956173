"""The released version, installed beside the present one.

Its source comes from the history of this checkout into a cache; the packages that it needs are those that
this interpreter has. An ``Installation`` is a few small files, so that each lab can have one of its own,
and its commands can be exchanged while the lab runs, as an upgrade in place does.
"""

from __future__ import annotations

import compileall
import os
import shlex
import site
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

COMMIT = "caef2daf7c7e6925833d4181d7d1186275724f60"
CHECKOUT = Path(__file__).resolve().parents[2]
FOLDERS = (
    "agent", "antctl", "apis", "apiserver", "client", "computation", "controller", "deploy", "lab", "openapi",
    "runtime", "pyproject.toml",
)  # fmt: skip


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", "-C", str(CHECKOUT), *arguments], capture_output=True, timeout=60)


def why_not() -> str | None:
    """Why the released version cannot be installed here; None if it can."""
    if _source_directory().exists() or _git("cat-file", "-e", f"{COMMIT}^{{commit}}").returncode == 0:
        return None
    return (
        f"the released version is taken from this checkout's history, which lacks {COMMIT[:7]}: "
        "`git fetch --unshallow` brings it"
    )


def _source_directory() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base, "antrea-py", "releases", COMMIT[:12])


def source() -> Path:
    """The released version's folders, from the cache."""
    target = _source_directory()
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        packed = _git("archive", COMMIT, "--", *FOLDERS)
        packed.check_returncode()
        made = Path(tempfile.mkdtemp(dir=target.parent))
        subprocess.run(["tar", "-x", "-C", made], input=packed.stdout, check=True)
        compileall.compile_dir(made, quiet=1)  # the kernel tier's guest could keep no bytecode
        try:
            made.rename(target)
        except OSError:  # somebody else was quicker
            if not target.exists():
                raise
    return target


class Installation:
    """An environment with the project's commands: the released ones, until ``replace`` puts others there.

    ``tree`` is another source than the released one.
    """

    def __init__(self, directory: Path, tree: Path | None = None) -> None:
        self.commands = directory / "bin"
        self.commands.mkdir(parents=True)
        release = tree or source()
        python = self.commands / "python"
        python.symlink_to(Path(sys.executable).resolve())
        (directory / "pyvenv.cfg").write_text(f"home = {Path(sys.executable).resolve().parent}\n")
        version = f"python{sys.version_info.major}.{sys.version_info.minor}"
        packages = directory / "lib" / version / "site-packages"
        packages.mkdir(parents=True)
        # Names in a .pth file are only looked in: what is installed there as editable is not followed.
        (packages / "release.pth").write_text("\n".join([str(release), *site.getsitepackages(), ""]))
        project = tomllib.loads((release / "pyproject.toml").read_text())["project"]
        self._scripts: dict[str, str] = project["scripts"]
        for name in self._scripts:
            self.restore(name)

    def run(self, name: str, *arguments: str, timeout: float = 180.0) -> str:
        """What a command says. Raises CalledProcessError."""
        # Neither finds the present modules first, nor compiles the released ones at every start.
        kept = {key: value for key, value in os.environ.items() if not key.startswith("PYTHON")}
        done = subprocess.run(
            [str(self.commands / name), *arguments],
            env=kept,
            stdout=subprocess.PIPE,
            text=True,
            timeout=timeout,
            check=True,
        )
        return done.stdout

    def restore(self, name: str) -> None:
        """The released command."""
        module, _, function = self._scripts[name].partition(":")
        self._write(
            name,
            f"#!{self.commands / 'python'}\n"
            f"import sys\nfrom {module} import {function}\nsys.exit({function}())\n",
        )

    def replace(self, name: str) -> None:
        """The present command in the place of the released one. The process that runs it is not touched."""
        present = Path(sys.executable).with_name(name)
        self._write(name, f'#!/bin/sh\nexec {shlex.quote(str(present))} "$@"\n')

    def runs(self, pid: int) -> bool:
        """Whether a process is one of the released version's."""
        return Path(f"/proc/{pid}/cmdline").read_bytes().startswith(bytes(self.commands))

    def _write(self, name: str, text: str) -> None:
        new = self.commands / f".{name}"
        new.write_text(text)
        new.chmod(0o755)
        new.replace(self.commands / name)
