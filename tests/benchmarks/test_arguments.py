"""Benchmarks refuse invalid arguments before they start to measure."""

import signal

import pytest

from benchmarks import common


@pytest.fixture(autouse=True)
def restore_sigterm_handler():
    handler = signal.getsignal(signal.SIGTERM)
    yield
    signal.signal(signal.SIGTERM, handler)


@pytest.mark.parametrize(
    "argument",
    ["--seconds=0", "--seconds=-1", "--seconds=nan", "--seconds=inf", "--n=0", "--json=.", "--json=no/file"],
)
def test_an_invalid_argument_is_refused(argument, capsys):
    parser = common.parser("", [])
    parser.add_argument("--seconds", type=common.duration)
    parser.add_argument("--n", type=common.count)
    assert parser.parse_args(["--seconds=0.5", "--json=file"]).seconds == 0.5
    with pytest.raises(SystemExit):
        parser.parse_args([argument])
    assert f"{argument.partition('=')[0]}: must be" in capsys.readouterr().err
