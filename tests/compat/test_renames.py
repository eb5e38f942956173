"""Each row of the table resolves to the current object, and the project uses only current names."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from unittest import mock

import pytest

from benchmarks.compare import FROM_CHECKOUT
from compat.finder import current_module
from compat.renames import NAMES
from runtime import sigterm
from tests.support.release import CHECKOUT

EVERY_ROW = """
import contextlib, warnings
from importlib import import_module
from compat.renames import MODULES, NAMES

@contextlib.contextmanager
def recommending(new):
    with warnings.catch_warnings(record=True, action="always") as caught:
        yield
    own = [str(each.message) for each in caught if each.filename == "<string>"]
    assert any(text.endswith(f"is deprecated; use {new} instead") for text in own), (new, own)

for old_name, new_name in sorted(MODULES.items()):
    with recommending(new_name):
        old, new = import_module(old_name), import_module(new_name)
    assert new.__name__ == new.__spec__.name == new_name, old_name
    if not hasattr(new, "__path__"):
        assert old is new, old_name
        continue
    # An old package is a separate object with the same contents.
    for name, value in list(vars(new).items()):
        if not name.startswith("_") and not hasattr(value, "__path__"):
            assert getattr(old, name) is value, (old_name, name)

for module_name, names in NAMES.items():
    module = import_module(module_name)
    for old, new in names.items():
        owner, _, member = old.rpartition(".")
        home, _, name = new.rpartition(":")
        holder = getattr(module, owner) if owner else module
        if home or not owner:
            with recommending(f"{home or module_name}.{name}"):
                assert getattr(holder, member) is getattr(import_module(home or module_name), name), old
            continue
        if not callable(getattr(holder, new, None)):
            probe = type("Probe", (holder,), {new: object()})
            holder = probe() if hasattr(holder, "__struct_fields__") else object.__new__(probe)
        with recommending(f"{module_name}.{owner}.{new}"):
            assert getattr(holder, member) == getattr(holder, new), old
"""

# These also run against released versions, or test the old names.
MAY_USE_OLD_NAMES = (
    "compat/",
    "tests/compat/",
    "tests/computation/test_open_connections.py",
    "tests/computation/test_staged.py",
    *(f"benchmarks/{name}" for name in FROM_CHECKOUT),
)


def python(*arguments: str) -> str:
    done = subprocess.run([sys.executable, *arguments], cwd=CHECKOUT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_every_old_name_is_the_current_object_and_warns_with_the_new_name() -> None:
    python("-c", EVERY_ROW)


@pytest.mark.parametrize(
    "statement, new",
    [
        ("import apiserver.pace", "runtime.pace"),
        ("from apiserver import pace", "runtime.pace"),
        ("from controller.replicas import election", "client.leaderelection.election"),
        ("from controller.features import Traceflow", "controller.registry.Traceflow"),
        ("from unittest import mock; mock.patch('apiserver.pace.Pace').start()", "runtime.pace"),
        ("from runtime.sigterm import heed", "runtime.sigterm.install_exit_handler"),
        ("from runtime.sigterm import *; heed", "runtime.sigterm.install_exit_handler"),
    ],
)
def test_warning_points_to_the_line_with_the_old_name(statement: str, new: str) -> None:
    printed = python("-c", f"import sys; sys.stderr = sys.stdout\n{statement}")
    assert re.search(rf"<string>:2: DeprecationWarning: \S+ is deprecated; use {new} instead", printed)


def test_old_name_can_be_patched_and_restored() -> None:
    original = sigterm.install_exit_handler
    with pytest.deprecated_call(), mock.patch("runtime.sigterm.heed") as patched:
        assert sigterm.install_exit_handler is patched
    assert sigterm.install_exit_handler is original


def test_a_moved_module_runs_under_its_old_name() -> None:
    assert "--run-dir" in python("-m", "agent.ipsec.daemons", "--help")


def old_names(source: str) -> Iterator[str]:
    """Yield the old names in source text, including programs and patch targets in strings.

    Calls of renamed methods on instances are left to mypy, which does not see the aliases.
    """
    used = re.findall(r'(?:^ *import |setattr\(\s*"|"-m",\s*")([\w.]+)', source, re.MULTILINE)
    for module, names in re.findall(r"from ([\w.]+) import (\([^)]*\)|[\w, ]+)", source):
        for name, alias in re.findall(r"(\w+)(?: as (\w+))?", names):
            used.append(path := f"{module}.{name}")
            if path in NAMES or module in NAMES:
                used += [
                    f"{path}.{each}" for each in re.findall(rf'\b{alias or name}(?:\.|, ")(\w+)', source)
                ]
                for body in re.findall(rf"class \w+\({alias or name}\b.*\n((?:(?: .*)?\n)*)", source):
                    used += [f"{path}.{each}" for each in re.findall(r"(?:def |self\.)(\w+)", body)]
    renamed = {f"{module}.{old}" for module, names in NAMES.items() for old in names}
    return (path for path in used if path in renamed or current_module(path) != path)


@pytest.mark.parametrize(
    "source",
    [
        "import agent.pipeline.tables",
        "from agent import (\n    config,\n    model,\n)",
        "from runtime.sigterm import heed as install",
        "from runtime import sigterm\nsigterm.heed()",
        'monkeypatch.setattr("apiserver.pace.SLICE_SECONDS", 0)',
        'from runtime.pace import Pace\nmonkeypatch.setattr(Pace, "rest", None)',
        "from agent.core.feature import Feature\nclass Mine(Feature):\n    def forget(self): ...\n",
    ],
)
def test_a_use_of_an_old_name_is_found(source: str) -> None:
    assert len(list(old_names(source))) == 1


def test_the_project_uses_no_old_name() -> None:
    found = [
        f"{relative}: {name}"
        for package in CHECKOUT.glob("*/__init__.py")
        for path in package.parent.rglob("*.py")
        if not (relative := str(path.relative_to(CHECKOUT))).startswith(MAY_USE_OLD_NAMES)
        for name in old_names(path.read_text())
    ]
    assert not found, "\n".join(found)
