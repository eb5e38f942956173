"""Kubeconfigs in one file and in several, as kubectl reads them."""

from __future__ import annotations

from pathlib import Path

import pytest

from client import kubeconfig, kubeconfigfile
from runtime.errors import ConfigurationError

MINE = """
users: [{name: u, user: {tokenFile: mine}}]
clusters: [{name: red, cluster: {server: http://red}}]
"""
OURS = """
current-context: c
users: [{name: u, user: {token: ours}}, {name: v, user: {exec: {command: ./plugin}}}]
clusters:
- {name: red, cluster: {server: http://other}}
- {name: blue, cluster: {certificate-authority: ca.crt}}
contexts: [{name: c, context: {cluster: red, user: u}}]
"""


@pytest.fixture
def files(tmp_path: Path) -> tuple[Path, Path]:
    mine, ours = tmp_path / "mine" / "config", tmp_path / "ours" / "config"
    for path, text in ((mine, MINE), (ours, OURS)):
        path.parent.mkdir()
        path.write_text(text, encoding="utf-16")  # as PowerShell's > writes it
    return mine, ours


def test_of_several_files_the_first_that_has_a_name_counts(files: tuple[Path, Path]) -> None:
    mine, ours = files
    empty = mine.with_name("empty")
    empty.touch()
    paths = f"{empty}:{mine}:{mine}.missing::{ours}"
    found = kubeconfig.load_simple(paths)
    assert found is not None
    assert found.url == "http://red"
    assert found.headers.path == mine.parent / "mine"


def test_names_of_files_are_relative_to_the_file_that_has_them(files: tuple[Path, Path]) -> None:
    _, ours = files
    found = kubeconfigfile.read(f"{files[0]}:{ours}")
    blue = next(each["cluster"] for each in found["clusters"] if each["name"] == "blue")
    plugin = next(each["user"]["exec"] for each in found["users"] if each["name"] == "v")
    assert blue["certificate-authority"] == str(ours.parent / "ca.crt")
    assert plugin["command"] == str(ours.parent / "plugin")


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "is empty"),
        ("- a", "is not a mapping"),
        ("users:\n\t- {}", "line 2 is indented with a tab"),
        ("users: {u: {}}", "users that are no list"),
    ],
)
def test_what_is_no_kubeconfig_is_named(tmp_path: Path, text: str, sentence: str) -> None:
    file = tmp_path / "config"
    file.write_text(text)
    with pytest.raises(ConfigurationError, match=f"{file}.*{sentence}"):
        kubeconfigfile.read(str(file))
