"""Run a lab under random faults and churn. Exits with 1 if a guarantee was violated.

See docs/reference/chaos.md.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import signal
import sys
import tempfile
from pathlib import Path

from lab.errors import LabError
from tests.chaos import schedule
from tests.chaos.cluster import running_cluster
from tests.chaos.report import Report
from tests.chaos.run import run


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="selects the faults and their order (default: 1)")
    parser.add_argument("--minutes", type=float, default=60, help="how long episodes start (default: 60)")
    parser.add_argument("--faults", nargs="+", choices=schedule.TARGETS, help="use only these kinds")
    parser.add_argument("--replay", nargs="+", metavar="EPISODE", help="run these episodes of an earlier run")
    parser.add_argument("--list", type=int, metavar="N", help="print the first N episodes and exit")
    parser.add_argument("--output", type=Path, help="the directory for results (default: a temporary one)")
    modes = parser.add_mutually_exclusive_group()
    for mode, text in (
        (schedule.Mode.NO_ENCAP, "use the traffic mode noEncap"),
        (schedule.Mode.BRIDGING, "take primary addresses from an IPPool; omit Egress"),
        (schedule.Mode.MULTICLUSTER, "add a second cluster; omit BGP"),
    ):
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=text)
    parser.set_defaults(mode=schedule.Mode.DEFAULT)
    options = parser.parse_args(argv)
    if not options.minutes >= 0:  # also refuses nan, with which the run would never end
        parser.error("--minutes must be 0 or more")
    try:
        replayed = [schedule.Episode.parse(text) for text in options.replay or ()]
    except ValueError as error:
        parser.error(f"--replay: {error}")
    kinds = options.mode.kinds
    for kind in [*(options.faults or ()), *(fault.kind for each in replayed for fault in each.faults)]:
        if kind not in kinds:
            parser.error(f"the fault {kind} works only with --multicluster")
    if not all(map(options.mode.has_targets_of, replayed)):
        parser.error("--replay: antrea-bgp does not run with --multicluster")
    drawn = schedule.episodes(options.seed, options.faults or kinds)
    episodes = replayed or filter(options.mode.has_targets_of, drawn)
    if options.list is not None:
        print(*itertools.islice(episodes, max(0, options.list)), sep="\n")
        return 0
    output = options.output or Path(tempfile.mkdtemp(prefix="antrea-chaos-results-"))
    report = Report(output / "events.jsonl")
    try:
        output.mkdir(parents=True, exist_ok=True)
        report.log(f"seed {options.seed}, {options.minutes:g} minutes; results and logs go to {output}")
    except OSError as error:
        parser.error(f"--output must be a writable directory: {error}")
    signal.signal(signal.SIGINT, signal.default_int_handler)  # shells ignore it for background jobs
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        with running_cluster(output, options.mode) as cluster:
            report.log(f"the lab {cluster.lab.name} is up")
            asyncio.run(run(cluster, episodes, options.minutes * 60, report, lasting_outages=not replayed))
    except* (LabError, KeyboardInterrupt) as errors:
        report.add_violation(f"the run ended early: {str(errors.exceptions[0]) or 'interrupted'}")
    report.finish()
    return 1 if report.violations else 0


if __name__ == "__main__":
    sys.exit(main())
