"""What antrea-lab tells somebody who does not know it yet."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from lab.cli import main
from runtime import version
from tests.support.lab import command


def commands(group: click.Command = main) -> Iterator[click.Command]:
    yield group
    for each in getattr(group, "commands", {}).values():
        yield from commands(each)


def test_help_is_whole_sentences_at_80_columns() -> None:
    for words in ("--help", "node --help", "cluster --help"):
        listed = CliRunner().invoke(main, words, terminal_width=78).output.partition("Commands:")[2]
        assert listed
        assert "..." not in listed
    for each in commands():
        for option in each.params:
            if isinstance(option, click.Option):
                assert re.fullmatch(r"[A-Z].*\.", option.help or ""), (each.name, option.name)


def test_version() -> None:
    assert CliRunner().invoke(main, "--version").output == f"antrea-lab {version.FULL}\n"


def test_bash_completes_commands() -> None:
    script = CliRunner().invoke(main, "completion bash").stdout
    script += 'COMP_WORDS=(antrea-lab ma); COMP_CWORD=1; _antrea_lab_completion "$0"; echo "${COMPREPLY[@]}"'
    assert subprocess.check_output(["bash", "-c", script, command("antrea-lab")], text=True) == "matrix\n"


@pytest.mark.parametrize("words", ["probe", "probe a", "exec a", "apply", "restart", "node remove"])
def test_a_missing_argument_is_an_error(words: str) -> None:
    done = CliRunner().invoke(main, words)
    assert (done.exit_code, "Error: Missing" in done.output) == (2, True)


def test_eval_of_a_failed_up_leads_away_from_the_users_cluster() -> None:
    done = CliRunner().invoke(main, "up --name never --nodes -1")
    assert done.exit_code == 1
    assert re.fullmatch(r"export KUBECONFIG=\S+/never/kubeconfig\n", done.stdout)


@pytest.mark.lab
@pytest.mark.timeout(600)
def test_the_demo_fits_80_columns_and_ends_with_what_to_try() -> None:
    words, variables = [command("antrea-lab"), "demo"], {**os.environ, "COLUMNS": "80"}
    text = subprocess.check_output(words, env=variables, stderr=subprocess.STDOUT, text=True)
    assert [line for line in text.splitlines() if len(line) > 80 or "…" in line or "\x1b" in line] == []
    assert "antrea-lab ui" in text.rpartition("▸")[2]
