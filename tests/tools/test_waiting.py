"""``wait_until`` and ``eventually``."""

import asyncio
import threading
import time

import pytest

from tests.support.waiting import eventually, wait_until


@pytest.fixture(params=["wait_until", "eventually"])
def wait(request):
    if request.param == "wait_until":
        return wait_until
    return lambda *arguments, **options: asyncio.run(eventually(*arguments, **options))


def returning(*results):
    """Return a probe that returns or raises each result in turn."""
    remaining = list(results)

    def probe():
        if isinstance(result := remaining.pop(0), Exception):
            raise result
        return result

    return probe


def test_wait_returns_the_first_true_result(wait):
    assert wait(returning(None, [], "first", "second"), lambda: pytest.fail("no failure")) == "first"


@pytest.mark.parametrize("expected", [None, False, [], 2])
def test_wait_with_equals_skips_other_true_results(wait, expected):
    assert wait(returning("other", expected), equals=expected) == expected


@pytest.mark.parametrize("what", ["two Pods run", lambda: "two Pods run"])
def test_timeout_reports_the_condition_and_the_last_result(wait, what):
    with pytest.raises(AssertionError, match="expected 2, last got 1\ntwo Pods run"):
        wait(lambda: 1, what, equals=2, timeout=0.001)


def test_only_listed_exceptions_are_ignored(wait):
    with pytest.raises(ValueError, match="unexpected"):
        wait(returning(KeyError(), ValueError("unexpected"), True), ignoring=KeyError)


def test_ignored_exception_becomes_the_cause_of_a_timeout(wait):
    error = KeyError()
    with pytest.raises(AssertionError) as raised:
        wait(returning(error), ignoring=KeyError, timeout=0)
    assert raised.value.__cause__ is error


def test_explicit_interval_separates_probes(wait):
    began = time.monotonic()
    wait(returning(False, True), interval=0.05)
    assert time.monotonic() - began >= 0.04


def test_wait_until_rejects_a_coroutine():
    with pytest.raises(TypeError, match="await eventually"):
        wait_until(lambda: asyncio.sleep(0))


async def test_eventually_awaits_a_coroutine():
    probe = returning(0, 1)
    assert await eventually(lambda: asyncio.sleep(0, probe())) == 1


async def test_probe_leaves_the_event_loop_only_with_in_thread():
    assert await eventually(threading.get_ident) == threading.get_ident()
    assert await eventually(threading.get_ident, in_thread=True) != threading.get_ident()
