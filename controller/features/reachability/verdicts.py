"""Evaluate the checks of each path, and combine them into the status of a review."""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator, Iterable
from typing import Final, NamedTuple

from apiserver.resources import Object
from computation.querying import DECODING
from computation.reachability import words
from computation.reachability.explaining import Direction
from computation.reachability.review import ALLOWED, DENIED, UNKNOWN, described
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules, read
from computation.steps import Work
from controller.features.reachability import arrival
from controller.features.reachability.enforcement import Enforcement
from controller.features.reachability.paths import Drop, FixedCheck, Path, PolicyCheck
from controller.features.reachability.places import Place
from controller.features.reachability.routing import Route

MAX_LISTED: Final = 10  # paths of each verdict in a status
_SEVERITY: Final = {True: 0, None: 1, False: 2}


class Result(NamedTuple):
    check: PolicyCheck | FixedCheck
    found: Direction


class Outcome(NamedTuple):
    """A packet's path, with its egress and ingress verdicts."""

    path: Path
    egress: Result
    ingress: Result

    @property
    def deciding(self) -> Result:
        return _deciding((self.ingress, self.egress))

    @property
    def verdict(self) -> str:
        return words.VERDICTS[self.deciding.found.allowed]


def _deciding(results: Iterable[Result]) -> Result:
    return max(
        results,
        key=lambda each: (
            _SEVERITY[each.found.allowed],
            each.found.decisive is not None,
            bool(each.found.looks),
        ),
    )


class Evaluator:
    """Evaluates the egress and ingress policies along each path of a connection.

    With ``staged``, staged policies count as enforced: all of them, or only those of ``namespace``.
    """

    def __init__(self, staged: bool, namespace: str = "") -> None:
        self.met_staged_rule = False
        self.unsupported: dict[Rule, None] = {}  # applied to a Node, which cannot enforce them
        self._staged = staged
        self._namespace = namespace
        self._rules: dict[tuple[frozenset[str], str], Rules] = {}

    def evaluate(self, route: Route) -> Generator[None, None, list[Outcome]]:
        outcomes = []
        for path in route.paths:
            egress = yield from self._direction(path, EGRESS)
            ingress = yield from self._direction(path, INGRESS)
            outcomes.append(Outcome(path, egress, ingress))
        return outcomes

    def _direction(self, path: Path, direction: str) -> Generator[None, None, Result]:
        checks = [each for each in path.checks if each.direction == direction]
        results = []
        for check in checks or [FixedCheck(direction, True, "no policy is evaluated on this path")]:
            if isinstance(check, FixedCheck):
                found = Direction(check.allowed, (), None, ())
            else:
                rules = yield from self._rules_of(check.subject, direction)
                found = yield from arrival.compare(rules, check.peers, check.subject.side.end, check.traffic)
                self.met_staged_rule |= any(look.rule.staged for look in found.looks)
            results.append(Result(check, found))
            if found.allowed is False:
                break
        return _deciding(reversed(results))

    def _rules_of(self, subject: Place, direction: str) -> Generator[None, None, Rules]:
        targets = subject.side.end.targets
        if (targets, direction) not in self._rules:
            rules, work = [], Work()
            for body in subject.side.policies:
                for rule in read(body, self._staged, remote=subject.pod is not None):
                    if subject.is_node and not rule.works_on_nodes:
                        if rule.direction == direction and rule.targets & targets:
                            self.unsupported[rule] = None
                    elif not rule.staged or self._namespace in ("", rule.policy.namespace):
                        rules.append(rule)
                    if work.done(DECODING):
                        yield
            self._rules[targets, direction] = Rules.of(rules, direction, targets)
        return self._rules[targets, direction]


def worst(outcomes: list[Outcome]) -> Outcome:
    """Return the path with the most restrictive verdict, which the status describes in detail."""
    return max(outcomes, key=lambda each: _SEVERITY[each.deciding.found.allowed])


class StatusWriter:
    """Writes the status for a user who may see the whole cluster."""

    def __init__(self, enforcement: Enforcement) -> None:
        self._enforcement = enforcement

    def status(self, outcomes: list[Outcome]) -> Object:
        shown = worst(outcomes)
        counts = Counter(each.verdict for each in outcomes)
        status: Object = {
            "verdict": shown.verdict if len(counts) == 1 else UNKNOWN,
            "egress": self.direction(shown.egress),
            "ingress": self.direction(shown.ingress),
        }
        if len(counts) > 1:
            status["reason"] = "it depends on the endpoint or Node that load balancing chooses"
        if shown.path.steps:
            status["pathCount"] = len(outcomes)
            status["paths"] = [
                self._path(outcome)
                for verdict in (DENIED, UNKNOWN, ALLOWED)
                for outcome in [each for each in outcomes if each.verdict == verdict][:MAX_LISTED]
            ]
        return status

    def direction(self, result: Result) -> Object:
        check, found = result
        if isinstance(check, FixedCheck):
            fixed: Object = {"verdict": words.VERDICTS[check.allowed], "reason": check.reason}
            return fixed | {"dropReason": check.drop_reason.value} if isinstance(check, Drop) else fixed
        answer = described(found, check.subject.text)
        if check.remark and found.allowed is not None and found.looks:
            answer["reason"] += f" ({check.remark})"
        if check.subject.entity:
            answer["externalEntity"] = check.subject.entity
        policies = [look.rule.policy for look in found.looks] + [rule.policy for rule in found.isolating]
        if policies:
            answer["enforcement"] = self._enforcement.on(check.subject.node, policies)
        return answer

    def _path(self, outcome: Outcome) -> Object:
        path = outcome.path
        entry: Object = {
            "verdict": outcome.verdict,
            "reason": self.direction(outcome.deciding)["reason"],
            "steps": list(path.steps),
        }
        if destination := path.destination.reference:
            entry["destination"] = destination
        if path.destination.cluster and outcome.egress.found.allowed:
            entry["cluster"] = path.destination.cluster
        if path.traffic.port:
            entry["port"] = path.traffic.port
        return entry
