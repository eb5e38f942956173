"""No page has commands that no test follows, and what the commands name exists."""

from __future__ import annotations

import ast
import functools
import importlib.util
import os
import re
from pathlib import Path

import pytest

from tests.docs.pages import DOCS, PAGES, ROOT, blocks
from tests.docs.reader import SKIP, Reader

# Their commands are test suites and benchmarks, which take hours.
NOT_FOLLOWED = {"reference/conformance.md", "reference/performance.md"}


@functools.cache
def read_by_tests() -> set[str]:
    """The pages that are named in the code of tests; comments and docstrings do not count."""
    texts = (path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    nodes = (node for text in texts if '.md"' in text for node in ast.walk(ast.parse(text)))
    return {
        node.value.removeprefix("docs/")
        for node in nodes
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    }


@pytest.mark.parametrize("page", sorted(set(PAGES) - NOT_FOLLOWED))
def test_a_page_with_commands_has_a_test(page: str) -> None:
    followed = page in read_by_tests()
    has_commands = any(block.language in ("sh", "bash", "shell", "console") for block in blocks(page))
    assert followed or not has_commands, f"no test follows {page}: see tests/docs/reader.py"


@pytest.mark.parametrize("page", PAGES)
def test_targets_modules_and_files_exist(page: str) -> None:
    text = (DOCS / page).read_text()
    shell = "".join(block.text for block in blocks(page) if block.language == "sh")
    for target in re.findall(r"`make ([a-z-]+)", text) + re.findall(r"(?m)^make ([a-z-]+)", shell):
        assert f"\n{target}:" in (ROOT / "Makefile").read_text(), target
    for module in re.findall(r"python -m ([\w.]+)", text):
        assert importlib.util.find_spec(module), module
    for path in re.findall(r"(?<!exec)(?<!logs)[`\s]((?:deploy|docs|tests|tools)/[\w./-]*\w)(?=[`\s])", text):
        assert (ROOT / path).exists(), path


def test_the_tools(tmp_path: Path) -> None:
    """Without the two installations, which change this machine."""
    instead = {"apt-get": SKIP, "pipx": SKIP, "source ": "{}; complete -p"}
    printed = Reader(tmp_path, Path(os.devnull)).follow("get-started/tools.md", instead)
    assert re.findall(r"(?m)^complete .* (\S+)$", printed) == ["antctl", "antrea-lab"]
