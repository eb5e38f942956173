"""The schedule is reproducible, complete, and spares the processes whose memory is measured."""

import itertools
import re
import shlex
from pathlib import Path

import pytest

from tests.chaos.__main__ import main
from tests.chaos.schedule import LONG_LIVED, TARGETS, Episode, Fault, can_overlap, episodes
from tests.chaos.verdicts import expected_restarts

PAGE = (Path(__file__).parents[2] / "docs" / "reference/chaos.md").read_text()


def first(count: int, seed: int = 1) -> list[Episode]:
    return list(itertools.islice(episodes(seed, TARGETS), count))


def test_the_seed_determines_the_schedule() -> None:
    assert first(50) == first(50) != first(50, seed=2)


def test_each_round_has_every_kind() -> None:
    kinds = [episode.faults[0].kind for episode in first(2 * len(TARGETS))]
    assert set(kinds[: len(TARGETS)]) == set(kinds[len(TARGETS) :]) == set(TARGETS)


def test_only_the_selected_kinds_occur() -> None:
    selected = itertools.islice(episodes(1, ["kill", "freeze"]), 50)
    assert {fault.kind for episode in selected for fault in episode.faults} == {"kill", "freeze"}


def test_a_clusterset_has_no_bgp_speaker_to_kill(capsys: pytest.CaptureFixture[str]) -> None:
    for mode, is_killed in ("--no-encap", True), ("--multicluster", False):
        assert main([mode, "--faults", "kill", "--list", "50"]) == 0
        assert ("antrea-bgp" in capsys.readouterr().out) == is_killed


def test_measured_processes_are_never_restarted() -> None:
    faults = [Fault(kind, target) for kind, targets in TARGETS.items() for target in targets]
    assert [fault for fault in faults for process in LONG_LIVED if expected_restarts(fault, process)] == []


def test_a_printed_episode_can_be_replayed() -> None:
    assert [Episode.parse(str(episode)) for episode in first(200)] == first(200)


@pytest.mark.parametrize(
    ("text", "possible"),
    [
        ("full-disk:node-2,kill:node-2/antrea-agent", True),
        ("ovs-gone:node-2,ovs-gone:node-3", True),
        ("ovs-gone:node-2,ovs-gone:node-2", False),
        ("power-off:node-2,cut-underlay:node-2", False),
        ("cut-underlay:node-2,reboot:node-2", False),
        ("stop:node-2/antrea-agent,change-address:node-2", True),
        ("stop:api,drain:node-2", False),
        ("freeze:api,kill:api", False),
        ("stop:api,rollback:antrea-controller", False),
    ],
)
def test_overlapping_faults_do_not_end_each_other(text: str, possible: bool) -> None:
    assert can_overlap(*Episode.parse(text).faults) == possible


@pytest.mark.parametrize(
    ("text", "nodes"),
    [
        ("power-off:node-2", ["node-1", "node-3"]),
        ("stop:node-3/antrea-agent,cut-management:node-1", ["node-2"]),
        ("cut-api:antrea-controller,cordon:node-1", ["node-1", "node-2", "node-3"]),
        ("cut-api:antrea-controller,freeze:antrea-controller-1", []),
        ("stop:api", []),
    ],
)
def test_nodes_without_a_fault_must_apply_changes_if_a_controller_can(text: str, nodes: list[str]) -> None:
    assert Episode.parse(text).unaffected_nodes == nodes


def test_some_episodes_outlast_the_longest_timeout() -> None:
    assert max(episode.seconds for episode in first(100)) > 180


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("--replay=full-disk:node-9", "full-disk has no target 'node-9'; choose from node-2"),
        ("--replay=clock-jump:antrea-controller", "clock-jump needs an offset"),
        ("--replay=stop:api:30", "stop takes no offset"),
        ("--replay=stop:api@-5", "whole seconds, not '-5'"),
        ("--minutes=nan", "--minutes must be 0 or more"),
    ],
)
def test_a_bad_argument_is_rejected(capsys: pytest.CaptureFixture[str], argument: str, message: str) -> None:
    with pytest.raises(SystemExit):
        main(["--list", "1", argument])
    assert message in capsys.readouterr().err


def test_a_file_is_rejected_as_the_output_directory(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--output", __file__])
    assert "--output must be a writable directory" in capsys.readouterr().err


def test_the_manual_lists_every_fault_and_its_options_work(capsys: pytest.CaptureFixture[str]) -> None:
    assert [kind for kind in TARGETS if f"`{kind}`" not in PAGE] == []
    examples = re.findall(r"CHAOS_ARGS='(.*?)'", PAGE)
    assert examples
    for arguments in examples:
        assert main([*shlex.split(arguments), "--list", "1"]) == 0
        assert Episode.parse(capsys.readouterr().out.strip()).faults
