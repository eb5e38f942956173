"""A verdict is certain exactly if it is the same for every order of the rules with equal priority."""

from __future__ import annotations

import json
from itertools import product
from random import Random

import pytest

from antctl.whatif import printing
from computation.reachability import dimensions, evaluating, review
from computation.reachability.building import build
from computation.reachability.members import POD, Member
from computation.reachability.snapshot import Snapshot
from computation.whatif.report import report
from runtime.manifestfiles import parse
from tests.computation.reachability.test_explaining import explained, passes
from tests.computation.test_whatif import decoded
from tests.support.whatif import manifest, pod, policy

WEB, DB = ("shop", "web"), ("shop", "db")
PORTS = (80, 81, 82)
BASE = (
    "".join(
        pod(name, f"app: {name}", 80) + f"status: {{phase: Running, podIPs: [{{ip: 10.0.0.{number}}}]}}\n"
        for number, name in enumerate(("web", "db"), 1)
    )
    + manifest("crd.antrea.io/v1beta1", "Tier", "application", "priority: 250", "")
    + manifest("crd.antrea.io/v1beta1", "Tier", "baseline", "priority: 253", "")
)
ALLOW_WINS = "the winner of the tie between the rules ingress[0] with priority 5 in tier 250 is an Allow rule"


def tiered(name, *rules, section="ingress", tier="application", priority=5):
    """Return a policy for the Pod that has this end of the connection. A rule is an action and its ports."""
    written = [{"action": action, "ports": [{"port": each} for each in ports]} for action, *ports in rules]
    subject = f"{{podSelector: {{matchLabels: {{app: {'db' if section == 'ingress' else 'web'}}}}}}}"
    spec = f"tier: {tier}, priority: {priority}, appliedTo: [{subject}], {section}: {json.dumps(written)}"
    return manifest("crd.antrea.io/v1beta1", "ClusterNetworkPolicy", name, spec, f"uid: {name}")


def snapshot(policies):
    return Snapshot(decoded(parse(BASE + policies, "")))


class Case:
    """Random policies, and the verdicts that each order of their tied rules gives."""

    def __init__(self, seed):
        random = Random(seed)
        self.text, self.rules, self.isolated = "", [], random.random() < 0.3
        if self.isolated:
            self.text = policy("k8s", "podSelector: {}, ingress: [{ports: [{port: 80}]}]")
        for number in range(random.randint(2, 7)):
            section = random.choice(("ingress", "ingress", "egress"))
            tier, priority = random.choice(
                (("application", 5),) * 3 + (("application", 5.5), ("baseline", 5))
            )
            actions = ("Allow", "Allow", "Drop", "Reject") + ("Pass", "Pass") * (tier != "baseline")
            rules = [
                (random.choice(actions), *random.sample(PORTS, random.randint(1, 2)))
                for _ in range(random.randint(1, 2))
            ]
            self.text += tiered(f"p{number}", *rules, section=section, tier=tier, priority=priority)
            self.rules += [(section, tier, (priority, index), each) for index, each in enumerate(rules)]

    def verdicts(self, port):
        return {
            all(each) for each in product(self._verdicts("egress", port), self._verdicts("ingress", port))
        }

    def _verdicts(self, section, port):
        for action in self._first(section, "application", port) or {"Pass"}:
            if action != "Pass":
                yield action == "Allow"
            elif self.isolated and section == "ingress":
                yield port == 80
            else:
                yield from (each == "Allow" for each in self._first(section, "baseline", port) or {"Allow"})

    def _first(self, section, tier, port):
        """Return the actions of the rules that are the first match in some order."""
        found = [
            (place, rule[0]) for *key, place, rule in self.rules if key == [section, tier] and port in rule
        ]
        return {action for place, action in found if place == min(found)[0]}


