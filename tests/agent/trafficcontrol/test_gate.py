"""A real agent that starts with damaged state, and then with the feature gate off."""

from __future__ import annotations

import pytest
import yaml

from tests.agent.test_process import Node, node  # noqa: F401
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


async def test_disabling_the_gate_removes_ports_state_and_flows(node: Node) -> None:  # noqa: F811
    def flows() -> str:
        return node.ovs.ofctl("--names", "dump-flows", node.ovs.bridge("br-int"))

    vsctl, settings = node.ovs.vsctl, yaml.safe_load(node.config.read_text())
    damaged = ("br-set-external-id", "br-int", "traffic-control", "{damaged")
    vsctl(
        "--may-exist",
        "add-br",
        "br-int",
        "--",
        "set",
        "Bridge",
        "br-int",
        "datapath_type=netdev",
        "--",
        *damaged,
    )
    node.config.write_text(yaml.safe_dump({**settings, "featureGates": {"TrafficControl": True}}))
    assert "Cannot read external_ids:traffic-control" in node.start()
    assert "TrafficControl" in flows()
    assert node.stop() == 0

    vsctl(*damaged, "--", "add-port", "br-int", "mirror0", "external_ids:antrea-type=traffic-control")
    node.config.write_text(yaml.safe_dump(settings))
    node.start()
    await eventually(
        lambda: "traffic-control" not in vsctl("br-get-external-id", "br-int"), "the state is gone"
    )
    assert "mirror0" not in vsctl("list-ports", "br-int")
    assert "TrafficControl" not in flows()
