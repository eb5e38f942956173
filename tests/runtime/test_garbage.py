"""Garbage collections stay short. In a process of its own: the settings are the interpreter's."""

import subprocess
import sys

REPLACING = """
import asyncio, gc
from apiserver.pace import Pace
from runtime import garbage

async def main():
    things = [[] for _ in range(100_000)]
    garbage.keep_collections_short()
    young = 0
    for number in range(len(things)):
        things[number] = []
        if number % 500 == 0:
            await Pace().rest()
            young = max(young, len(gc.get_objects()))
    print(young)

asyncio.run(main())
"""


def test_objects_that_replace_old_ones_do_not_pile_up_for_one_collection() -> None:
    most = int(subprocess.run([sys.executable, "-c", REPLACING], capture_output=True, check=True).stdout)
    assert most < 20_000
