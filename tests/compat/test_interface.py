"""The names, signatures and tuple fields of every release still work."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from types import ModuleType

import pytest

from compat.aliases import add_aliases
from tests.compat import interface
from tests.compat.interface import Interface
from tests.compat.releases import RELEASES
from tests.support import release
from tests.support.release import CHECKOUT

DIFFERENCES = Path(__file__).with_name("differences.txt")

# These accept the released calls, although their signatures do not show it. See test_old_calls.py.
ADAPTED = {
    "agent.egress.status:Reporter does not accept hears_most; requires sees_majority",
    "antctl.flows.staged:MarkedFlow moved the positional arguments from connections on",
    "apis.flow.query:FlowSum moved the positional arguments from connections on",
}

DESCRIBE = f"""
import json, runpy, sys
describe = runpy.run_path({interface.__file__!r})["describe"]
json.dump({{name: describe(name) for name in sys.stdin.read().split()}}, sys.stdout)
"""


def described(names: Iterable[str], python: Path, tree: Path) -> Interface:
    command = [str(python), "-E", "-W", "ignore", "-c", DESCRIBE]
    return json.loads(subprocess.check_output(command, cwd=tree, input=" ".join(names), text=True))


def known_differences(version: str) -> set[str]:
    rows = (
        line.split(maxsplit=1) for line in DIFFERENCES.read_text().splitlines() if line and line[0] != "#"
    )
    return {difference for versions, difference in rows if version in versions.split(",")}


@pytest.mark.parametrize("version", RELEASES)
def test_released_interface_still_works(version: str, tmp_path: Path) -> None:
    if reason := release.why_not(RELEASES[version]):
        pytest.skip(reason)
    tree = release.source(RELEASES[version])
    python = release.Installation(tmp_path, tree).commands / "python"
    released = described(interface.public_names(tree), python, tree)
    assert [name for name, found in released.items() if found is None] == [], "the release does not import"

    found = set(interface.breaks(released, described(released, Path(sys.executable), CHECKOUT)))

    known = known_differences(version)
    if version != list(RELEASES)[-1]:
        found -= ADAPTED
    assert not found - known, "repair these, or add rows to compat/renames.py:\n" + "\n".join(
        sorted(found - known)
    )
    assert not known - found, f"remove the repaired rows from {DIFFERENCES.name}"


def test_no_difference_from_the_latest_release_is_accepted() -> None:
    assert not known_differences(list(RELEASES)[-1])


HEADER = """
from dataclasses import dataclass
from typing import NamedTuple
from msgspec import Struct
"""
METHOD = "class C:\n def f(self): ..."


@pytest.mark.parametrize(
    "old, new, expected",
    [
        ("A = 1", "", "A is missing"),
        (METHOD, "", "C is missing"),
        (METHOD, "class C: ...", "C.f is missing"),
        ("class C: a: int", "class C: ...", "C.a is missing"),
        ("from os import sep; __all__ = ['sep']", "", "sep is missing"),
        ("def f(a): ...", "def f(b): ...", "f does not accept a; requires b"),
        ("def f(a): ...", "def f(a, /): ...", "f does not accept a"),
        ("def f(a): ...", "def f(*, a): ...", "f moved the positional arguments from a on"),
        ("def f(a=1): ...", "def f(a): ...", "f requires a"),
        ("def f(a=1): ...", "def f(b=1, a=1): ...", "f moved the positional arguments from a on"),
        ("def f(*a): ...", "def f(b=1, *a): ...", "f moved the positional arguments from *args on"),
        ("def f(**a): ...", "def f(): ...", "f does not accept **kwargs"),
        ("def f(): ...", "async def f(): ...", "f changed from function to async function"),
        ("class C: f = property()", METHOD, "C.f changed from attribute to function"),
        ("class C:\n @classmethod\n def f(cls): ...", METHOD, "C.f needs an instance"),
        ("@dataclass\nclass C: a: int", "@dataclass\nclass C: a: int; b: int", "C requires b"),
        ("class C(Struct): a: int = 0", "class C(Struct): a: int", "C requires a"),
        (
            "class B(Struct): ...\nclass C(B): a: int = 0",
            "class B(Struct): b: int = 0\nclass C(B): a: int = 0",
            "C moved the positional arguments from a on",
        ),
        (
            "class C(NamedTuple): a: int",
            "class C(NamedTuple): a: int; b: int = 0",
            "C has more tuple fields: b",
        ),
        ("class C(NamedTuple): a: int", "class C(Struct): a: int", "C does not unpack as before"),
        ("def old(a): ...", "def new(a, b): ...", "old requires b"),
        ("def old(a): ...", "def new(a): ...", ""),
        ("def f(a, *, b): ...", "def f(a, b=1, c=2): ...", ""),
        ("class C: a = 1", "class C: a = property()", ""),
    ],
)
@pytest.mark.filterwarnings("ignore:planted.old is deprecated")
def test_planted_change_is_reported_only_if_it_breaks_a_caller(
    old: str, new: str, expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "planted.py").write_text(old)

    def load(source: str) -> Interface:
        monkeypatch.setitem(sys.modules, "planted", module := ModuleType("planted"))
        exec(HEADER + source, vars(module))
        if hasattr(module, "new"):
            add_aliases(module, {"old": "new"})
        return {name: interface.describe(name) for name in interface.public_names(tmp_path)}

    assert list(interface.breaks(load(old), load(new))) == ([f"planted:{expected}"] if expected else [])
