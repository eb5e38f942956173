"""Build the project's wheel, and install it where Python cannot see the checkout."""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

ROOT = Path(__file__).parents[2]
_IGNORED = shutil.ignore_patterns(
    ".*", "__pycache__", "*.egg-info", "*.tar", "build", "dist", "docs", "tests"
)


def install(directory: Path) -> Path:
    """Return the path of antctl in a new virtual environment, which shares this one's dependencies."""
    source, environment = directory / "source", directory / "venv"
    shutil.copytree(ROOT, source, ignore=_IGNORED, symlinks=True)
    build = "from setuptools.build_meta import build_wheel; build_wheel('..')"
    subprocess.run([sys.executable, "-c", build], cwd=source, check=True, stdout=subprocess.DEVNULL)
    shutil.rmtree(source)
    venv.create(environment, symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", environment / "bin/python", "install", "--quiet"]
    subprocess.run([*pip, "--no-index", "--no-deps", "--no-compile", *directory.glob("*.whl")], check=True)
    # Python ignores the .pth files in a directory added this way, including that of the editable install.
    [packages] = environment.glob("lib/*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    return environment / "bin/antctl"
