"""How often connections are remembered."""

import asyncio
from unittest import mock

import pytest

from agent.datapath.pipeline import restoration


@pytest.mark.parametrize(
    ("connections", "seconds", "pause"),
    [(10, 0.001, 1), (10, 0.5, 1), (100_000, 0.5, 50)],
    ids=["few", "few, on a stalled machine", "many"],
)
async def test_only_a_large_table_makes_snapshots_rare(connections, seconds, pause):
    clock = mock.Mock(**{"time.side_effect": [0, seconds]})
    timers = mock.Mock(
        get_running_loop=lambda: clock, sleep=mock.AsyncMock(side_effect=asyncio.CancelledError)
    )
    with (
        mock.patch.object(restoration, "asyncio", timers),
        mock.patch.object(restoration.unixctl, "call", return_value="\n" * connections),
        pytest.raises(asyncio.CancelledError),
    ):
        await restoration.Restoration("vswitchd.ctl")._snapshots()
    timers.sleep.assert_awaited_once_with(pytest.approx(pause))
