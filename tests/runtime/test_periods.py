"""The failure detection periods in the daemons' configuration files and in `--set`."""

from __future__ import annotations

import pytest
import yaml

from agent import config as agent_config
from agent.core.policies import heartbeat
from agent.features.egress.memberlist import timing
from agent.features.multicluster import probes
from antctl.errors import CommandError
from antctl.install.settings import Settings
from antctl.multicluster import settings as multicluster_settings
from client.leaderelection import election
from controller import config as controller_config
from multicluster import config as multicluster_config
from runtime.errors import ConfigurationError
from runtime.periods import GATEWAY, GOSSIP, HEARTBEAT, LEASE, PERIODS
from tests.support import periods

READERS = {
    LEASE: lambda path: controller_config.load(path, ()).config.leader_election.lease_seconds,
    HEARTBEAT: lambda path: agent_config.load(path).config.heartbeat_seconds,
    GOSSIP: lambda path: agent_config.load(path).config.memberlist.failure_seconds,
    GATEWAY: lambda path: agent_config.load(path).config.multicluster.failure_seconds,
}


@pytest.fixture
def write(tmp_path):
    def write(key, value):
        for name in reversed(key.split(".")):
            value = {name: value}
        (tmp_path / "config").write_text(yaml.safe_dump(value))
        return str(tmp_path / "config")

    return write


@pytest.mark.parametrize(
    ("period", "default"),
    [
        (LEASE, election.SECONDS),
        (HEARTBEAT, heartbeat.SILENCE),
        (GOSSIP, timing.DEAD),
        (GATEWAY, probes.FAILURE_TIMEOUT),
    ],
    ids=list(PERIODS),
)
def test_period_is_read_in_any_unit_and_defaults_when_empty(write, period, default):
    for text, seconds in {
        None: default,
        "": default,
        f"{default:g}s": default,
        "7000ms": 7,
        "0.5m": 30,
    }.items():
        assert READERS[period](write(period.key, text)) == pytest.approx(seconds)


@pytest.mark.parametrize("period", PERIODS.values(), ids=list(PERIODS))
def test_invalid_period_is_rejected_with_its_range(write, period):
    settings = Settings({})
    for text in ("0", "399ms", "61s", "-5s", "15", "15 s"):
        message = (
            f"{period.key} in .* is '{text}': write a duration from {period.default} to {period.longest}"
        )
        with pytest.raises(ConfigurationError, match=message):
            READERS[period](write(period.key, text))
        settings.assign(f"{period.key}={text}")
        with pytest.raises(CommandError, match=message):
            settings.validate()


def test_longest_periods_fit_the_fixed_limits():
    assert LEASE.seconds(LEASE.longest) == election.LONGEST == 60  # the most that released versions wait
    assert max(timing.Periods.for_timeout(GOSSIP.seconds(GOSSIP.longest))) < timing.AWAY


def test_install_sets_the_periods_and_null_leaves_no_unknown_section():
    def assign(stored, assignments):
        settings = Settings(stored)
        for assignment in assignments:
            settings.assign(assignment)
        data = settings.data()
        return data, [yaml.safe_load(data[f"antrea-{name}.conf"]) for name in ("agent", "controller")]

    stored, files = assign({}, periods.ASSIGNMENTS)
    assert files == [periods.AGENT, periods.CONTROLLER]
    _, files = assign(stored, [f"{key}=null" for key in PERIODS])
    assert files == [{}, {}]


def test_multicluster_deploy_sets_only_a_valid_lease_duration():
    config = multicluster_settings.defaults()
    multicluster_settings.assign(config, f"{LEASE.key}=15s")
    with pytest.raises(CommandError, match="from 3s to 60s"):
        multicluster_settings.assign(config, f"{LEASE.key}=2m")
    assert config["leaderElection"] == {"leaseDuration": "15s"}


@pytest.mark.parametrize(
    ("section", "seconds", "warning"),
    [
        (
            {"leaseDuration": "14.5s", "leaderElect": False},
            15,
            "no effect in antrea-py: leaderElection.leaderElect.",
        ),
        ({"leaseDuration": "137s"}, 3, "from 3s to 60s. The default is used instead."),
    ],
)
def test_multicluster_controller_only_warns_about_unusable_election_keys(write, section, seconds, warning):
    settings = multicluster_config.load(write("leaderElection", section), "member")
    assert settings.election.lease_seconds == seconds
    [note] = settings.notes
    assert note.endswith(warning)
