"""Install a released version alongside the current one.

Its source is extracted from git history into a cache, and its dependencies come from this interpreter. An
``Installation`` is only a few small files, so each lab can have its own and swap commands while running, as
an in-place upgrade does.
"""

from __future__ import annotations

import compileall
import os
import shlex
import shutil
import site
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

FIRST = "caef2daf7c7e6925833d4181d7d1186275724f60"
V0_1_0 = "b467740bbf28fdd47b8543bc195c65e2e68e8d69"
V0_2_0 = "811ed81385233cc869dc64a880ecedfe1cdd632a"
AFTER_0_2_0 = "b2f236694d95163e2a5fb0c65056bab6d1029adc"  # also reports the version 0.2.0
CHECKOUT = Path(__file__).resolve().parents[2]
NOT_INSTALLED = ("benchmarks", "docs", "manual", "tests", "tools")
NO_HISTORY = "running an old release needs git and a clone with the full history"


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", "-C", str(CHECKOUT), *arguments], capture_output=True, timeout=60)


def why_not(commit: str = FIRST) -> str | None:
    """Return the reason why the release cannot be installed, or None if it can."""
    if _source_directory(commit).exists():
        return None
    # Without .git, git would use the repository of a parent directory.
    is_clone = shutil.which("git") and (CHECKOUT / ".git").exists()
    return None if is_clone and _git("cat-file", "-e", f"{commit}^{{commit}}").returncode == 0 else NO_HISTORY


def _source_directory(commit: str = FIRST) -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base, "antrea-py", "releases", commit[:12])


def source(commit: str = FIRST) -> Path:
    """Return the cached source directory of the release, extracting it if needed."""
    target = _source_directory(commit)
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        packed = _git("archive", commit, "--", *(f":!{folder}" for folder in NOT_INSTALLED))
        packed.check_returncode()
        made = Path(tempfile.mkdtemp(dir=target.parent))
        subprocess.run(["tar", "-x", "-C", made], input=packed.stdout, check=True)
        compileall.compile_dir(made, quiet=1)  # the kernel tier's guest cannot cache bytecode
        try:
            made.rename(target)
        except OSError:  # another process extracted it first
            if not target.exists():
                raise
            shutil.rmtree(made)
    return target


class Installation:
    """An environment with the released commands, which ``replace`` swaps for current ones.

    ``tree`` selects a source tree other than the first release.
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
        # A .pth file only extends sys.path, so editable installs in those directories are not loaded.
        (packages / "release.pth").write_text("\n".join([str(release), *site.getsitepackages(), ""]))
        project = tomllib.loads((release / "pyproject.toml").read_text())["project"]
        self._scripts: dict[str, str] = project["scripts"]
        for name in self._scripts:
            self.restore(name)

    def run(self, name: str, *arguments: str, timeout: float = 180.0) -> str:
        """Run a command and return its stdout. Raises CalledProcessError."""
        # PYTHON* variables could load the current modules or disable bytecode caching.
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
        """Install the released version of a command."""
        module, _, function = self._scripts[name].partition(":")
        self._write(
            name,
            f"#!{self.commands / 'python'}\n"
            f"import sys\nfrom {module} import {function}\nsys.exit({function}())\n",
        )

    def replace(self, name: str) -> None:
        """Install the current version of a command. Running processes are not affected."""
        present = Path(sys.executable).with_name(name)
        self._write(name, f'#!/bin/sh\nexec {shlex.quote(str(present))} "$@"\n')

    def runs(self, pid: int) -> bool:
        """Return whether the process runs the released version."""
        return Path(f"/proc/{pid}/cmdline").read_bytes().startswith(bytes(self.commands))

    def _write(self, name: str, text: str) -> None:
        new = self.commands / f".{name}"
        new.write_text(text)
        new.chmod(0o755)
        new.replace(self.commands / name)
