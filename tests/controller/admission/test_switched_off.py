"""Kinds whose feature gate is off: their rules are not asked, and no object of theirs can be made."""

from __future__ import annotations

from typing import Any

import pytest

from apiserver.admission import Admission
from controller.core.admission.switched_off import switched_off as refusal
from controller.core.admission.webhooks import unauthenticated_paths
from controller.core.feature import Feature
from controller.registry import FEATURES
from tests.controller.admission.replay import Webhooks, webhooks

OPEN_PATHS = unauthenticated_paths(FEATURES)
# By path, the gates of which one must be on.
POLICY, GROUP = ("acnp", "annp", "tier"), ("clustergroup", "group", "cnp")
GATES = {
    **dict.fromkeys(("/mutate/acnp", "/mutate/annp", "/mutate/anp"), ("AntreaPolicy",)),
    **dict.fromkeys((f"/validate/{name}" for name in (*POLICY, *GROUP)), ("AntreaPolicy",)),
    "/validate/egress": ("Egress",),
    "/validate/externalippool": ("Egress", "ServiceExternalIP"),
    "/validate/ippool": ("AntreaIPAM",),
    "/validate/supportbundlecollection": ("SupportBundleCollection",),
    "/validate/traceflow": ("Traceflow",),
    "/validate/antreanodeconfig": ("AntreaNodeConfig",),
}
ALL = {gate for gates in GATES.values() for gate in gates}


def pool(spec: str, **metadata: Any) -> dict[str, Any]:
    """An object of no kind's form: the rule of a kind whose gate is on finds fault with it."""
    return {"kind": "Thing", "metadata": {"name": "x", **metadata}, "spec": {"said": spec}}


async def ask(
    served: Webhooks, path: str, operation: str, new: Any = None, old: Any = None
) -> dict[str, Any]:
    kind = {"group": "crd.antrea.io", "version": "v1beta1", "kind": "Thing"}
    request = {"kind": kind, "operation": operation, "object": new, "oldObject": old}
    return await served.review(path, {"resource": {}, **request})


async def switched_off(served: Webhooks) -> set[str]:
    found = set()
    for path in GATES:
        verdict = await ask(served, path, "CREATE", pool("a"))
        if "needs " in verdict.get("message", ""):
            found.add(path)
    return found


@pytest.mark.parametrize("gate", [None, *sorted(ALL)])
async def test_a_rule_is_asked_with_its_gate(gate: str | None) -> None:
    async with webhooks({name: name == gate for name in ALL}) as served:
        assert await switched_off(served) == {path for path, gates in GATES.items() if gate not in gates}


async def test_every_path_answers_with_any_gate() -> None:
    for on in (False, True):
        async with webhooks(dict.fromkeys(ALL, on)) as served:
            assert set(served.server.index_paths()) >= OPEN_PATHS - {"/convert/clustergroup"}


async def test_nobody_is_sent_to_switch_on_what_is_not_there() -> None:
    greeting = type("Greeting", (Feature,), {"gates": ("Multicluster",), "built": False})
    async with webhooks({}) as served:
        Admission(served.server).path("/validate/greeting", refusal(greeting))
        assert (await ask(served, "/validate/greeting", "CREATE", pool("a")))["message"] == (
            "Thing needs the feature Multicluster, which this version of antrea-py does not have"
        )


@pytest.mark.parametrize(
    ("gates", "every", "needed"),
    [
        (("Egress", "Traceflow"), False, "one of the feature gates Egress, Traceflow: set it to true "),
        (("Egress", "Traceflow"), True, "the feature gates Egress, Traceflow: set all of them to true "),
        ((), False, "the feature Greeting, which antrea-controller.conf switches off"),
    ],
)
async def test_a_refusal_says_what_the_feature_needs(
    gates: tuple[str, ...], every: bool, needed: str
) -> None:
    greeting = type("Greeting", (Feature,), {"gates": gates, "all_gates": every})
    async with webhooks({}) as served:
        Admission(served.server).path("/validate/greeting", refusal(greeting))
        answer = await ask(served, "/validate/greeting", "CREATE", pool("a"))
    assert answer["message"].startswith(f"Thing needs {needed}")


async def test_what_is_there_from_before_can_be_labelled_and_deleted() -> None:
    async with webhooks({"Traceflow": False}) as served:
        path, old = "/validate/traceflow", pool("a")
        assert await ask(served, path, "CREATE", pool("a")) == {
            "allowed": False,
            "message": "Thing needs the feature gate Traceflow: set it to true under featureGates in the "
            "ConfigMap antrea-config, for the controller and the agents, and restart them",
        }
        assert await ask(served, path, "UPDATE", pool("a", labels={"b": "c"}), old) == {"allowed": True}
        assert not (await ask(served, path, "UPDATE", pool("b"), old))["allowed"]
        assert await ask(served, path, "DELETE", None, old) == {"allowed": True}
