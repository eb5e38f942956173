"""The agent reports strict rp_filter exactly when it drops the replies to an Egress subnet."""

from pathlib import Path

import pytest

from agent.host.firewall.reconciler import Firewall
from tests.agent.hostnetwork.network import PEER, REMOTE, Network, add_egress_subnet, connects, shell

pytestmark = pytest.mark.lab


def test_report_agrees_with_the_kernel(net: Network, tmp_path: Path) -> None:
    net.firewall = Firewall(tmp_path, egress=True)
    add_egress_subnet(net)
    for change, works in (
        ("sysctl net/ipv4/conf/all/rp_filter=0 net/ipv4/conf/eth0/rp_filter=0", True),
        ("sysctl net/ipv4/conf/all/rp_filter=1", False),
        ("sysctl net/ipv4/conf/eth0/rp_filter=2", True),
        ("sysctl net/ipv4/conf/eth0/rp_filter=1", False),
        (f"ip route replace default via {PEER[0]}", True),
        (f"ip route replace default nexthop dev eth1 nexthop via {PEER[0]}", True),
    ):
        shell(net.node, change)
        assert connects(net.pod.path, net.outside.path, REMOTE[0], expected=works) == works, change
        remedies = [problem.split()[-1] for problem in net.reconcile()]
        assert remedies == ([] if works else ["net/ipv4/conf/eth0/rp_filter=2."]), change
