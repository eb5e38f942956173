"""The handover of Egress connections on the kernel datapath, whose conntrack needs entries of its own."""

from __future__ import annotations

import pytest

from lab.handle import Lab
from tests.e2e.handover import MovingEgress
from tests.e2e.test_egress import test_lists_of_addresses_in_both_families
from tests.e2e.tunnelport import assert_tunnel_port_is_reserved

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]

__all__ = ["test_lists_of_addresses_in_both_families"]


def test_connections_survive_a_move_in_both_families(lab: Lab) -> None:
    with MovingEgress(lab, "moving", ["172.31.0.150", "fd00:31::150"]) as egress:
        egress.create("node-1")
        with egress.connections_survive():
            egress.move_to("node-2")


def test_pod_traffic_is_never_taken_for_tunnel_traffic(lab: Lab) -> None:
    assert_tunnel_port_is_reserved(lab, ["172.31.0.159", "fd00:31::159"])
