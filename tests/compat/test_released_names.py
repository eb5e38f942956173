"""Every public module, class, function, method, constant and field since 0.1.0 still resolves."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.compat import names
from tests.support.release import CHECKOUT

CALL_DEPRECATED_FUNCTIONS = """
import mimetypes, sys
from agent import libraries
from client import aiohttp_light
from runtime import imports

imports.postpone(name="wsgiref")
assert "wsgiref" not in sys.modules
aiohttp_light.load()
assert "aiohttp" in sys.modules and mimetypes.knownfiles
libraries.load()
assert "NDB" in vars(sys.modules["pyroute2"])
"""


def test_every_released_name_resolves() -> None:
    missing = subprocess.check_output([sys.executable, "-m", names.__name__], cwd=CHECKOUT, text=True)
    assert not missing.split(), f"restore these names, or add rows to compat/renames.py:\n{missing}"


def test_record_has_names_of_each_release() -> None:
    recorded = names.recorded()
    assert "Feature.tidy" in recorded["agent.feature"]  # 0.1.0
    assert {"MAX_ALLOCATIONS", "PodOwner.node_name"} <= recorded["apis.antrea.ippools"]  # 0.2.0


@pytest.mark.parametrize("name", ["lab.absent:", "lab.errors:ABSENT", "lab.errors:LabError.absent"])
def test_deleted_name_is_detected(name: str) -> None:
    assert not names.exists(*name.split(":"))


def test_deprecated_modules_warn_their_importer_and_leave_libraries_unchanged() -> None:
    command = [sys.executable, "-c", CALL_DEPRECATED_FUNCTIONS]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    for module in ("agent.libraries", "client.aiohttp_light", "runtime.imports"):
        assert f"DeprecationWarning: {module} is deprecated" in done.stderr
