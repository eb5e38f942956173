"""The handover of Egress connections on the kernel datapath, whose conntrack needs entries of its own."""

from __future__ import annotations

import pytest

from lab.handle import Lab
from tests.e2e.handover import MovingEgress

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


def test_connections_survive_a_move_in_both_families(lab: Lab) -> None:
    with MovingEgress(lab, "moving", ["172.31.0.150", "fd00:31::150"]) as egress:
        egress.create("node-1")
        with egress.connections_survive():
            egress.move_to("node-2")
