"""The validating webhook for Antrea-native policies."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from apis.gojson import quote, unmarshal
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from computation.admission.objects import (
    KINDS,
    NetworkPolicySpec,
    Spec,
)
from computation.admission.policies import policy_refusal
from controller.features.antreapolicy.admission.enforceable import policy_error
from controller.features.antreapolicy.admission.policies.dns import dns_warnings

# Tier names from before the Tier CRD existed.
LEGACY_TIERS: Final = frozenset(
    {"Emergency", "SecurityOps", "NetworkOps", "Platform", "Application", "Baseline"}
)
NODE_LABEL_LENGTH: Final = 12  # maximum length of a log label in a Node's kernel log
MOST_IGNORED: Final = 10  # warnings about ignored fields; kube-apiserver truncates longer lists


class PolicyRules:
    """Validates Antrea NetworkPolicies and ClusterNetworkPolicies.

    ``tier_exists`` reads the cache; ``look_up`` queries the API server for a Tier that was just created,
    perhaps by the same ``kubectl apply``.
    """

    def __init__(
        self,
        tier_exists: Callable[[str], bool],
        look_up: Callable[[str], Awaitable[bool]],
        *,
        layer7: bool,
    ) -> None:
        self._tier_exists = tier_exists
        self._look_up = look_up
        self._layer7 = layer7

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        if request.operation not in ("CREATE", "UPDATE"):
            return ALLOWED
        kind = KINDS[request.kind.kind]
        policy = unmarshal(request.object, kind) if request.object else kind()
        spec: Spec = policy.spec or NetworkPolicySpec()
        ignored: list[str] = []
        refusal = self.refusal(spec) or policy_error(request, ignored.append)
        shown = [*ignored[:MOST_IGNORED], *warnings(spec), *dns_warnings(spec, request.object)]
        verdict = refused(refusal) if refusal else Verdict(True, warnings=shown)
        missing = self._missing_tier(spec)
        return self._unless_there(missing, verdict) if missing else verdict

    async def _unless_there(self, tier: str, otherwise: Verdict) -> Verdict:
        return otherwise if await self._look_up(tier) else refused(f"tier {tier} does not exist")

    def _missing_tier(self, spec: Spec) -> str:
        tier = spec.tier or ""
        return "" if not tier or tier in LEGACY_TIERS or self._tier_exists(tier) else tier

    def refusal(self, spec: Spec) -> str | None:
        """Return the policy's first validation error, assuming that its Tier exists."""
        return policy_refusal(spec, layer7=self._layer7)


def warnings(spec: Spec) -> list[str]:
    """Return warnings about log labels that will be truncated."""
    if not any(item.node_selector is not None for item in spec.applied_to or ()):
        return []
    return [
        f"LogLabels for Node NetworkPolicies are limited to {NODE_LABEL_LENGTH} characters, but the label "
        f"{quote(rule.log_label)} for policy rule {quote(rule.name or '')} exceeds the limit and will be "
        "truncated in kernel logs"
        for rule in (*(spec.ingress or ()), *(spec.egress or ()))
        if rule.enable_logging and rule.log_label and len(rule.log_label.encode()) > NODE_LABEL_LENGTH
    ]
