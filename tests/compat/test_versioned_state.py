"""The agent's files with a format version survive an upgrade from each release and a rollback."""

from __future__ import annotations

import json
import shutil
import socket
import time
from pathlib import Path

import pytest
from msgspec import msgpack

from agent.datapath.pipeline import snapshot_file
from agent.features.egress.handover.copies import Copies
from agent.features.egress.marks import AddressNumbers
from agent.features.egress.memberlist.known import KnownMembers
from agent.features.flowexport.checkpoint import CheckpointFile
from agent.features.multicluster import saved
from agent.features.secondarynetwork.store import Store
from agent.features.statistics.totals import FILE, Totals
from tests.support import release

READER_0_1_0 = """
import pathlib, sys
from agent.memberlist.known import KnownMembers
from agent.statistics.totals import Totals
directory = pathlib.Path(sys.argv[1])
print(*sorted(KnownMembers(directory / "memberlist").load()), len(Totals(directory).rules))
"""
READER_0_2_0 = """
import pathlib, socket, sys
from agent.datapath.pipeline.snapshot_file import SnapshotFile
from agent.features.egress.handover.copies import Copies
from agent.features.egress.memberlist.known import KnownMembers
from agent.features.multicluster import saved
from agent.features.statistics.totals import Totals
directory = pathlib.Path(sys.argv[1])
print(*sorted(KnownMembers(directory / "memberlist").load()), len(Totals(directory).rules))
print(len(SnapshotFile(directory).load()), saved.load(directory / saved.FILE).peers[0].cluster_id)
copies = Copies(directory / "egress-connections").take(socket.inet_aton("172.31.0.100"))
print(*(each.egress_port for each in copies))
"""
READER_AFTER_0_2_0 = """
import pathlib, sys
from agent.features.egress.marks import AddressNumbers
from agent.features.flowexport.checkpoint import CheckpointFile
directory = pathlib.Path(sys.argv[1])
print(dict(AddressNumbers(directory / "egress-numbers").items()))
print(CheckpointFile(directory, "flowCollectorAddr").load().waiting)
"""
EGRESS_IP = socket.inet_aton("172.31.0.100")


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


@pytest.mark.skipif(release.why_not(release.V0_1_0) is not None, reason=release.NO_HISTORY)
def test_0_1_0_reads_the_current_files(run_dir, tmp_path):
    rewrite(run_dir)
    released = release.Installation(tmp_path / "installation", release.source(release.V0_1_0))
    assert released.run("python", "-I", "-c", READER_0_1_0, str(run_dir)) == "node-1 node-2 2\n"


def test_an_unknown_version_is_reported_and_not_misread(run_dir, caplog):
    rewrite(run_dir)
    for path, field in ((run_dir / FILE, '"version":'), (run_dir / "memberlist", "version ")):
        path.write_text(path.read_text().replace(f"{field}1", f"{field}2"))
    assert not Totals(run_dir).rules
    assert not KnownMembers(run_dir / "memberlist").load()
    assert ["version" in str(record.args[-1]) for record in caplog.records] == [True, True]


@pytest.fixture
def run_dir_0_2_0(tmp_path):
    """The files of 0.2.0, with the current boot ID and time, because connections expire."""
    directory = Path(shutil.copytree(release.CHECKOUT / "tests/data/state-0.2.0/run", tmp_path / "run"))
    snapshot, copies = directory / "conntrack-snapshot.json", directory / "egress-connections"
    now = {"boot": snapshot_file.BOOT_ID.read_text().strip(), "uptime": time.monotonic()}
    snapshot.write_text(json.dumps(json.loads(snapshot.read_text()) | now))
    document = msgpack.decode(copies.read_bytes())
    document["copies"][EGRESS_IP]["received"] = time.monotonic()
    copies.write_bytes(msgpack.encode(document))
    return directory


def test_connections_stored_by_0_2_0_are_restored(run_dir_0_2_0):
    [connection] = snapshot_file.SnapshotFile(run_dir_0_2_0).load()
    assert "src=10.10.1.2,dst=172.31.0.254,sport=48682,dport=9000" in connection.line
    copies = Copies(run_dir_0_2_0 / "egress-connections").take(EGRESS_IP)
    assert [(socket.inet_ntoa(each.source), each.egress_port, each.destination_port) for each in copies] == [
        ("10.10.1.2", 48682, 9000),
        ("10.10.2.2", 34068, 9000),
    ]


