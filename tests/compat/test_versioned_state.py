"""The agent's files with a format version survive an upgrade from 0.1.0 and a rollback."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from agent.features.egress.memberlist.known import KnownMembers
from agent.features.statistics.totals import FILE, Totals
from tests.support import release

RELEASED_READER = """
import pathlib, sys
from agent.memberlist.known import KnownMembers
from agent.statistics.totals import Totals
directory = pathlib.Path(sys.argv[1])
print(*sorted(KnownMembers(directory / "memberlist").load()), len(Totals(directory).rules))
"""


@pytest.fixture
def run_dir(tmp_path):
    return Path(shutil.copytree(Path(__file__).parents[1] / "data" / "state-0.1.0", tmp_path / "run"))


def rewrite(run_dir):
    totals, members = Totals(run_dir), KnownMembers(run_dir / "memberlist")
    totals.save(totals.document())
    members.save(members.load())


def test_released_files_open_whole_before_and_after_they_get_a_version(run_dir):
    for _ in range(2):
        assert KnownMembers(run_dir / "memberlist").load() == {"node-1", "node-2"}
        packets = {rule.name: traffic.packets for rule, traffic in Totals(run_dir).rules.items()}
        assert packets == {"egress-reject-a44b3bb": 1, "egress[0]": 3}
        rewrite(run_dir)


@pytest.mark.skipif(release.why_not(release.LATEST) is not None, reason="the history lacks the release")
def test_the_release_reads_the_current_files(run_dir, tmp_path):
    rewrite(run_dir)
    released = release.Installation(tmp_path / "installation", release.source(release.LATEST))
    assert released.run("python", "-I", "-c", RELEASED_READER, str(run_dir)) == "node-1 node-2 2\n"


def test_an_unknown_version_is_reported_and_not_misread(run_dir, caplog):
    rewrite(run_dir)
    for path, field in ((run_dir / FILE, '"version":'), (run_dir / "memberlist", "version ")):
        path.write_text(path.read_text().replace(f"{field}1", f"{field}2"))
    assert not Totals(run_dir).rules
    assert not KnownMembers(run_dir / "memberlist").load()
    assert ["version" in str(record.args[-1]) for record in caplog.records] == [True, True]
