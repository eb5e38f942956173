"""Apply dirty rules to the datapath.

A round resolves all rules that changed since the last one, and commits them as one atomic OVS bundle.

A round can be interrupted at any point without a Pod losing its isolation: new rules are set before old ones
are deleted, and an edited policy's old rules stay until all new ones are realizable. The cache does not
change while a round reads it, and other features wait for ``whole`` before they commit. So OVS never gets
half of one of the controller's batches, such as only one of the two policies between which a Pod moves.

A rule that cannot be installed is replaced by a substitute that fails closed (agent.core.policies.fallback).
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import msgspec
from msgspec.structs import replace

from agent.config.limits import NamespaceLimits
from agent.core.policies import fallback
from agent.core.policies.cache import RuleCache
from agent.core.policies.capabilities import NodeCapabilities
from agent.core.policies.groups import Group
from agent.core.policies.namespace_names import Lookup
from agent.core.policies.objects import Member, Policy, Rule
from agent.core.policies.resolve import Addresses, Families, InterfacesOf, group_addresses, resolve
from agent.datapath.pipeline.results import FlowFailure
from agent.datapath.pipeline.rule_flows import BLOCK, MAX_BLOCKS
from agent.net.model import Action, PolicyRule
from runtime import log
from runtime.pace import Pace, paced
from runtime.quota import CLUSTER, Quota, QuotaExceeded

logger = log.get(__name__)

RESERVED_IDS = 1_000_000  # conjunction ids that only cluster-scoped policies may use


class PolicyFlows(Protocol):
    """Sets and deletes policy rules in the flow pipeline. Changes take effect with the next commit."""

    def set(self, rule: PolicyRule) -> None: ...

    def delete(self, rule_id: str) -> None: ...


class Realization(msgspec.Struct, frozen=True):
    """A policy's status on this Node after a round. ``failure`` is an error message, or empty."""

    policy: str
    generation: int
    failure: str = ""


@dataclass(slots=True)
class Round:
    """The result of a reconciliation round."""

    set: int = 0
    deleted: int = 0
    realized: list[Realization] = field(default_factory=list)


