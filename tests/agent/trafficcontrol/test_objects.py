"""Validation, selection and precedence of TrafficControl objects."""

from __future__ import annotations

import json
import subprocess
import sys
from itertools import permutations
from typing import Any

import pytest

from agent.features.trafficcontrol.objects import Control, by_precedence, read_control

WEB, SHOP = {"app": "web"}, {"team": "shop"}


def control(name: str = "a", created: str = "", **spec: Any) -> Control:
    usual = {"appliedTo": {"podSelector": {}}, "direction": "Both", "action": "Mirror"}
    spec = usual | {"targetPort": {"device": {"name": "eth1"}}} | spec
    return read_control(
        json.dumps({"metadata": {"name": name, "creationTimestamp": created}, "spec": spec}).encode()
    )


@pytest.mark.parametrize(
    ("port", "problem"),
    [
        *(({"device": {"name": name}}, "is invalid") for name in ("", "..", "a b", "a\n", "é", "x" * 16)),
        *(({"ovsInternal": {"name": name}}, "is reserved") for name in ("all", "antrea-l7-tap1")),
        *(
            ({"gre": {"remoteIP": ip}}, "unicast IP")
            for ip in ("flow", "0.0.0.0", "224.0.0.1", "fd00::1%a; b")
        ),
        ({"erspan": {"remoteIP": "192.0.2.1", "version": 1, "index": -1}}, "index must be between"),
        ({"erspan": {"remoteIP": "192.0.2.1", "version": 2, "hardwareID": 64}}, "between 0 and 63"),
    ],
)
def test_an_invalid_object_has_no_ports_but_still_selects_its_pods(port: Any, problem: str) -> None:
    found = control(targetPort=port)
    assert problem in found.problem
    assert found.ports == ()
    assert found.selects(WEB, SHOP, ())


@pytest.mark.parametrize(
    ("applied_to", "selected"),
    [
        ({}, False),
        ({"podSelector": {"matchLabels": WEB}}, True),
        ({"namespaceSelector": {"matchLabels": SHOP}}, True),
        ({"podSelector": {}, "namespaceSelector": {"matchLabels": WEB}}, False),
        (
            {"podSelector": {"matchExpressions": [{"key": "app", "operator": "In", "values": ["web", "?"]}]}},
            True,
        ),
    ],
)
def test_selection(applied_to: Any, selected: bool) -> None:
    assert control(appliedTo=applied_to).selects(WEB, SHOP, ()) is selected


def test_precedence_does_not_depend_on_the_order_of_arrival() -> None:
    expected = [control(name, f"2026-01-01T00:00:0{second}Z") for name, second in ("z1", "a2", "b2")]
    assert all(by_precedence(order) == expected for order in permutations(expected))


def test_equal_tunnels_share_a_port() -> None:
    short = control(targetPort={"vxlan": {"remoteIP": "fd00::1"}})
    explicit = control(targetPort={"vxlan": {"remoteIP": "fd00:0::1", "vni": 0, "destinationPort": 4789}})
    assert short.ports == explicit.ports != ()


def test_disabled_features_import_only_their_hooks() -> None:
    script = "import sys, agent.main; print(*sys.modules)"
    modules = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True
    ).stdout
    for package in ("agent.features.trafficcontrol.", "agent.features.nodelatency."):
        assert [name for name in modules.split() if name.startswith(package)] == [package + "feature"]
