"""Garbage collections stay short. In a process of its own: the settings are the interpreter's."""

import gc
import subprocess
import sys
from contextlib import ExitStack

import pytest

from runtime import garbage

REPLACING = """
import asyncio, gc
from runtime.pace import Pace
from runtime import garbage

async def main():
    things = [[] for _ in range(100_000)]
    garbage.configure_gc()
    young = 0
    for number in range(len(things)):
        things[number] = []
        if number % 500 == 0:
            await Pace().yield_to_loop()
            young = max(young, len(gc.get_objects()))
    print(young)

asyncio.run(main())
"""
PASSING = """
import gc
from runtime import garbage

garbage.configure_gc()
counts = [(number, number) for number in range(100_000)]
gc.collect()
gc.callbacks.append(lambda phase, info: phase == "stop" and print(info["generation"]))
for number in range(len(counts)):
    counts[number] = (number, 1)
    if number % 5_000 == 4_999:
        garbage.between_slices()
gc.callbacks.clear()
"""


def test_objects_that_replace_old_ones_do_not_pile_up_for_one_collection() -> None:
    most = int(subprocess.run([sys.executable, "-c", REPLACING], capture_output=True, check=True).stdout)
    assert most < 20_000


def test_objects_that_come_and_go_cause_no_walk_through_the_long_lists_that_stay() -> None:
    said = subprocess.run([sys.executable, "-c", PASSING], capture_output=True, check=True, text=True).stdout
    assert said.split().count("1") >= 20
    assert "2" not in said.split()


def test_collection_resumes_when_the_last_overlapping_pause_ends() -> None:
    with ExitStack() as first:
        first.enter_context(garbage.paused())
        with garbage.paused():
            first.close()
            assert not gc.isenabled()
    assert gc.isenabled()


def test_collection_resumes_after_a_failed_load() -> None:
    with pytest.raises(OSError), garbage.loading():
        raise OSError
    assert gc.isenabled()
