"""Turn termination signals into exceptions, so that a command can delete what it has created."""

from __future__ import annotations

import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

_raised: list[BaseException] = []  # by the signal handlers of the current ``ending_in_order`` block


@contextmanager
def ending_in_order() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C inside this block, so that clean-up code runs."""

    def end(number: int, _frame: object) -> None:
        _raised.append(KeyboardInterrupt() if number == signal.SIGINT else SystemExit(128 + number))
        raise _raised[-1]

    try:
        with _handled_by(end):
            yield
    finally:
        _raised.clear()


def signals_ignored() -> AbstractContextManager[None]:
    """Let the clean-up code in this block finish, even if the user presses Ctrl-C again."""
    return _handled_by(signal.SIG_IGN)


@contextmanager
def _handled_by(handler: Callable[[int, object], None] | signal.Handlers) -> Iterator[None]:
    numbers = SIGNALS if threading.current_thread() is threading.main_thread() else ()  # others get none
    handled = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]  # respect nohup
    before = {number: signal.signal(number, handler) for number in handled}
    try:
        yield
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)


def pause(seconds: float) -> None:
    """Sleep between two polls, or raise the exception of a signal that should have ended the polling.

    Python discards the exception if the signal arrives during a finalizer, such as an HTTP response's.
    Clean-up code, which runs while an exception is being handled, is not interrupted again.
    """
    if _raised and sys.exception() is None:
        raise _raised.pop()
    time.sleep(seconds)
