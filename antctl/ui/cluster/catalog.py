"""An ordered index of all policies. Each is described once per change, so a search only compares text."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, NamedTuple

import msgspec

from antctl.repository.kinds import TIERS, WORDS, Kind
from antctl.ui.cluster import words
from antctl.ui.cluster.watches import Key, Watched
from apis.antrea.tiers import BUILT_IN, DEFAULT_PRIORITY, tier_name
from computation.native import clusterwide

# By kubectl's short name: what people call the kind, and its type in answers of the controller.
NAMES = {
    "netpol": ("NetworkPolicy", "K8sNetworkPolicy"),
    "acnp": ("Antrea ClusterNetworkPolicy", "AntreaClusterNetworkPolicy"),
    "annp": ("Antrea NetworkPolicy", "AntreaNetworkPolicy"),
    "cnp": ("ClusterNetworkPolicy", "K8sClusterNetworkPolicy"),
    "anp": ("AdminNetworkPolicy", "AdminNetworkPolicy"),
    "banp": ("BaselineAdminNetworkPolicy", "BaselineAdminNetworkPolicy"),
}
SHORT = {type_: short for short, (_, type_) in NAMES.items()}


class Tier(NamedTuple):
    priority: float
    name: str


KUBERNETES = Tier(BUILT_IN["baseline"] - 0.5, "Kubernetes NetworkPolicies")


def reference(short: str, namespace: str, name: str) -> str:
    """Format a policy reference as KIND/[NAMESPACE/]NAME, the form that ``antctl what-if`` takes."""
    return "/".join(filter(None, (short, namespace, name)))


def referred(source: Mapping[str, str]) -> str:
    """Format a policy's sourceRef from the controller as KIND/[NAMESPACE/]NAME."""
    return reference(SHORT.get(source["type"], source["type"]), source.get("namespace", ""), source["name"])


class Policy:
    def __init__(self, short: str, value: Any) -> None:
        meta, spec = value.metadata, msgspec.to_builtins(value.spec)
        self.short = short
        self.kind = WORDS[short]
        self.noun = NAMES[short][0]
        self.value = value
        self.uid: str = meta.uid
        self.namespace: str = meta.namespace
        self.staged: bool = meta.staged
        self.reference = reference(short, meta.namespace, meta.name)
        self.name = self.reference.partition("/")[2]
        self.priority: float | None = None if short in ("netpol", "banp") else value.spec.priority
        self.tier = KUBERNETES  # the catalog knows better
        self.subject = words.subject(spec, meta.namespace, short == "netpol")
        self.rules = list(words.rules(spec, meta.namespace, short == "netpol"))
        tier = tier_name(value.spec.tier) if short in ("acnp", "annp", "cnp") else ""
        said = (" ".join(rule) for rule in self.rules if rule.name)
        self.text = " ".join(
            [self.reference, self.noun, tier, "staged" if self.staged else "", self.subject, *said]
        ).lower()


class Catalog:
    def __init__(self, inputs: Mapping[Kind, Watched]) -> None:
        self.by_reference: dict[str, Policy] = {}
        self._tiers = inputs[TIERS]
        self._ordered: list[Policy] = []
        self._tiers.on_change = lambda key, value: self._ordered.clear()
        for short in NAMES:
            inputs[WORDS[short]].on_change = partial(self._changed, short)

    def _changed(self, short: str, key: Key, value: Any) -> None:
        if value is None:
            self.by_reference.pop(reference(short, *key), None)
        else:
            policy = self.by_reference[reference(short, *key)] = Policy(short, value)
            policy.tier = self._tier(policy)
        self._ordered.clear()

    def search(self, text: str = "") -> list[Policy]:
        """Return the policies that contain every word of the text, in evaluation order."""
        if not self._ordered:
            policies = self.by_reference.values()
            for policy in policies:
                policy.tier = self._tier(policy)
            self._ordered = sorted(policies, key=lambda each: (each.tier, each.priority or 0, each.name))
        found = list(self._ordered)
        for word in set(text.lower().split()):
            found = [policy for policy in found if word in policy.text]
        return found

    def _tier(self, policy: Policy) -> Tier:
        if policy.short == "netpol":
            return KUBERNETES
        written = policy.value.spec.tier
        if policy.short in ("acnp", "annp"):
            name = tier_name(written)
            tier = self._tiers.objects.get(("", name))
            return Tier(tier.spec.priority if tier else BUILT_IN.get(name, DEFAULT_PRIORITY), name)
        if policy.short == "banp" or written == "Baseline":
            return Tier(clusterwide.BASELINE, "Baseline")
        return Tier(clusterwide.ADMIN if policy.short == "cnp" else clusterwide.ADMIN_V1ALPHA1, "Admin")
