"""Which policy it was that decided about a packet, and by which of its rules."""

from __future__ import annotations

import asyncio

import msgspec

from agent.model import Action, Address, Direction
from agent.pipeline.client import ConjunctionIds
from agent.policies import wire
from agent.policies.controller import PolicyController
from agent.traceflow.nearly import Refused, nearly

MOST = 3  # policies that are named where several isolate a pod


class Decider(msgspec.Struct, frozen=True):
    """``rule``: the name that its author gave it, else its place in the policy, such as ``ingress[0]``."""

    policy: str = ""
    rule: str = ""
    action: Action | None = None


class Deciders:
    def __init__(self, ids: ConjunctionIds, policies: PolicyController) -> None:
        self._ids = ids
        self._policies = policies

    def by_number(self, conjunction: int) -> Decider:
        """The rule that has this id in Open vSwitch; an empty one where it has gone meanwhile."""
        return self._named(self._ids.rule(conjunction) or "")

    def _named(self, variant: str) -> Decider:
        cache = self._policies.cache
        rule = cache.rule(wire.rule_of(variant))
        if rule is None:
            return Decider()
        name = rule.name or rule.place
        return Decider(str(rule.policy), name, rule.action)

    def isolating(self, direction: Direction, pod: Address) -> str:
        """The Kubernetes policies for which nothing reaches the pod, or leaves it, that no rule allows."""
        names = {
            str(rule.policy)
            for rule in self._policies.reconciler.installed
            if rule.direction is direction and pod in rule.isolated and not rule.staged
        }
        more = f" and {len(names) - MOST} more" if len(names) > MOST else ""
        return ", ".join(sorted(names)[:MOST]) + more

    async def nearest(self, refused: Refused) -> str:
        """What the rules allow that come closest to a packet that no rule allows; empty where none does."""
        rules = [
            rule
            for rule in self._policies.reconciler.installed
            if refused.pod in rule.isolated and not rule.staged
        ]
        # They may have hundreds of thousands of addresses, which never change.
        found = await asyncio.to_thread(nearly, refused, rules)
        texts = (f"rule {self._named(rule.id).rule} of {rule.policy} {what}" for rule, what in found)
        return "; ".join(dict.fromkeys(texts))
