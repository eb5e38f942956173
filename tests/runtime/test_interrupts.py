"""A signal ends a command wherever it arrives, and the command can still clean up."""

import io
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from antctl.kube.client import poll
from runtime.interrupts import ending_in_order, pause


class SignalledResponse(io.RawIOBase):
    def close(self):
        signal.raise_signal(signal.SIGTERM)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_a_signal_during_a_finalizer_ends_the_next_wait():
    with ending_in_order():
        SignalledResponse()
        with pytest.raises(SystemExit, match="143"):
            pause(0)


def test_command_also_runs_outside_the_main_thread():
    with ThreadPoolExecutor() as pool:
        assert pool.submit(ending_in_order()(lambda: "done")).result() == "done"


def test_clean_up_code_and_later_commands_can_wait():
    with ending_in_order():
        try:
            signal.raise_signal(signal.SIGTERM)
        except SystemExit:
            assert poll(iter([False, True]).__next__, 600)
    assert poll(iter([False, True]).__next__, 600)
