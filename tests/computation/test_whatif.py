"""A review that sees one Namespace agrees with a comparison of the whole cluster."""

from __future__ import annotations

from collections import defaultdict
from itertools import pairwise, product
from typing import Any

import msgspec
import pytest

from antctl.repository.state import understood
from apis.kubernetes.core import Namespace, Pod
from computation.reachability.dimensions import traffic
from computation.reachability.sets import NONE, ConnectionSet, union
from computation.reachability.snapshot import Snapshot, declared_ports, key_of
from computation.whatif import local
from computation.whatif.changes import UNDECLARED_PORTS
from computation.whatif.findings import UNCERTAIN
from computation.whatif.report import OUTSIDE, Change, report
from runtime.manifestfiles import Document, parse
from tests.computation.reachability.states import states
from tests.e2e.policysets import NAMESPACES
from tests.support.whatif import antrea_policy, connections, manifest, pod, policy


def decoded(documents: list[Document]) -> list[Any]:
    return [value for each in documents for _, value in understood("test", each, [], workloads=True)]


def pairs(changes: list[Change]) -> dict[tuple[str, ...], ConnectionSet]:
    """The traffic that changes, by kind of change, scope, source, destination and IP family."""
    found = defaultdict(lambda: NONE)
    for each in changes:
        for source, destination, family in product(each.sources, each.destinations, each.ip_families):
            if source != destination and "{" not in source + destination:
                found[each.change, each.scope, source, destination, family] |= each.traffic
    return found


@pytest.mark.parametrize("native", [False, True])
def test_a_local_review_is_exact_inside_and_misses_nothing_outside(native: bool) -> None:
    checked = 0
    steps = [
        step for seed in range(6) for step in pairwise(decoded(each.objects) for each in states(seed, native))
    ]
    declared = union(
        traffic(*port) for each in steps[0][0] if isinstance(each, Pod) for port in declared_ports(each)
    )
    for (old, later), namespace in product(steps, NAMESPACES):
        own, drafts = (
            [each for each in some if each.metadata.namespace == namespace] for some in (old, later)
        )
        if own == drafts:
            continue
        rest = [each for each in old if each.metadata.namespace != namespace]
        shared = [
            each
            for each in rest
            if not each.metadata.namespace
            and (not isinstance(each, Namespace) or each.metadata.name == namespace)
        ]
        deleted = set(map(key_of, own)) - set(map(key_of, drafts))
        found = pairs(local.review(namespace, own + shared, drafts, deleted).changes)
        whole = pairs(report(Snapshot(old), Snapshot(rest + drafts), set()).changes)
        inside = {key for key in whole if all(name.startswith(f"{namespace}/") for name in key[2:4])}
        assert {key: found[key] for key in found if OUTSIDE not in key} == {key: whole[key] for key in inside}
        for key in whole.keys() - inside:
            change, scope, *ends, family = key
            source, destination = (name if name.startswith(f"{namespace}/") else OUTSIDE for name in ends)
            missed = (
                whole[key]
                - found["MayOpen" if "Open" in change else "MayClose", "", source, destination, family]
            )
            assert missed <= (declared if scope == UNDECLARED_PORTS else NONE), key
            checked += 1
    assert checked > 100


def admitting(peers: str, ports: str = "{port: 80}") -> str:
    return policy("web", f"ingress: [{{from: [{peers}], ports: [{ports}]}}]")


def group(spec: str) -> str:
    return manifest("crd.antrea.io/v1beta1", "Group", "g", spec)


A, B, GUESTS = (f"{{namespaceSelector: {{matchLabels: {{team: {team}}}}}}}" for team in ("a", "b", "guests"))
STORED = (
    manifest("v1", "Namespace", "shop", "")
    + pod("web", "app: web", 80)
    + admitting(A)
    + antrea_policy("guard", f"ingress: [{{action: Drop, from: [{GUESTS}]}}]").replace(
        "Network", "ClusterNetwork"
    )
)


@pytest.mark.parametrize(
    ("draft", "expected"),
    [
        (admitting(A), set()),
        (admitting(A + ", {podSelector: {}}"), set()),
        (admitting(f"{A}, {GUESTS}"), set()),
        (admitting(f"{A}, {B}"), {"MayOpen */* web TCP 80"}),
        (admitting(A + ", {ipBlock: {cidr: 192.0.2.0/24}}"), {"MayOpen */* web TCP 80"}),
        (admitting(A[:-1] + ", podSelector: {matchLabels: {a: b}}}"), {"MayClose */* web TCP 80"}),
        (admitting(A, "{port: 80, endPort: 90}"), {"MayOpen */* web TCP 81-90"}),
        (
            group("serviceReference: {name: s, namespace: other}")
            + antrea_policy("p", "egress: [{action: Drop, to: [{group: g}]}]"),
            {"MayClose web */* any port"},
        ),
    ],
)
def test_outside_peers_are_compared_by_rule(draft: str, expected: set[str]) -> None:
    found = local.review("shop", decoded(parse(STORED, "")), decoded(parse(draft, "")), ())
    assert connections(msgspec.json.encode(found).decode()) == expected


def test_a_target_group_that_depends_on_other_namespaces_is_uncertain() -> None:
    draft = group("namespaceSelector: {}") + antrea_policy("p", "").replace("podSelector: {}", "group: g")
    found = local.review("shop", decoded(parse(STORED, "")), decoded(parse(draft, "")), ())
    assert [(each.type, each.subject) for each in found.findings if each.subject] == [(UNCERTAIN, "Group g")]
