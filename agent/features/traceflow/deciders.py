"""Identify the policy and rule that allowed or denied a traced packet."""

from __future__ import annotations

import asyncio

import msgspec

from agent.core.policies import wire
from agent.core.policies.controller import PolicyController
from agent.datapath.pipeline.client import ConjunctionIds
from agent.features.traceflow.near_matches import Refused, nearly
from agent.net.model import Action, Address, Direction
from runtime.text import abbreviate

MOST = 3  # policies that are named where several isolate a pod


class Decider(msgspec.Struct, frozen=True):
    """The rule that matched a packet. ``rule`` is its name, or else its position, such as ``ingress[0]``."""

    policy: str = ""
    rule: str = ""
    action: Action | None = None


class RuleLookup:
    def __init__(self, ids: ConjunctionIds, policies: PolicyController) -> None:
        self._ids = ids
        self._policies = policies

    def by_number(self, conjunction: int) -> Decider:
        """Return the rule with this conjunction ID, or an empty ``Decider`` if it was deleted."""
        return self._named(self._ids.rule(conjunction) or "")

    def _named(self, variant: str) -> Decider:
        cache = self._policies.cache
        rule = cache.rule(wire.rule_of(variant))
        if rule is None:
            return Decider()
        name = rule.name or rule.place
        return Decider(str(rule.policy), name, rule.action)

    def isolating(self, direction: Direction, pod: Address) -> str:
        """Return the comma-separated Kubernetes NetworkPolicies that isolate the Pod in this direction."""
        names = {
            str(rule.policy)
            for rule in self._policies.reconciler.installed
            if rule.direction is direction and pod in rule.isolated and not rule.staged
        }
        return abbreviate(sorted(names), MOST)

    async def nearest(self, refused: Refused) -> str:
        """Describe the rules that come closest to allowing a dropped packet; "" if there are none."""
        rules = [
            rule
            for rule in self._policies.reconciler.installed
            if refused.pod in rule.isolated and not rule.staged
        ]
        # In a thread: the rules are immutable, and may have hundreds of thousands of addresses.
        found = await asyncio.to_thread(nearly, refused, rules)
        texts = (f"rule {self._named(rule.id).rule} of {rule.policy} {what}" for rule, what in found)
        return "; ".join(dict.fromkeys(texts))
