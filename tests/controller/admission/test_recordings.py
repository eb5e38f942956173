"""What the webhooks of Antrea v2.7 answered, case by case."""

from __future__ import annotations

import pytest

from tests.controller.admission.replay import Case, cases, replay, webhooks

# Upstream's handler ends the connection on these two; what is answered here instead stands in test_contract
# and test_naming.
BROKEN_UPSTREAM = {"http-no-request", "mutate-rule-without-action"}
# They need more of a cluster: see test_recorded_features.
SWITCHED_OFF = {"gateoff-convert", "gateoff-sbc"}  # see test_switched_off
ELSEWHERE = {"gateon-packetcapture", "gateon-tf", "gateon-egress", "gateon-pool"}
# Upstream accepts these and enforces something other than what they say.
UNENFORCEABLE = {
    "acnp-ok-peer-empty": "spec.ingress[0].from[0]: an empty entry selects nothing",
    "acnp-ok-port-out-of-range": "spec.ingress[0].ports[0].port: 70000 is not between 1 and 65535",
    "cg-ok-node-label-key-not-checked": "spec.nodeSelector.matchLabels: the name part of the key 'a b'",
}

CASES = [
    parameters
    for parameters in cases(
        "http-contract",
        "mutate-policies",
        "mutate-namespace",
        "validate-policies",
        "validate-tier",
        "validate-tier-limit",
        "validate-tier-limit-not-reached",
        "validate-groups",
        "validate-upstream-cnp-gate-off",
        "cnp-gate-on",
        "cnp-gate-on-tier-220",
        "default-gates",
    )
    if parameters.values[1]["name"] not in BROKEN_UPSTREAM | SWITCHED_OFF | ELSEWHERE | UNENFORCEABLE.keys()
]


@pytest.mark.parametrize(("name", "case"), CASES)
async def test_the_answer_is_the_recorded_one(name: str, case: Case) -> None:
    await replay(name, case)


@pytest.mark.parametrize(
    ("name", "case"),
    [
        each
        for each in cases("validate-policies", "validate-groups")
        if each.values[1]["name"] in UNENFORCEABLE
    ],
)
async def test_an_unenforceable_spec_is_rejected_unless_it_is_unchanged(name: str, case: Case) -> None:
    request = case["request"]
    async with webhooks({}) as served:
        verdict = await served.review(case["path"], request)
        assert not verdict["allowed"]
        assert verdict["message"].startswith(UNENFORCEABLE[case["name"]])
        update = {**request, "operation": "UPDATE", "oldObject": request["object"]}
        assert await served.review(case["path"], update) == {"allowed": True}
