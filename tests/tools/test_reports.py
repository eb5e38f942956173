"""pytest reports a failed test and runs the remaining ones, whatever that test leaves behind."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

UNDECODABLE_BYTES = r"""
import logging, os

def test_fails():
    logging.error(os.fsdecode(b"log \xff"))
    raise ValueError(os.fsdecode(b"message \xff"))
"""

# The file is long, so that the next garbage collection starts while pytest parses it.
ABANDONED_TASK = f"""
import asyncio, gc
PADDING = {[0] * 20_000}

async def divide():
    task = asyncio.current_task()  # a reference cycle through the traceback
    return 1 / 0

async def abandon():
    await asyncio.wait([asyncio.create_task(divide())])

def test_fails():
    gc.set_threshold(10_000)
    gc.collect()
    asyncio.run(abandon())
    raise ValueError("message")
"""


@pytest.mark.parametrize(
    ("source", "message"),
    [(UNDECODABLE_BYTES, r"message \udcff"), (ABANDONED_TASK, "message")],
    ids=["undecodable bytes", "abandoned task"],
)
def test_failure_does_not_abort_the_run(tmp_path, source, message):
    (tmp_path / "test_a.py").write_text(f"{source}\ndef test_passes(): pass\n")
    plugins = ["--disable-plugin-autoload", "-p", "xdist.plugin", "-p", "tests.support.reports"]
    result = subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "-n1"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])},
        capture_output=True,
        text=True,
    )
    assert "1 failed, 1 passed" in result.stdout
    assert f"FAILED test_a.py::test_fails - ValueError: {message}\n" in result.stdout
