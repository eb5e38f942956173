"""Build the project's wheel, and install it where Python cannot see the checkout."""

from __future__ import annotations

import re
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


def build(directory: Path) -> Path:
    """Build the wheel in a directory, and return its path."""
    source = directory / "source"
    shutil.copytree(ROOT, source, ignore=_IGNORED, symlinks=True)
    script = "from setuptools.build_meta import build_wheel; build_wheel('..')"
    subprocess.run([sys.executable, "-c", script], cwd=source, check=True, stdout=subprocess.DEVNULL)
    shutil.rmtree(source)
    return next(directory.glob("*.whl"))


def create_environment(directory: Path, *requirements: str | Path) -> Path:
    """Create a virtual environment with only these requirements, and return its bin directory."""
    venv.create(directory, symlinks=True)
    python = directory / "bin/python"
    installer = [
        sys.executable,
        "-m",
        "pip",
        "--python",
        python,
        "install",
        "--prefer-binary",
        "--no-compile",
    ]
    configuration = subprocess.check_output([sys.executable, "-m", "pip", "config", "list"], text=True)
    uv = Path(sys.executable).with_name("uv")
    if uv.exists() and not re.search("index|proxy", configuration):  # uv ignores pip's configuration
        installer = [uv, "pip", "install", "--python", python]
    subprocess.run([*installer, *requirements], check=True)
    return python.parent


def install(directory: Path) -> Path:
    """Return the path of antctl in a new virtual environment, which shares this one's dependencies."""
    environment = directory / "venv"
    venv.create(environment, symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", environment / "bin/python", "install", "--quiet"]
    subprocess.run([*pip, "--no-index", "--no-deps", "--no-compile", build(directory)], check=True)
    # Python ignores the .pth files in a directory added this way, including that of the editable install.
    [packages] = environment.glob("lib/*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    return environment / "bin/antctl"
