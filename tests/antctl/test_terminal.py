"""antctl in a terminal of 80 columns, and in a pipe."""

from __future__ import annotations

import contextlib
import os
import termios
from collections.abc import Iterator

import pytest

from antctl import main
from antctl.commands.networkpolicy import table
from antctl.output.terminal import wrapped
from tests.antctl.test_recordings import recorded


@contextlib.contextmanager
def terminal(columns: int) -> Iterator[None]:
    master, slave = os.openpty()
    termios.tcsetwinsize(slave, (24, columns))
    with open(master), open(slave, "w") as screen, contextlib.redirect_stdout(screen):
        yield


def test_a_wide_table_becomes_paragraphs_only_in_a_narrow_terminal() -> None:
    policies = recorded("r-np-json")
    piped = table(policies)
    assert len(piped.splitlines()) == len(policies) + 1
    with terminal(250):
        assert table(policies) == piped
    with terminal(80):
        narrow = table(policies)
    assert max(map(len, narrow.splitlines())) <= 80
    assert all(word in narrow for word in piped.split())


def test_sentences_are_broken_between_names() -> None:
    sentence = "  isolated by" + " K8sNetworkPolicy:shop/deny-all-ingress" * 4
    assert wrapped(sentence) == sentence
    with terminal(80):
        assert wrapped(sentence).split() == sentence.split()
        assert max(map(len, wrapped(sentence).splitlines())) <= 80


@pytest.mark.parametrize(
    "words", ["explain a", "traceflow -D web", "traceflow -S a", "what-if", "completion"]
)
def test_a_missing_argument_is_an_error(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["antctl", *words.split()]) == 1
    assert capsys.readouterr().err.startswith("Error: ")
