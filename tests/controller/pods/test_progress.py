"""The index of positions agrees with each Node's last acknowledgement."""

from hypothesis import given
from hypothesis import strategies as st

from apis.controlplane.holds import Acknowledgement, Position
from controller.core.pods.progress import Progress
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
