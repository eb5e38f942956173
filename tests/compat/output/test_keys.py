"""JSON output has every key that a release printed for the same input, with the same type."""

from __future__ import annotations

import re
import shutil
import sys
from functools import partial
from pathlib import Path

import pytest

from tests.compat.output import keys, record
from tests.compat.output.scenarios import AGENT_CONFIG, SCENARIOS, running
from tests.compat.releases import RELEASES
from tests.support import release
from tests.support.periods import lab_configs
from tests.support.waiting import wait_until

PROGRAMS = Path(sys.executable).parent
NOT_RECORDED = {
    "antctl get fqdncache",  # needs a DNS server; tests/agent/localapi/test_paths.py reads its keys
    "antctl trace-packet",  # prints text in every format
}


def test_commands_on_manifests_print_the_released_keys() -> None:
    with running(SCENARIOS["manifests"], PROGRAMS) as run:
        for command in SCENARIOS["manifests"].commands:
            done = run(command)
            assert keys.lost(keys.recorded().get(command, ()), keys.keys_of(done.stdout)) == [], done


@pytest.mark.lab
@pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")
@pytest.mark.skipif(not Path("/usr/sbin/bird").exists(), reason="BIRD is not installed")
@pytest.mark.parametrize("name", ["cluster", "clusterset"])
def test_commands_in_a_lab_print_the_released_keys(name: str) -> None:
    scenario = SCENARIOS[name]

    def lost(command: str) -> list[str]:
        if found := keys.lost(keys.recorded().get(command, ()), keys.keys_of(run(command).stdout)):
            run(scenario.preparation[-1])  # the aggregator forgets idle flows
        return found

    with lab_configs(AGENT_CONFIG) as configs:
        options = [f"--{option.replace('_', '-')} '{path}'" for option, path in configs.items()]
        with running(scenario, PROGRAMS, *options) as run:
            for command in scenario.commands:
                wait_until(partial(lost, command), command, equals=[], timeout=60)


def test_every_command_with_json_output_is_in_a_scenario() -> None:
    reference = "\n".join(path.read_text() for path in release.CHECKOUT.glob("docs/reference/antctl/*.md"))
    sections = re.split(r"^#+ ", reference, flags=re.MULTILINE)
    documented = {each.partition("\n")[0] for each in sections if re.search(r"--output .*json", each)}
    commands = "\n".join(command for each in SCENARIOS.values() for command in each.commands)
    assert {name for name in documented if f"{name} " not in commands} == NOT_RECORDED


def test_every_recorded_command_still_runs() -> None:
    assert keys.recorded().keys() <= {command for each in SCENARIOS.values() for command in each.commands}


def test_record_has_what_the_latest_release_prints() -> None:
    *_, latest = RELEASES.values()
    if reason := release.why_not(latest):
        pytest.skip(reason)
    printed = record.released_keys(latest, SCENARIOS["manifests"])
    assert any(printed.values())
    for command, found in printed.items():
        assert found <= set(keys.recorded().get(command, ())), command


@pytest.mark.parametrize(
    "current, expected",
    [
        ('[{"port": 1, "note": "", "new": 1}]', []),
        ('[{"port": 1}]', ["[].note str?"]),
        ('[{"port": "1", "note": ""}]', ["[].port int"]),
        ('[{"port": 1, "note": ""}, {"port": null}]', ["[].port int"]),
        ('[{"port": 1, "note": ""}, {"portRanges": "TCP"}]', ["[].port int"]),
        ("", [". list", "[] dict", "[].note str?", "[].port int"]),
    ],
)
def test_planted_change_is_reported_only_if_it_breaks_a_reader(current: str, expected: list[str]) -> None:
    released = keys.keys_of('[{"port": 1}, {"port": 2, "note": ""}]')
    assert keys.lost(released, keys.keys_of(current)) == expected