class Reconciler:
    def __init__(
        self,
        cache: RuleCache,
        flows: PolicyFlows,
        commit: Callable[[], Awaitable[object]],
        interfaces_of: InterfacesOf,
        families: Families,
        refused: Callable[[str], Sequence[object]] = lambda _: (),
        abilities: NodeCapabilities = NodeCapabilities(),
        limits: NamespaceLimits | None = None,
    ) -> None:
        """Create the reconciler. ``refused(rule_id)`` returns the current OVS errors for a rule's flows."""
        self._cache = cache
        self._flows = flows
        self._commit = commit
        self._interfaces_of = interfaces_of
        self._families = families
        self._refused = refused
        self._abilities = abilities
        # Returns why a layer 7 rule is not inspected: empty if it is, None while pending. Set by
        # agent.features.layer7.
        self.uninspected: Callable[[str], str | None] | None = None
        self._faulty: dict[str, str] = {}  # rule ID → error message
        self._retry: set[str] = set()  # failed rules that wait for capacity
        self._rejected: dict[str, PolicyRule] = {}  # substitutes for rules whose flows the switch rejected
        self._restoring = False
        # Whether the previous agent had installed a rule. Such a rule stays, whatever the limits are now.
        self.was_installed: Callable[[str], bool] = lambda _: True
        self.conjunctions = Quota(
            "rules on this Node",
            capacity=BLOCK * MAX_BLOCKS,
            reserved=RESERVED_IDS,
            per_namespace=(limits or NamespaceLimits()).rules,
            setting="namespaceLimits.rules in antrea-agent.conf",
        )
        self._installed: dict[str, dict[str, PolicyRule]] = {}  # rule ID → its datapath variants
        self._lingering: defaultdict[str, set[str]] = defaultdict(set)  # policy → rules that it no longer has
        self._addresses: dict[str, tuple[Group, Addresses]] = {}
        self.whole = asyncio.Event()  # cleared while a round is only partly declared
        self.whole.set()
        self.cache_lock = asyncio.Lock()  # held while a batch changes the cache, or a round reads it

    @property
    def installed(self) -> Iterable[PolicyRule]:
        return (rule for variants in self._installed.values() for rule in variants.values())

    @property
    def needs_retry(self) -> bool:
        return bool(self._retry)

    def retry(self) -> None:
        """Make the next round retry the rules that hit a capacity limit."""
        self._cache.mark(filter(self._cache.rule, self._retry), ())
        self._retry.clear()

    async def run_once(self) -> Round:
        """Reconcile all changed rules in one commit. On failure, mark them dirty again and re-raise."""
        rules: dict[str, str] = {}
        policies: dict[str, None] = {}
        try:
            async with self.cache_lock:
                rules, policies = self._cache.take_dirty()
                outcome = await self._stage(rules, policies)
            await self._commit()
            if await self._replace_rejected(rules):
                await self._commit()
                await self._resend_substitutes()
        except BaseException:
            self._cache.take_back(rules, policies)
            raise
        pace = Pace()
        for policy in policies:
            if not self._cache.is_dirty(policy):  # otherwise the next round reports it
                outcome.realized += self._realized((policy,))
            if pace.due():
                await pace.yield_to_loop()
        return outcome

    async def stage(self) -> Round:
        """Declare the changed rules without committing. At startup, the whole pipeline is committed
        at once.
        """
        async with self.cache_lock:
            self._cache.backlog.flush(CLUSTER)
            rules, policies = self._cache.take_dirty()
            rules = dict(sorted(rules.items(), key=lambda item: not self.was_installed(item[0])))
            self._restoring = True
            try:
                return await self._stage(rules, policies)
            finally:
                self._restoring = False

    async def _stage(self, rules: dict[str, str], policies: dict[str, None]) -> Round:
        self.whole.clear()
        try:
            return await self._declare(rules, policies)
        finally:
            self.whole.set()

    async def _declare(self, rules: dict[str, str], policies: dict[str, None]) -> Round:
        """Set or delete the dirty rules in the pipeline, and add their policies to ``policies``."""
        outcome = Round()
        gone: list[str] = []
        pace = Pace()
        for rule_id, policy in rules.items():
            if pace.due():
                await pace.yield_to_loop()
            policies[policy] = None
            rule = self._cache.rule(rule_id)
            if rule is None:
                if rule_id in self._installed or rule_id in self._faulty:
                    self._lingering[rules[rule_id]].add(rule_id)
            elif not self._cache.is_effective(rule):
                gone.append(rule_id)
            elif self._cache.is_realizable(rule):
                self._set(rule, outcome)
        if pace.due():
            await pace.yield_to_loop()
        await self._delete(gone, policies, outcome)
        return outcome

    async def _delete(self, gone: list[str], policies: dict[str, None], outcome: Round) -> None:
        """Delete the rules in ``gone``, and the rules that were removed from ``policies``."""
        pace = Pace()
        for policy in policies.keys() & self._lingering.keys():
            # A policy that has changed again has rules that are not set yet.
            if not self._cache.is_dirty(policy) and all(map(self._is_settled, self._rules_of(policy))):
                gone.extend(self._lingering.pop(policy))
            if pace.due():
                await pace.yield_to_loop()
        for rule_id in gone:
            rule = self._cache.rule(rule_id)
            if rule is None or not self._cache.is_effective(rule):
                self._faulty.pop(rule_id, None)
                self._retry.discard(rule_id)
                for variant in self._installed.pop(rule_id, ()):
                    self._uninstall(variant)
                    outcome.deleted += 1
            if pace.due():
                await pace.yield_to_loop()

    def _set(self, rule: Rule, outcome: Round) -> None:
        """Update one rule. Errors are recorded, not raised, so that other rules are unaffected."""
        last_error = self._faulty.pop(rule.id, None)
        self._retry.discard(rule.id)
        before = self._installed.get(rule.id, {})
        after: dict[str, PolicyRule] = {}
        rule, targets = self._enforceable(rule)
        try:
            for variant in self._resolve(rule, targets):
                if before.get(variant.id) == variant and variant.id + fallback.SUFFIX not in before:
                    after[variant.id] = variant
                else:
                    outcome.set += 1
                    after |= self._install(rule.id, variant)
        except Exception as error:
            self._faulty[rule.id] = str(error) or type(error).__name__
            after = {**before, **after}
        if (failure := self._faulty.get(rule.id)) and failure != last_error:
            logger.error("Failed to install the rule %s of %s: %s", rule.place, rule.policy, failure)
        for variant_id in before.keys() - after.keys():
            self._uninstall(variant_id)
            outcome.deleted += 1
        if after:
            self._installed[rule.id] = after
        else:
            self._installed.pop(rule.id, None)

    def _resolve(self, rule: Rule, targets: list[Member]) -> list[PolicyRule]:
        def for_targets(members: list[Member], names: Lookup) -> list[PolicyRule]:
            groups = self._cache.address_groups.__getitem__
            return resolve(
                rule, members, groups, self._peer_addresses, self._interfaces_of, self._families, names
            )

        return self._cache.namespace_names.resolve(rule, targets, for_targets)

    def _enforceable(self, rule: Rule) -> tuple[Rule, list[Member]]:
        """Return the rule and its targets, reduced to what this node supports."""
        targets = list(self._cache.targets(rule))
        if hindrance := rule.unsupported or self._abilities.hindrance(rule, targets):
            targets = [member for member in targets if member.interface_key]
            if targets and (rule.unsupported or self._abilities.hindrance(rule, targets)):
                rule = fallback.for_unsupported(rule)
                if rule.action is Action.DROP:
                    hindrance += " All traffic that it could match is dropped."
            self._faulty[rule.id] = hindrance
        if rule.layer7 and not rule.staged and self.uninspected is None:
            self._faulty.setdefault(rule.id, _closed(rule, "the agent's feature gate L7NetworkPolicy is off"))
            rule = replace(rule, action=Action.DROP, layer7=())
        return rule, targets

    def _install(self, rule_id: str, variant: PolicyRule) -> dict[str, PolicyRule]:
        """Declare one datapath rule or, if that fails, a fail-closed substitute. Return what was declared."""
        try:
            if variant.action is not None:
                # A substitute for a rule that denies would need an id too.
                force = (
                    self._restoring and self.was_installed(rule_id)
                ) or variant.action is not Action.ALLOW
                self.conjunctions.acquire(variant.id, variant.policy.namespace, force=force)
            self._flows.set(variant)
        except Exception as error:
            self.conjunctions.release(variant.id)
            self._faulty[rule_id] = str(error) or type(error).__name__
            if isinstance(error, QuotaExceeded):
                self._retry.add(rule_id)
            return self._substitute(variant, minimal=False)
        if variant.id + fallback.SUFFIX in self._rejected:  # it stays until the switch has taken the rule
            return {variant.id: variant, **self._substitute(variant, minimal=True)}
        return {variant.id: variant}

    def _substitute(self, variant: PolicyRule, *, minimal: bool) -> dict[str, PolicyRule]:
        for substitute in fallback.for_rejected(variant, minimal=minimal):
            try:
                self._flows.set(substitute)
            except Exception as error:
                logger.log(log.V(2), "Failed to install a substitute for the rule %s: %s", variant.id, error)
            else:
                return {substitute.id: substitute}
        return {}

    def _uninstall(self, variant_id: str) -> None:
        self._flows.delete(variant_id)
        self.conjunctions.release(variant_id)
        self._rejected.pop(variant_id, None)

    async def _replace_rejected(self, rules: Iterable[str]) -> bool:
        """Replace the rules that OVS rejected with fail-closed substitutes, or restore the originals.

        Return whether any rule was replaced.
        """
        changed, pace = False, Pace()
        for rule_id in rules:
            variants = self._installed.get(rule_id, {})
            for variant in [each for each in variants.values() if not each.id.endswith(fallback.SUFFIX)]:
                failures = self._refused(variant.id)
                if failures and isinstance(failures[0], FlowFailure):
                    self._faulty[rule_id] = _rejection(failures[0])
                    self._retry.add(rule_id)
                    substitute = self._substitute(variant, minimal=True)
                    self._rejected.update(substitute)
                    variants |= substitute
                    obsolete = variant.id
                elif (obsolete := variant.id + fallback.SUFFIX) not in variants:
                    continue
                del variants[obsolete]
                self._uninstall(obsolete)
                changed = True
            if pace.due():
                await pace.yield_to_loop()
        return changed

    async def _resend_substitutes(self) -> None:
        """Resend the fail-closed substitute rules that OVS rejected.

        A bundle adds flows before it deletes any, so a full table has room only after the first commit.
        """
        async for substitute in paced(list(self._rejected.values())):
            if self._refused(substitute.id):
                self._flows.delete(substitute.id)
                self._flows.set(substitute)
        await self._commit()

    def _is_settled(self, rule: Rule) -> bool:
        """Return whether the rule is not waiting for any AddressGroup."""
        return not self._cache.is_effective(rule) or self._cache.is_realizable(rule)

    def _rules_of(self, policy: str) -> tuple[Rule, ...]:
        known: Policy | None = self._cache.policies.get(policy)
        return known.rules if known is not None else ()

    def _peer_addresses(self, group_name: str) -> Addresses:
        """The addresses of an address group, computed once for each version of it."""
        group = self._cache.address_groups[group_name]
        known = self._addresses.get(group_name)
        if known is not None and known[0] is group:
            return known[1]
        addresses = group_addresses(group, self._families)
        self._addresses[group_name] = (group, addresses)
        return addresses

    def forget_unused_groups(self) -> None:
        """Drop cached data for deleted groups and rules."""
        self._cache.namespace_names.retain(self._installed)
        for name in self._addresses.keys() - self._cache.address_groups.keys():
            del self._addresses[name]

    def _realized(self, policies: Iterable[str]) -> list[Realization]:
        found: list[Realization] = []
        for name in policies:
            policy = self._cache.policies.get(name)
            if policy is None:
                continue
            if policy.unsupported:
                found.append(Realization(name, policy.generation, policy.unsupported))
            elif name not in self._lingering and all(map(self._is_settled, policy.rules)):
                trouble = self._trouble(policy) or self._inspection(policy)
                if trouble is not None:
                    found.append(Realization(name, policy.generation, trouble))
        return found

    def _inspection(self, policy: Policy) -> str | None:
        """Return the policy's layer 7 error message: empty if there is none, None while pending."""
        if self.uninspected is None:
            return ""
        for rule in policy.rules:
            for variant in self._installed.get(rule.id, ()) if rule.layer7 else ():
                reason = self.uninspected(variant)
                if reason != "":
                    return reason and _closed(rule, reason)
        return ""

    def _trouble(self, policy: Policy) -> str:
        """Return why the policy is not fully enforced, or an empty string."""
        for rule in policy.rules:
            if rule.id in self._faulty:
                return self._faulty[rule.id]
            for variant in self._installed.get(rule.id, ()):
                for failure in self._refused(variant):
                    if isinstance(failure, FlowFailure):  # after a restart of the agent or the switch
                        self._retry.update(each.id for each in policy.rules)
                        return _rejection(failure)
                    return str(failure)
        return ""


def _closed(rule: Rule, reason: str) -> str:
    return f"The layer 7 rule {rule.name or 'without a name'} lets nothing through on this Node: {reason}."


def _rejection(failure: FlowFailure) -> str:
    """Describe a failure without its flow, which policies of other Namespaces may share."""
    return f"Open vSwitch rejects the flows of a rule: {failure.reason}"
