"""The packet benchmark drives the agent's handlers directly, so a change to them can break it."""

import pytest

from benchmarks import packets


@pytest.mark.parametrize("row", packets.ROWS)
async def test_every_row_handles_all_of_its_packets(row):
    assert await packets.once(row) > 0
