"""An invalid value of a policy's annotation is rejected, unless it is already stored."""

from __future__ import annotations

import pytest

from apis.kubernetes.enforcement import ANNOTATION, OPEN_CONNECTIONS
from controller.features.networkpolicy.staging import PATH
from tests.controller.admission.replay import webhooks

TYPO = {OPEN_CONNECTIONS: "End"}


@pytest.mark.parametrize(
    ("old", "new", "allowed", "warnings"),
    [
        pytest.param({}, {OPEN_CONNECTIONS: "end", "other": "x"}, True, 0, id="valid"),
        pytest.param({}, TYPO, False, 0, id="new"),
        pytest.param(TYPO, TYPO, True, 1, id="stored"),
        pytest.param({ANNOTATION: "x"}, {ANNOTATION: "x", **TYPO}, False, 0, id="new, and another is stored"),
        pytest.param({ANNOTATION: "x", **TYPO}, TYPO, True, 1, id="stored, and another is corrected"),
    ],
)
async def test_an_update_may_not_add_an_invalid_value(old, new, allowed, warnings):
    request = {
        "kind": {"group": "networking.k8s.io", "version": "v1", "kind": "NetworkPolicy"},
        "resource": {"group": "networking.k8s.io", "version": "v1", "resource": "networkpolicies"},
        "operation": "UPDATE",
        "oldObject": {"metadata": {"annotations": old}},
        "object": {"metadata": {"annotations": new}},
    }
    async with webhooks({}) as served:
        verdict = await served.review(PATH, request)
    assert (verdict["allowed"], len(verdict.get("warnings", ()))) == (allowed, warnings)
