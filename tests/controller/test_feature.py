"""A feature is one class: nothing else in the controller has to know it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
import pytest

from controller.config import effective
from controller.core.feature import Feature
from controller.registry import FEATURES
from tests.controller.admission.replay import review, settings
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually


@pytest.mark.daemons
@pytest.mark.parametrize("example", ["tests.controller.greeting", "tests.compat.greeting_0_2_0"])
async def test_added_feature_watches_serves_admits_and_leads(tmp_path: Path, example: str) -> None:
    plane = ControlPlane(tmp_path)
    plane.program = ("-m", example)
    try:
        await plane.start_api()
        await plane.bootstrap()
        await plane.start_controller(featureGates={"NodeIPAM": True})
        assert "no effect" not in plane.log("controller")
        for name in ("n1", "n2"):
            await plane.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})

        async def greeted() -> bool:
            return bool(await plane.json("/greeting", plane.direct) == {"hello": ["n1", "n2"], "led": True})

        await eventually(greeted, "the feature follows the Nodes, and has led", ignoring=API_ERRORS)
        assert await refusal(plane) == "2 Nodes have been greeted already"

        await plane.kill("controller")
        await plane.start_controller(featureGates={"NodeIPAM": False})
        assert (await refusal(plane)).startswith("Greeting needs the feature gate NodeIPAM: set it to true")
    finally:
        await plane.end()


@pytest.mark.parametrize(
    ("every", "on", "wanted"),
    [
        (False, {}, False),
        (False, {"AntreaIPAM": True}, True),
        (True, {"AntreaIPAM": True}, False),
        (True, {"AntreaIPAM": True, "Multicluster": True}, True),
    ],
)
def test_any_gate_is_enough_unless_all_are_needed(every: bool, on: dict[str, bool], wanted: bool) -> None:
    class Both(Feature):
        gates = ("AntreaIPAM", "Multicluster")
        all_gates = every

    assert Both.is_enabled(settings(on)) is wanted
    assert Feature.is_enabled(settings(on))  # for no gate: always


def test_which_gates_have_an_effect_follows_from_the_features() -> None:
    class Built(Feature):
        gates = ("Traceflow", "PacketCapture")  # the second is the agent's alone
        admission_gates = ("L7NetworkPolicy",)

    class Stored(Feature):
        gates = ("AntreaIPAM", "AntreaNodeConfig")
        built = False

    assert effective([Built, Stored]) == ({"Traceflow"}, {"L7NetworkPolicy", "AntreaIPAM"})
    implemented, _ = effective(FEATURES)
    assert implemented >= {
        "AdminNetworkPolicy", "AntreaPolicy", "ClusterNetworkPolicy", "Egress", "NetworkPolicyStats",
        "ServiceExternalIP", "SupportBundleCollection", "Traceflow",
    }  # fmt: skip


async def refusal(plane: ControlPlane) -> str:
    """What whoever makes a Greeting is told."""
    kind = {"group": "crd.antrea.io", "version": "v1beta1", "kind": "Greeting"}
    request: dict[str, Any] = {"kind": kind, "resource": {}, "operation": "CREATE", "object": {"spec": {}}}
    answer = msgspec.json.decode(await plane.direct.create("/validate/greeting", review(request)))
    assert not answer["response"]["allowed"]
    return str(answer["response"]["status"]["message"])
