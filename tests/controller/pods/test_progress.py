"""What the controller derives from each Node's last acknowledgement."""

import asyncio

from hypothesis import given
from hypothesis import strategies as st

from apis.controlplane.holds import Acknowledgement, Position
from controller.core.pods.progress import Progress
from controller.core.pods.stale import Removal, StaleAddresses
from controller.core.replicas.replication import ReportReplicator

NODES = frozenset(f"n{number}" for number in range(6))
nodes, versions = st.sampled_from(sorted(NODES)), st.integers(0, 3)
reports = st.sampled_from(["forget", None]) | versions.map(lambda each: Acknowledgement(Position(each)))


@given(st.lists(st.tuples(nodes, reports), max_size=30), st.frozensets(nodes), versions, st.booleans())
def test_the_late_nodes_of_a_group_are_those_that_are_late_alone(history, group, version, has_older_peer):
    exchange = ReportReplicator()
    progress = Progress(exchange)
    progress.connected.add("n0")
    if has_older_peer:
        exchange.older_peers.add("peer")
    for node, report in history:
        if report == "forget":
            progress.forget(node)
        else:
            progress.acknowledged.put(node, report)
        for span in (group, NODES):
            assert progress.late(span, version) == {each for each in span if progress.is_late(each, version)}


@given(st.lists(st.tuples(nodes, versions) | st.frozensets(nodes), max_size=30), versions)
def test_unknown_nodes_are_noticed_until_the_last_has_acknowledged(history, version):
    progress = Progress(ReportReplicator())
    stale, expected = StaleAddresses(progress), StaleAddresses(progress)
    settled = dict.fromkeys(NODES, 0)
    for step in history:
        if isinstance(step, frozenset):
            stale.assume_all(version, step)
            expected.assume_all(version, step)
        else:
            node, at = step
            settled[node] = max(settled[node], at)
            progress.acknowledged.put(node, Acknowledgement(Position(settled[node], settled[node])))
        assert stale.has_unknown_nodes() == bool(expected.unknown_nodes())


@given(st.dictionaries(nodes, versions), st.frozensets(nodes), versions)
def test_pruning_keeps_exactly_the_removals_that_a_node_has_not_acknowledged(settled, group, version):
    progress = Progress(ReportReplicator())
    for node, at in settled.items():
        progress.acknowledged.put(node, Acknowledgement(Position(at, at)))
    stale = StaleAddresses(progress)
    stale.add(b"address", "group", Removal(version, group))
    asyncio.run(stale.prune(NODES))
    for node in NODES:  # a removal that was kept now counts again
        progress.forget(node)
    assert any(stale.groups(b"address")) == any(settled.get(node, 0) < version for node in group)
