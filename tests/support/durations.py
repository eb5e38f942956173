"""Update .ci/durations.json from the tiers' JUnit reports, and print each part's estimated time.

python -m tests.support.durations REPORT...
"""

from __future__ import annotations

import json
import math
import sys
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.parts import CORE, DURATIONS, Durations, divide, estimate, read_durations


def read_report(path: Path) -> Durations:
    """Return each batch's share of the tier's elapsed time, in which several workers may have run."""
    try:
        [suite] = ElementTree.parse(path).iter("testsuite")
    except (ElementTree.ParseError, ValueError) as error:
        sys.exit(f"{path} is not a report of pytest: {error}. Delete it, or run its tier again.")
    seconds, not_passed = defaultdict[str, float](float), dict[str, int]()
    for case in suite.iter("testcase"):
        properties = {each.attrib["name"]: each.attrib["value"] for each in case.iter("property")}
        if batch := properties.get("batch"):
            seconds[batch] += float(case.attrib["time"])
            not_passed.setdefault(batch, int(properties["batch_size"]))
            if not any(child.tag in ("failure", "error", "skipped") for child in case):
                not_passed[batch] -= 1
    for batch, count in not_passed.items():
        if count:
            print(f"not recorded, because {count} of its tests failed or did not run: {batch}")
            del seconds[batch]
    total = sum(float(case.attrib["time"]) for case in suite.iter("testcase"))
    scale = float(suite.attrib["time"]) / (total or 1)
    return {batch: math.ceil(seconds[batch] * scale) for batch in seconds}


def has_file(batch: str, root: Path) -> bool:
    file = batch.partition(" ")[2]
    return file == CORE or (root / file).exists()


def main(reports: list[str]) -> None:
    durations = read_durations(Path())
    for report in reports:
        durations |= read_report(Path(report))
    durations = {batch: seconds for batch, seconds in durations.items() if has_file(batch, Path())}
    temporary = DURATIONS.with_suffix(".new")
    try:
        temporary.write_text(json.dumps(durations, indent=2, sort_keys=True) + "\n")
        temporary.replace(DURATIONS)
    finally:
        temporary.unlink(missing_ok=True)
    print(f"read {', '.join(reports) or 'no report: `make test-rest` writes them'}")
    for number, part in divide(durations).items():
        print(f"part {number} and the core: {estimate(part) / 60:.0f} minutes")


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (OSError, pytest.UsageError) as error:
        sys.exit(f"Failed to update {DURATIONS}: {error}")