def test_members_statistics_gateways_and_interfaces_stored_by_0_2_0_are_restored(run_dir_0_2_0):
    assert KnownMembers(run_dir_0_2_0 / "memberlist").load() == {"node-1", "node-2"}
    assert {rule.name: each.packets for rule, each in Totals(run_dir_0_2_0).rules.items()} == {"all": 19}
    topology = saved.load(run_dir_0_2_0 / saved.FILE)
    assert (topology.own.elected, str(topology.peers[0].ranges[0])) == (True, "10.11.0.0/16")
    store = Store(run_dir_0_2_0 / "secondary-network")
    store.load()
    assert [(each.pod, each.ifname, each.vlan, *each.ips) for each in store] == [
        ("server", "eth1", 100, "10.100.0.10")
    ]


@pytest.mark.parametrize("commit", [release.V0_2_0, release.AFTER_0_2_0], ids=["0.2.0", "after-0.2.0"])
async def test_0_2_0_reads_the_current_files(run_dir_0_2_0, tmp_path, commit):
    if reason := release.why_not(commit):
        pytest.skip(reason)
    directory = run_dir_0_2_0
    rewrite(directory)
    snapshot, copies = snapshot_file.SnapshotFile(directory), Copies(directory / "egress-connections")
    snapshot.save(snapshot.load())
    copies.put(EGRESS_IP, copies.take(EGRESS_IP))
    await copies.save()
    saved.save(directory / saved.FILE, saved.load(directory / saved.FILE))
    released = release.Installation(tmp_path / "installation", release.source(commit))
    output = released.run("python", "-I", "-c", READER_0_2_0, str(directory))
    assert output.splitlines() == ["node-1 node-2 1", "1 cluster-2", "48682 34068"]


@pytest.fixture
def run_dir_after_0_2_0(tmp_path):
    """The files of b2f23669, with the current boot ID and time, because a checkpoint expires."""
    directory = Path(shutil.copytree(release.CHECKOUT / "tests/data/state-after-0.2.0/run", tmp_path / "run"))
    path = directory / "flow-export/flowCollectorAddr"
    document = msgpack.decode(path.read_bytes()) | {"boot": snapshot_file.BOOT_ID.read_text()}
    document["checkpoint"]["polled"] = time.monotonic()
    path.write_bytes(msgpack.encode(document))
    return directory


def test_files_and_fields_added_after_0_2_0_are_restored(run_dir_after_0_2_0):
    directory = run_dir_after_0_2_0
    numbers = AddressNumbers(directory / "egress-numbers")
    assert dict(numbers.items()) == {"zones/172.31.0.160": 532, "zones/172.31.0.170": 1822}
    waiting = CheckpointFile(directory, "flowCollectorAddr").load().waiting
    assert {key[2]: counts for key, (_, counts) in waiting.items()} == dict.fromkeys(
        (12013, 12014), (69, 3860, 36, 2152)
    )
    topology = saved.load(directory / saved.FILE)
    assert list(map(str, topology.guarded_ranges(*topology.peers))) == ["10.11.0.0/16", "10.97.0.0/16"]
    store = Store(directory / "secondary-network")
    store.load()
    assert [len(each.warnings) for each in store] == [1]


@pytest.mark.skipif(release.why_not(release.AFTER_0_2_0) is not None, reason=release.NO_HISTORY)
def test_last_release_reads_the_current_egress_numbers_and_checkpoint(run_dir_after_0_2_0, tmp_path):
    directory = run_dir_after_0_2_0
    numbers = AddressNumbers(directory / "egress-numbers")
    file = CheckpointFile(directory, "flowCollectorAddr")
    numbers.get_or_zero("zones/172.31.0.180")
    numbers.save()
    numbers.close()
    file.save(checkpoint := file.load())
    released = release.Installation(tmp_path / "installation", release.source(release.AFTER_0_2_0))
    output = released.run("python", "-I", "-c", READER_AFTER_0_2_0, str(directory))
    assert output.splitlines() == [str(dict(numbers.items())), str(checkpoint.waiting)]
