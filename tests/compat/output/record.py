"""Add the JSON keys that a release prints to released-keys.json. The labs need root.

python -m tests.compat.output.record COMMIT [SCENARIO...]
"""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.compat.output import keys
from tests.compat.output.scenarios import AGENT_CONFIG, SCENARIOS, Run, Scenario, running
from tests.support import release
from tests.support.waiting import wait_until


def settled_keys(scenario: Scenario, run: Run) -> dict[str, set[str]]:
    """Run all commands until two rounds in a row print the same keys."""
    rounds: list[dict[str, set[str]]] = [{}]

    def is_settled() -> bool:
        for command in scenario.preparation:  # the aggregator forgets idle flows
            run(command)
        printed = {command: run(command).stdout for command in scenario.commands}
        # An old release prints its help for a command that it lacks.
        rounds.append(
            {command: keys.keys_of("" if "Usage:" in text else text) for command, text in printed.items()}
        )
        return rounds[-1] == rounds[-2]

    wait_until(is_settled, timeout=300)
    return rounds[-1]


def released_keys(commit: str, scenario: Scenario) -> dict[str, set[str]]:
    with TemporaryDirectory() as directory:
        programs = release.Installation(Path(directory), release.source(commit)).commands
        with running(scenario, programs, f"--agent-config {shlex.quote(str(AGENT_CONFIG))}") as run:
            return settled_keys(scenario, run)


def main(commit: str, *names: str) -> None:
    record = keys.recorded()
    for name in names or SCENARIOS:
        for command, found in released_keys(commit, SCENARIOS[name]).items():
            print(f"{len(found):4} keys: {command}")
            record[command] = sorted(found.union(record.get(command, ())))
    keys.RECORD.write_text(json.dumps(record, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