def test_verdict_is_certain_exactly_if_all_orders_agree() -> None:
    seen = []
    for seed in range(300):
        case = Case(seed)
        state = snapshot(case.text)
        (model,) = build([state])
        source, destination = (model.class_of[Member(POD, *each)] for each in (WEB, DB))
        allowed = evaluating.opening(model.allowed(destination))[source]
        for port in PORTS:
            verdicts = case.verdicts(port)
            asked = dimensions.traffic("TCP", port) & dimensions.FAMILIES[4]
            assert {bool(asked & allowed), asked <= allowed} == verdicts, (seed, port)
            both = explained(state.graph, WEB, DB, "TCP", port)
            seen.append(verdicts.pop() if len(verdicts) == 1 else None)
            assert passes(both) is seen[-1], (seed, port)
            assert all((len(each.tied) > 1) == (each.allowed is None) for each in both), (seed, port)
    assert min(map(seen.count, (True, False, None))) > 50


def test_change_is_certain_only_between_certain_verdicts() -> None:
    for seed in range(0, 200, 2):
        old, new = Case(seed), Case(seed + 1)
        changes = report(snapshot(old.text), snapshot(new.text), set()).changes
        found = {
            each.change
            for each in changes
            if "shop/web" in each.sources and "shop/db" in each.destinations and not each.scope
        }
        was, now = old.verdicts(80), new.verdicts(80)
        if len(was) == len(now) == 2:
            assert found <= {"MayOpen", "MayClose"}, seed
        elif was == now:
            assert not found, seed
        else:
            opens, certain = was == {False} or now == {True}, len(was) == len(now)
            assert found == {(("MayClose", "Closes"), ("MayOpen", "Opens"))[opens][certain]}, seed


@pytest.mark.parametrize(("allow", "drop"), [("a", "b"), ("b", "a")])
def test_explanation_names_the_tied_rules_and_the_remedy(allow: str, drop: str) -> None:
    graph = snapshot(
        tiered(allow, ("Allow", 80)) + tiered(drop, ("Drop", 80)) + tiered("c", ("Drop", 81))
    ).graph
    status = review.described(explained(graph, WEB, DB, "TCP", 80)[1], "shop/db")
    assert (status["verdict"], status.keys()) == ("Unknown", {"verdict", "reason", "rules"})
    assert status["reason"] == (
        "it depends on which rule the Node applies: ingress[0] of AntreaClusterNetworkPolicy:a and "
        "ingress[0] of AntreaClusterNetworkPolicy:b have the same tier, priority and position; "
        "give the policies different priorities"
    )


def test_what_if_states_the_condition() -> None:
    drop = tiered("drop", ("Drop", 80))
    found = report(snapshot(drop), snapshot(drop + tiered("allow", ("Allow", 80))), set())
    assert {(each.change, each.condition) for each in found.changes} == {("MayOpen", ALLOW_WINS)}
    table = printing.changes_table(found.changes, found.pods)
    assert f"may open: shop/web → shop/db, TCP port 80, if {ALLOW_WINS}" in table


def test_reason_names_a_tie_only_if_it_changes_the_verdict() -> None:
    ties = tiered("a", ("Allow", 80), ("Pass", 81)) + tiered("b", ("Drop", 80), ("Drop", 81))
    changes = report(snapshot(""), snapshot(ties + policy("deny", "podSelector: {}")), set()).changes
    rival = (
        "drops it, but ingress[0] of AntreaClusterNetworkPolicy:a has the same tier, priority and position"
    )
    to_db = [each for each in changes if "shop/db" in each.destinations]
    assert {each.change for each in to_db if "same tier" in each.reason} == {"MayClose"}
    assert any(each.reason.endswith(rival) for each in to_db)


def test_unchanged_tie_is_no_change() -> None:
    tie = tiered("drop", ("Drop", 80)) + tiered("allow", ("Allow", 80))
    found = report(snapshot(tie), snapshot(tie + tiered("more", ("Reject", 81))), set())
    assert {(each.change, each.port) for each in found.changes} == {("Closes", 81)}


def test_layer_7_rule_that_ties_with_allow_lets_tcp_open() -> None:
    http = tiered("http", ("Allow", 80)).replace(
        '"ports"', '"l7Protocols": [{"http": {"path": "/a"}}], "ports"'
    )
    plain = tiered("plain", ("Allow", 80))
    assert passes(explained(snapshot(http + plain).graph, WEB, DB, "TCP", 80)) is True
    changes = report(snapshot(plain), snapshot(plain + http), set()).changes
    assert {(each.change, each.scope) for each in changes} == {("MayClose", "Layer7")}
