"""Read and summarize a directory of results.

Each run of a top-level test has a directory TEST/TIME. Its log is ``running.log`` until the run ends,
and then ``full.log``, or ``partial.log`` if only some subtests were selected.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path

RUNNING, FULL, PARTIAL = "running.log", "full.log", "partial.log"
STATES = {"PASS": "passed", "FAIL": "failed", "SKIP": "skipped"}
# With -test.v=test2json, Go starts its own lines with the byte 0x16.
_EVENT = re.compile(r"\x16(?:=== RUN|\s*--- (PASS|FAIL|SKIP):) +(\S+)")
# The first pattern that matches the name of a top-level test gives its group.
GROUPS = {
    "AntreaPolicy": "AntreaPolicy|FQDN|ClusterGroup|Group",
    "Proxy": "Proxy|ClusterIP|NodePortAnd|NodePortWindows",
    "Basic": "Basic|Batch|Reconcile|CleanStale|OpenAPI",
    "Bandwidth": "Bandwidth|BenchmarkBandwidth",
    "FlowAggregator": "Flow",
    "IPAM": "AntreaIPAM|SecondaryNetworkIPAM",
    "NodeNetworkPolicy": "AntreaNodeNetworkPolicy",
    "SupportBundle": "SupportBundle",
    "TLS": "AntreaApiserverTLS",
}


def parse(test: str, log: str) -> dict[str, str]:
    """Return the state of each case in the log of a top-level test.

    A case is a test without subtests, or a test that failed although none of its subtests did.
    A test that never ended, for example after a timeout, has failed.
    """
    states = {test: "failed"}
    for word, name in _EVENT.findall(log):
        states[name] = STATES.get(word, "failed")
    cases = {}
    for name, state in states.items():
        below = {states[other] for other in states if other.startswith(f"{name}/")}
        if not below or (state == "failed" and "failed" not in below):
            cases[name] = state
    return cases


def record_excluded(log: Path, cases: Iterable[str]) -> None:
    """Append the cases that were not run to a log, so that they count as failed."""
    with log.open("a") as file:
        file.writelines(f"\x16--- FAIL: {case} (not run without --all)\n" for case in cases)


def is_complete(directory: Path, test: str) -> bool:
    return any((directory / test).glob(f"*/{FULL}"))


def read(directory: Path) -> dict[str, str]:
    """Return the cases of each test's last full run, updated by later partial runs."""
    tests: defaultdict[str, dict[str, str]] = defaultdict(dict)
    for log in sorted([*directory.glob(f"*/*/{FULL}"), *directory.glob(f"*/*/{PARTIAL}")]):
        test = log.parents[1].name
        cases = parse(test, log.read_text(errors="replace"))
        if log.name == FULL:
            tests[test] = cases
            continue
        # A test whose setup failed earlier is no longer a case once its subtests have run.
        for parent in list(tests[test]):
            if any(name.startswith(f"{parent}/") for name in cases):
                del tests[test][parent]
        for name, state in cases.items():
            # Go reports a test as passed when the focus selects none of its subtests.
            if state == "failed" or not any(other.startswith(f"{name}/") for other in tests[test]):
                tests[test][name] = state
    return {name: state for cases in tests.values() for name, state in cases.items()}


def group_of(case: str) -> str:
    test = case.partition("/")[0].removeprefix("Test")
    return next((group for group, pattern in GROUPS.items() if re.match(pattern, test)), test)


def summarize(cases: Mapping[str, str]) -> str:
    """Return a Markdown table of the groups, followed by the failed cases."""
    groups: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for name, state in cases.items():
        groups[group_of(name)][state] += 1
    lines = ["| group | passed | failed | skipped |", "|---|---|---|---|"]
    for group, counts in [*sorted(groups.items()), ("total", Counter(cases.values()))]:
        lines.append(f"| {group} | {counts['passed']} | {counts['failed']} | {counts['skipped']} |")
    return "\n".join(lines + [f"failed: {name}" for name, state in cases.items() if state == "failed"])
