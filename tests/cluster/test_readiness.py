"""A Node is Ready only while packets can cross its tunnels, as a real kubelet reports it."""

from __future__ import annotations

import pytest

from tests.cluster.cluster import Cluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

# Nobody else can change a table for as long as the process that owns it runs.
OCCUPY = "delete table netdev antrea-underlay; add table netdev antrea-underlay { flags owner; }\n"


def test_a_node_without_tunnels_is_not_ready_until_it_has_them(cluster: Cluster) -> None:
    node = cluster.nodes[-1]
    wait = ("wait", "--timeout=240s", f"node/{node.name}")
    with node.machine.popen("nft", "--interactive") as occupier:
        print(OCCUPY, file=occupier.stdin, flush=True)
        cluster.kubectl(*wait, "--for=condition=Ready=False")
        assert "No packet can cross a tunnel" in node.machine.shell("cat /var/log/antrea/antrea-agent*")
    cluster.kubectl(*wait, "--for=condition=Ready")
    cluster.kubectl("wait", "--timeout=240s", "--for=condition=Ready", "-n", "kube-system", "pods", "--all")
