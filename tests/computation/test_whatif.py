"""A review that sees one Namespace agrees with a comparison of the whole cluster."""

from __future__ import annotations

from itertools import pairwise, product
from typing import Any

import msgspec
import pytest

from antctl.whatif.state import understood
from apis.kubernetes.core import Namespace
from computation.whatif import local
from computation.whatif.findings import UNCERTAIN
from computation.whatif.report import OUTSIDE, Change, report
from computation.whatif.snapshot import Snapshot, key_of
from runtime.manifestfiles import Document, parse
from tests.computation.reachability.states import states
from tests.e2e.policysets import NAMESPACES
from tests.support.whatif import antrea_policy, connections, manifest, pod, policy


def decoded(documents: list[Document]) -> list[Any]:
    return [value for each in documents for _, value in understood("test", each, [], workloads=True)]


def pairs(changes: list[Change]) -> set[tuple[Any, ...]]:
    return {
        (each.change, source, destination, each.protocol, each.port, family)
        for each in changes
        for source, destination, family in product(each.sources, each.destinations, each.ip_families)
        if source != destination and each.change in ("Opens", "Closes")
    }


def covers(ranges: str, protocol: str, port: int) -> bool:
    for name, _, numbers in (each.partition(" ") for each in ranges.split(", ")):
        limits = (numbers or "1-65535").split("-")
        if name == "any" or (name == protocol and int(limits[0]) <= port <= int(limits[-1])):
            return True
    return False


@pytest.mark.parametrize("native", [False, True])
def test_a_local_review_is_exact_inside_and_misses_nothing_outside(native: bool) -> None:
    checked = 0
    steps = [
        step for seed in range(6) for step in pairwise(decoded(each.objects) for each in states(seed, native))
    ]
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
        found = local.review(namespace, own + shared, drafts, deleted).changes
        whole = pairs(report(Snapshot(old), Snapshot(rest + drafts), set()).changes)
        inside = {each for each in whole if all(name.startswith(f"{namespace}/") for name in each[1:3])}
        assert pairs(found) == inside
        for change, *ends, protocol, port, _ in whole - inside:
            source, destination = (name if name.startswith(f"{namespace}/") else OUTSIDE for name in ends)
            checked += 1
            assert any(
                each.change == f"May{change[:-1]}"
                and source in each.sources
                and destination in each.destinations
                and covers(each.port_ranges, protocol, port)
                for each in found
            ), (change, ends, protocol, port)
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
    assert [(each.type, each.subject) for each in found.findings] == [(UNCERTAIN, "Group g")]
