"""Install network-config-analyzer, an independent analyzer of Kubernetes NetworkPolicies.

It pins its dependencies to other versions than ours, so it has its own virtual environment in
``$XDG_CACHE_HOME/antrea-py/network-config-analyzer``.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import sys
from pathlib import Path

from tests.deploy.wheel import create_environment

REQUIREMENTS = ("network-config-analyzer==2.1.0", "fastcore==2.3.47")  # it does not pin fastcore itself


def command() -> list[str]:
    """Return the command that runs the analyzer, installing it unless it is cached."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "antrea-py")
    environment = cache / "network-config-analyzer"
    stamp, wanted = environment / "installed", repr((REQUIREMENTS, sys.version, str(environment)))
    cache.mkdir(parents=True, exist_ok=True)
    with environment.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != wanted:
            shutil.rmtree(environment, ignore_errors=True)
            create_environment(environment, "--quiet", *REQUIREMENTS)
            stamp.write_text(wanted)
    # It silently asks kubectl for any input that it lacks, so it must not find kubectl.
    return ["env", "-i", f"PATH={environment / 'bin'}", "nca"]
