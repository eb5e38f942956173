"""The framing of worker messages, and the client's handling of workers that fail."""

from __future__ import annotations

import io
from contextlib import closing
from pathlib import Path

import pytest

from runtime import worker

PROGRAM = """
import sys, time
from runtime import worker

ACTIONS = {"exit": sys.exit, "hang": lambda: time.sleep(600), "greet": lambda: "hello "}
worker.serve(lambda name, action: ACTIONS[action]() + name, with_setup=str.upper)
"""


@pytest.fixture
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    (tmp_path / "example_worker.py").write_text(PROGRAM)
    monkeypatch.syspath_prepend(tmp_path)
    return "example_worker"


@pytest.mark.parametrize("size", [0, 70_000])
def test_uncopied_bytes_are_an_ordinary_frame(size: int) -> None:
    file, data = io.BytesIO(), b"x" * size
    worker.send_bytes(file, data)
    assert worker.receive(io.BytesIO(file.getvalue()), bytes) == data
    assert worker.receive_bytes(io.BytesIO(file.getvalue())) == data


def test_a_truncated_frame_is_an_error() -> None:
    data = worker.frame(["a", 1])
    for length in range(len(data)):
        with pytest.raises(EOFError):
            worker.receive(io.BytesIO(data[:length]), object)


def test_a_worker_that_exits_is_replaced_and_set_up_again(module: str) -> None:
    with closing(worker.WorkerClient(module, 120, setup="a")) as client:
        with pytest.raises(EOFError):
            client.call("exit", str)
        assert client.call("greet", str) == "hello A"


def test_a_hung_worker_times_out(module: str) -> None:
    with closing(worker.WorkerClient(module, 0.1, setup="a")) as client, pytest.raises(TimeoutError):
        client.call("hang", str)
