"""Deleting all that lint calls dead or redundant changes no verdict, even for Pods that lint has not seen."""

from __future__ import annotations

import json
from collections import Counter
from copy import deepcopy
from itertools import product
from random import Random

import pytest

from antctl.repository.state import understood
from computation.lint.checks import lint
from computation.lint.findings import Check
from computation.reachability.snapshot import NAME_LABEL, Snapshot, key_of
from tests.computation.manifests import Manifest
from tests.computation.reachability.states import enforced, pairs, states
from tests.e2e.nativeverdicts import NativeOracle


def overlapping_policies(seed: int) -> tuple[list[Manifest], set[tuple[str, int]]]:
    """Return a generated cluster in which some policies have a copy with reordered rules, and its probes."""
    random = Random(seed)
    *_, state = states(seed, native=seed % 4 > 0)
    objects = deepcopy(state.objects)
    for each in objects:
        if each["kind"] == "Namespace":  # as the API server does
            each["metadata"]["labels"][NAME_LABEL] = each["metadata"]["name"]
    for each in deepcopy(objects):
        if each["kind"] in ("NetworkPolicy", "ClusterNetworkPolicy") and random.random() < 0.5:
            each["metadata"]["name"] += "-copy"
            each["metadata"]["uid"] += "-copy"
            reordered = random.random() < 0.6
            if "priority" in each["spec"] and reordered:
                each["spec"]["priority"] += 41
            for rules in filter(None, map(each["spec"].get, ("ingress", "egress") if reordered else ())):
                rules[:] = random.sample(rules, random.randint(1, len(rules)))
            objects.append(each)
    return json.loads(json.dumps(objects)), set(state.probes)  # without shared lists


def follow_advice(objects: list[Manifest], see_pods: bool, deleted: Counter[Check]) -> list[Manifest]:
    decoded = [
        (value, each) for each in deepcopy(objects) for _, value in understood("", each, [], workloads=False)
    ]
    kept = {key_of(value): each for value, each in decoded}
    snapshot = Snapshot(value for value, each in decoded if see_pods or each["kind"] != "Pod")
    advice = [each for each in lint(snapshot) if each.check in (Check.DEAD_RULE, Check.REDUNDANT_POLICY)]
    for check, key, path, *_ in sorted(advice, key=lambda each: each.path, reverse=True):
        deleted[check] += 1
        match path:
            case (_, section, position):
                if types := getattr(snapshot.objects[key].spec, "policy_types", None):
                    kept[key]["spec"]["policyTypes"] = list(types)
                del kept[key]["spec"][section][position]
            case (_, section):
                del kept[key]["spec"][section]
            case _:
                del kept[key]
    return list(kept.values())


@pytest.mark.parametrize("seeds", [range(30), pytest.param(range(30, 1000), marks=pytest.mark.soak)], ids=str)
def test_deleting_dead_rules_and_redundant_policies_changes_no_verdict(seeds: range) -> None:
    deleted = Counter[Check]()
    for seed in seeds:
        objects, probes = overlapping_policies(seed)
        before = NativeOracle(enforced(objects))
        after = NativeOracle(enforced(follow_advice(objects, seed % 3 == 0, deleted)))
        for pair, probe, family in product(pairs(), probes, (4, 6)):
            packet = (*pair, *probe, family)
            assert before.allowed(*packet) == after.allowed(*packet), (seed, packet)
    assert min(deleted[Check.DEAD_RULE], deleted[Check.REDUNDANT_POLICY]) > len(seeds) / 3
