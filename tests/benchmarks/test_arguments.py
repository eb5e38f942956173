"""Benchmarks refuse invalid arguments before they start to measure."""

import signal
import sys

import pytest

from benchmarks import common, compare


@pytest.fixture(autouse=True)
def restore_handlers():
    handler, hook = signal.getsignal(signal.SIGTERM), sys.excepthook
    yield
    signal.signal(signal.SIGTERM, handler)
    sys.excepthook = hook


@pytest.mark.parametrize(
    "argument",
    [
        *(f"--seconds={value}" for value in ("0", "-1", "nan", "inf", "5s")),
        *("--n=0", "--n=1.5", "--json=.", "--json=no/file", "--data=/etc/hosts", "--data=/etc/hosts/new"),
    ],
)
def test_an_invalid_argument_is_refused(argument, capsys):
    parser = common.parser("", [])
    parser.add_argument("--seconds", type=common.duration)
    parser.add_argument("--n", type=common.count)
    parser.add_argument("--data", type=common.directory)
    assert parser.parse_args(["--seconds=0.5", "--json=file", "--data=new/new"]).seconds == 0.5
    with pytest.raises(SystemExit):
        parser.parse_args([argument])
    assert f"{argument.partition('=')[0]}: must be" in capsys.readouterr().err


def test_compare_accepts_a_row_as_its_help_spells_it_and_refuses_a_typo_beside_it(monkeypatch):
    monkeypatch.setattr(sys, "argv", ["compare", "HEAD", "--only=layer7: HTTP (slow)", "--only=typo"])
    with pytest.raises(SystemExit, match="--only typo: no such row"):
        compare.main()


def test_a_compared_revision_may_lack_a_row(monkeypatch):
    monkeypatch.setenv(common.COMPARING, "1")
    assert common.chosen(["old"], ["old", "new"]) == ["old"]
