"""A pytest plugin that prevents two errors in a test's report, each of which would abort the whole run."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from runtime import garbage


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Pause garbage collection while pytest parses the source files of a traceback.

    In Python 3.11.2, ``ast.parse`` raises SystemError if a finalizer calls it too. An abandoned asyncio task
    does that when it logs its exception.
    """
    with garbage.paused():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable() -> Generator[None, object, object]:
    """Escape the surrogates that stand for undecodable bytes, because an xdist worker can send only UTF-8."""
    return _escape_surrogates((yield))


def _escape_surrogates(value: object) -> object:
    if isinstance(value, str):
        return value.encode(errors="backslashreplace").decode()
    if isinstance(value, dict):
        return {key: _escape_surrogates(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(map(_escape_surrogates, value))
    return value
