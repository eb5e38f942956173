"""Check the controller's watch streams against a model, under faults. See tests/README.md."""

from __future__ import annotations

import argparse
import asyncio
import secrets
import shutil
import tempfile
from contextlib import AsyncExitStack
from pathlib import Path

from tests.watchcheck.checker import ROUNDS_PER_FAULT, start


async def check(directory, seed, seconds, rounds_per_fault=ROUNDS_PER_FAULT):
    async with AsyncExitStack() as stack:
        checker = await start(stack, directory, seed)
        await checker.run(seconds, rounds_per_fault)
    print("No violation:", ", ".join(f"{count:,} {name}" for name, count in checker.counts.most_common()))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1 << 32))
    parser.add_argument("--rounds-per-fault", type=int, default=ROUNDS_PER_FAULT, help="rounds of writes")
    options = parser.parse_args()
    if not options.minutes >= 0:  # also refuses nan
        parser.error("--minutes must be 0 or more")
    logs = Path(tempfile.mkdtemp(prefix="watch-check-"))
    print(f"Seed {options.seed}. After a failure, the logs stay in {logs}.", flush=True)
    asyncio.run(check(logs, options.seed, 60 * options.minutes, options.rounds_per_fault))
    shutil.rmtree(logs)
