"""The conntrack snapshot that an agent leaves for the next one."""

import json

import pytest

from agent.datapath.pipeline.conntrack import parse
from agent.datapath.pipeline.snapshot_file import FILE, MAX_AGE, SnapshotFile

LINE = (
    "tcp,orig=(src=10.0.0.2,dst=10.96.0.5,sport=40000,dport=80),"
    "reply=(src=10.0.1.2,dst=10.0.0.2,sport=8080,dport=40000),zone=65520,mark=19,protoinfo=(state=ESTABLISHED)"
)
CONNECTIONS = parse(LINE)


def test_a_restored_connection_that_is_still_idle_reaches_the_next_agent(tmp_path):
    SnapshotFile(tmp_path).save(parse(LINE.replace("ESTABLISHED", "SYN_SENT"), CONNECTIONS))
    assert SnapshotFile(tmp_path).load() == CONNECTIONS != []
    assert (tmp_path / FILE).stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    "change", [{"boot": "another"}, {"uptime": -MAX_AGE}, {"uptime": 1e12}, {"version": 2}, {"lines": None}]
)
def test_an_outdated_or_unknown_snapshot_restores_nothing(tmp_path, change):
    SnapshotFile(tmp_path).save(CONNECTIONS)
    path = tmp_path / FILE
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    assert SnapshotFile(tmp_path).load() == []


def test_a_lasting_write_failure_is_logged_once(tmp_path, caplog):
    file = SnapshotFile(tmp_path / "missing")
    file.save(CONNECTIONS)
    file.save(CONNECTIONS)
    assert caplog.text.count("Failed to write") == 1


@pytest.mark.parametrize(
    ("valid", "invalid"),
    [
        ("40000", "70000"),
        ("8080", "80800"),
        ("mark=19", "mark=4294967296"),
        ("mark=19", f"labels={1 << 128}"),
    ],
)
def test_a_connection_with_a_number_out_of_range_is_skipped(tmp_path, valid, invalid):
    SnapshotFile(tmp_path).save(CONNECTIONS)
    path = tmp_path / FILE
    path.write_text(
        json.dumps(json.loads(path.read_text()) | {"lines": [LINE.replace(valid, invalid), LINE]})
    )
    assert SnapshotFile(tmp_path).load() == CONNECTIONS
