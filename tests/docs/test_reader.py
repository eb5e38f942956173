"""The reader checks the exit status and the output of each command."""

import os
from pathlib import Path

import pytest

from tests.docs.reader import Reader


@pytest.fixture
def reader(tmp_path):
    return Reader(tmp_path, Path(os.devnull))


@pytest.mark.parametrize(
    "command",
    [
        "false",
        "false | cat",
        "X=$(false)",
        "X=$(false) && true",
        "echo a  # prints: b",
        "echo a; false  # prints: a",
        "false; echo a  # prints: a",
        "true  # exits with 1",
        "echo a  # exits with 1 and prints: a",
        "echo a; exit 1  # exits with 2 and prints: a",
        "echo a; exit 1  # exits with 1 and prints: b",
    ],
)
def test_command_with_wrong_status_or_output_fails(reader, command, monkeypatch):
    monkeypatch.setattr("tests.docs.reader.PATIENCE", 0)
    with pytest.raises(AssertionError):
        reader.run(command)


@pytest.mark.parametrize("comment", ["exits with 2", "exits with 2 and prints: a"])
def test_command_that_fails_as_documented_passes(reader, comment):
    assert reader.run(f"echo a >&2; exit 2  # {comment}") == "a\n"


def test_command_with_expected_output_is_repeated_until_its_status_matches(reader):
    assert reader.run("echo a >>runs; cat runs; test $(wc -l <runs) = 2  # prints: a") == "a\na\n"


def test_command_without_expected_output_runs_once(reader):
    with pytest.raises(AssertionError, match="exited with 1"):
        reader.run("echo a >>runs; false")
    assert reader.run("cat runs") == "a\n"


def test_assigned_variable_is_kept_for_later_commands(reader):
    reader.run("X=$(echo a)  # a comment")
    assert reader.run("echo $X") == "a\n"
