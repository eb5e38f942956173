"""The mutating webhook that fills in a policy's default rule names and tier.

An unnamed rule is named after its direction, action and content hash, so equal rules have equal names in
every cluster. The hash covers Go's encoding of the rule (Antrea v2.7).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from apis.gojson import unmarshal
from apiserver.admission import ALLOWED, NOT_MINE, AdmissionRequest, Verdict
from computation.admission.objects import KINDS, Rule, Spec
from computation.admission.policies import rule_name

DEFAULT_TIER: Final = "application"


def mutate(request: AdmissionRequest) -> Verdict:
    """Fill in the default tier and rule names of an Antrea NetworkPolicy or ClusterNetworkPolicy.

    Dispatches on the kind's name and ignores its API group.
    """
    kind = KINDS.get(request.kind.kind)
    if kind is None:
        return NOT_MINE
    if request.operation not in ("CREATE", "UPDATE"):
        return ALLOWED
    policy = unmarshal(request.object, kind) if request.object else kind()
    return Verdict(True, patch=patch(policy.spec))


def patch(spec: Spec | None) -> list[dict[str, Any]]:
    """Return the JSON Patch that sets default rule names and the default tier.

    kube-apiserver treats ``replace`` on a missing field as ``add``.
    """
    operations: list[dict[str, Any]] = []
    if spec is not None:
        operations += _names("ingress", spec.ingress or ())
        operations += _names("egress", spec.egress or ())
    if spec is None or not spec.tier:
        operations.append({"op": "replace", "path": "/spec/tier", "value": DEFAULT_TIER})
    return operations


def _names(direction: str, rules: Sequence[Rule]) -> list[dict[str, Any]]:
    return [
        {"op": "replace", "path": f"/spec/{direction}/{index}/name", "value": rule_name(direction, rule)}
        for index, rule in enumerate(rules)
        # Skip rules without an action: schema validation rejects them with a clearer error.
        if not rule.name and rule.action is not None
    ]
