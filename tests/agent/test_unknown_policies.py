"""An agent with neither a complete policy state on disk nor a controller."""

from __future__ import annotations

import pytest

from tests.agent.hostnetwork.network import connects
from tests.agent.test_soak import Pods, pods

pytestmark = [pytest.mark.lab, pytest.mark.timeout(180)]

__all__ = ["pods"]


def test_existing_pods_are_isolated_only_if_the_switch_has_lost_its_flows(pods: Pods) -> None:
    node = pods.node

    def reaches(client: str, server: str, expected: bool) -> bool:
        path = node.ovs.namespace.path if client == "node" else pods.namespaces[client].path
        return connects(path, pods.namespaces[server].path, pods.addresses[server], expected=expected)

    for name in ("old-a", "old-b"):
        pods.add(name)
    node.stop()
    for name in ("networkpolicy/synced", "conjunction-ids"):  # upstream's policy files have no such mark
        (node.run_dir / name).unlink()
    node.start()
    assert reaches("old-a", "old-b", True)

    node.stop()
    node.ovs.kill_vswitchd()
    node.ovs.start_vswitchd()
    node.start()
    for name in ("new-a", "new-b"):
        pods.add(name)
    expected = {
        ("new-a", "new-b"): True,
        ("node", "old-a"): True,  # kubelet's probes
        ("old-a", "old-b"): False,
        ("old-a", "new-a"): False,
        ("new-a", "old-a"): False,
    }
    assert {pair: reaches(*pair, allowed) for pair, allowed in expected.items()} == expected
