"""An info object is written on changes, on heartbeats and after failures, and at no other time."""

import asyncio

import pytest

from client.errors import ApiError
from client.overwrite import keep_updated
from runtime.loopclock import loop_time

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize(
    "changed, errors, expected",
    [
        pytest.param((), {}, [0, 60], id="heartbeat"),
        pytest.param(range(9, 100), {}, [0, 10, 70], id="change"),
        pytest.param((), {0: 500, 5: 500}, [0, 5, 10, 70], id="retry"),
        pytest.param(range(69, 100), {0: 404}, [0, 60, 70], id="missing CRD"),
        pytest.param(range(9, 12), {10: 504}, [0, 10, 15, 75], id="change undone during a failed write"),
    ],
)
async def test_times_of_writes(changed, errors, expected, caplog):
    started, writes = loop_time(), []

    def now():
        return round(loop_time() - started)

    async def write():
        writes.append(now())
        if now() in errors:
            raise ApiError(errors[now()], "", "failed")

    with pytest.raises(TimeoutError):
        async with asyncio.timeout(99):
            await keep_updated("info", write, lambda: str(now() in changed), poll=2, heartbeat=59.9, retry=5)
    assert writes == expected
    assert ("retrying in 59.9 s" in caplog.text) == (404 in errors.values())
