"""The command line; see the package's docstring."""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

from tests.cluster import prepare
from tests.cluster.antrea import bed, results, settings
from tests.cluster.machine import MachineError
from tests.cluster.suite import SuiteError
from tests.kubernetes.binaries import Unavailable

# These cases cannot pass, and would wait for minutes or break the cluster. See docs/reference/conformance.md.
EXCLUDED = (
    "TestAntreaIPAM/testAntreaIPAMOVSFlowReplay",
    "TestConnectivity/testOVSFlowReplay",
    "TestNodePortLocal/testNPLAddPod",
    "TestNodePortLocal/testNPLMultiplePodsAgentRestart",
    "TestNodePortLocal/testNPLChangePortRangeAgentRestart",
)


def parse_arguments(arguments: list[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.cluster.antrea")
    parser.add_argument("results", type=Path, help="the directory in which results accumulate")
    parser.add_argument(
        "--upstream", type=Path, metavar="PROGRAM", help="the compiled test/e2e; without it, only summarize"
    )
    parser.add_argument(
        "--focus", default="Test", metavar="TEST[/SUBTEST]", help="regular expressions for the tests to run"
    )
    parser.add_argument("--all", action="store_true", help="also run the cases that cannot pass here")
    parser.add_argument("--again", action="store_true", help="also run tests that already have a result")
    parser.add_argument("--minutes", type=int, default=90, help="the time limit of each top-level test")
    options = parser.parse_args(arguments)
    if options.upstream and not (options.upstream.is_file() and os.access(options.upstream, os.X_OK)):
        parser.error(f"{options.upstream} is not an executable file: pass Antrea v2.7.0's compiled test/e2e")
    return options


def run_suite(options: argparse.Namespace) -> None:
    """Run the selected tests. Those for bridging mode run last, in a second cluster."""
    program = options.upstream.resolve()
    with bed.start(program) as cluster:
        selected = cluster.list_tests(options.focus.partition("/")[0])
        tests = [test for test in selected if options.again or not results.is_complete(options.results, test)]
        bridging = [test for test in tests if settings.needs_bridging(test)]
        run_tests(cluster, [test for test in tests if test not in bridging], options)
    if bridging:
        with bed.start(program, bridging=True) as cluster:
            run_tests(cluster, bridging, options)


def run_tests(cluster: bed.Bed, tests: list[str], options: argparse.Namespace) -> None:
    subtests = options.focus.partition("/")[2]
    for test in tests:
        started = datetime.now(UTC)
        log = options.results.resolve() / test / f"{started:%Y-%m-%d-%H%M%S}" / results.RUNNING
        log.parent.mkdir(parents=True)
        excluded = [case for case in EXCLUDED if case.startswith(f"{test}/") and not options.all]
        cluster.run(test, subtests, "|".join(excluded), options.minutes, log)
        if not subtests:
            results.record_excluded(log, excluded)
        counts = Counter(results.parse(test, log.read_text(errors="replace")).values())
        log.rename(log.with_name(results.PARTIAL if subtests else results.FULL))
        outcome = ", ".join(f"{count} {state}" for state, count in sorted(counts.items()))
        print(f"{test}: {outcome} in {(datetime.now(UTC) - started).seconds} s", file=sys.stderr, flush=True)


def main() -> None:
    options = parse_arguments()
    if options.upstream:
        if (reason := prepare.why_not()) is not None:
            sys.exit(reason)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # unwinds, which removes the cluster
        try:
            run_suite(options)
        except (Unavailable, MachineError, SuiteError) as problem:
            sys.exit(str(problem))
        except KeyboardInterrupt:
            sys.exit(130)
    cases = results.read(options.results)
    if not cases:
        sys.exit(f"{options.results} has no results: run the suite with --upstream PROGRAM")
    print(results.summarize(cases))
    sys.exit("failed" in cases.values())


if __name__ == "__main__":
    main()
