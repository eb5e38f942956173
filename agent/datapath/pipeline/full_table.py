"""Let rules share priorities (see ``priority_plan``) while their table is out of OpenFlow priorities."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator

from agent.datapath.pipeline.priorities import RulePriorities
from agent.datapath.pipeline.priority_plan import Claim, Plan, plan
from agent.net.model import PolicyRule, Precedence
from runtime.pace import sorted_in_parts

# Declares a rule's flows at the priority of the given precedence. None removes them.
Install = Callable[[str, tuple[PolicyRule, Precedence] | None], None]


class FullTable:
    """The rules of a table that is out of priorities. Call ``step`` until it returns False before sending
    flows, so that all priority changes arrive in one bundle.
    """

    def __init__(
        self, capacity: int, rules: Iterable[PolicyRule], priorities: RulePriorities, install: Install
    ) -> None:
        self.rules = {rule.id: rule for rule in rules}  # as requested
        self.has_room = False  # every rule has its own place again
        self._capacity = capacity
        self._priorities = priorities
        self._install = install
        self._plan = Plan({}, set())
        self._with_staged = True
        self._work: Iterator[None] | None = self._replan()

    def set(self, rule: PolicyRule) -> None:
        before, self.rules[rule.id] = self.rules.get(rule.id), rule
        if self._work is None and before is not None and _claim(before) == _claim(rule):
            self._install(rule.id, self._placed(rule))
        else:
            self._work = self._replan()

    def delete(self, rule_id: str) -> None:
        if self.rules.pop(rule_id, None) is not None:
            self._work = self._replan()

    def step(self) -> bool:
        """Do one short step of reassigning the table's priorities. Return False when finished."""
        for _ in self._work or ():
            return True
        self._work = None
        return False

    @property
    def pending(self) -> bool:
        return self._work is not None

    def failure(self, rule_id: str) -> str:
        """Return why a rule has no priority of its own, or an empty string."""
        rule = self.rules.get(rule_id)
        if rule is None or not self._overflows(rule):
            return ""
        effect = "is left out" if rule.fail_closed() is None else "drops its traffic"
        return (
            f"All {self._capacity} OpenFlow priorities for this tier are in use: use fewer rules or "
            f"policy priorities. Until then the rule {rule.name or 'without a name'} {effect}."
        )

    def _overflows(self, rule: PolicyRule) -> bool:
        return not self._with_staged if rule.staged else _claim(rule) in self._plan.overflow

    def _placed(self, rule: PolicyRule) -> tuple[PolicyRule, Precedence] | None:
        installed = rule.fail_closed() if self._overflows(rule) else rule
        if installed is None:
            return None
        claim = _claim(rule)
        return installed, self._plan.places.get(claim, claim[0])

    def _replan(self) -> Iterator[None]:
        self._with_staged = True
        self._plan = yield from self._plan_for(self.rules.values())
        if self._plan.overflow:  # a staged rule must not take the room of an enforced one
            self._with_staged = False
            self._plan = yield from self._plan_for(rule for rule in self.rules.values() if not rule.staged)
        self.has_room = self._with_staged and not self._plan.places
        self._priorities.forget_unused()
        for rule in self.rules.values():  # release the old priorities before allocating new ones
            placed = self._placed(rule)
            if placed is None or placed[1] != self._priorities.place(rule.id):
                self._priorities.release(rule.id)
            yield
        for rule in self.rules.values():
            self._install(rule.id, self._placed(rule))
            yield

    def _plan_for(self, rules: Iterable[PolicyRule]) -> Generator[None, None, Plan]:
        """Compute which rules share OpenFlow priorities. The plan is empty if the table has enough
        for all.
        """
        claims, places = set[Claim](), set[Precedence | None]()
        for rule in rules:
            claims.add(_claim(rule))
            places.add(rule.precedence)
            yield
        if len(places) <= self._capacity:
            return Plan({}, set())
        ordered: list[Claim] = []
        for part in sorted_in_parts(claims):
            ordered += part
            yield
        return (yield from plan(ordered, self._capacity))


def _claim(rule: PolicyRule) -> Claim:
    assert rule.precedence is not None
    return rule.precedence, rule.policy.namespace
