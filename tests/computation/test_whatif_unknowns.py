"""What-if gives no all-clear for a change that affects only things that the manifests do not show."""

from __future__ import annotations

import pytest

from antctl.whatif import printing
from computation.reachability.snapshot import Snapshot
from computation.whatif import local
from computation.whatif.listing import SUMMARY
from computation.whatif.report import report
from runtime.manifestfiles import parse
from tests.computation.test_whatif import decoded
from tests.support.whatif import antrea_policy, manifest, pod, policy

PODS = pod("web", "app: web", 80) + pod("db", "app: db", 5432)
DB, WEB, LEDGER = (f"podSelector: {{matchLabels: {{app: {app}}}}}" for app in ("db", "web", "ledger"))
TEAM = "namespaceSelector: {matchLabels: {team: a}}"


def admitting(*peers, ports=""):
    return policy(
        "db", f"{DB}, ingress: [{{from: [{', '.join(f'{{{p}}}' for p in peers)}], ports: [{ports}]}}]"
    )


def cluster_policy(applied_to, rules):
    spec = f"priority: 1, appliedTo: [{{{applied_to}}}], {rules}"
    return manifest("crd.antrea.io/v1beta1", "ClusterNetworkPolicy", "c", spec, "")


def among(values):
    return f"podSelector: {{matchExpressions: [{{key: app, operator: In, values: [{values}]}}]}}"


def blocking(*names):
    return antrea_policy("p", f"egress: [{{action: Drop, to: {[{'fqdn': each} for each in names]}}}]")


def only_from(peer):
    return antrea_policy("p", f"ingress: [{{action: Allow, from: [{{{peer}}}]}}, {{action: Drop}}]")


def compared(before, after):
    return report(*(Snapshot(decoded(parse(PODS + each, ""))) for each in (before, after)), set())


def table(before, after):
    found = compared(before, after)
    return " ".join(printing.changes_table(found.changes, found.pods).split())


DIFFERENT = {
    "Pods of an operator": (policy("p", LEDGER), "", "→ Pods with app=ledger in Namespace shop, any port"),
    "one of several values": (
        admitting(among("web, job")),
        admitting(WEB),
        "closes: Pods with app=job in Namespace shop → shop/db",
    ),
    "Namespaces of other repositories": (
        admitting("podSelector: {}"),
        admitting("namespaceSelector: {}"),
        "opens: Pods of unknown Namespaces → shop/db",
    ),
    "the same labels in other Namespaces": (
        admitting(WEB),
        admitting(WEB + ", namespaceSelector: {}"),
        "opens: Pods with app=web in unknown Namespaces → shop/db",
    ),
    "a Pod that two selectors match": (
        policy("p", LEDGER) + policy("q", "podSelector: {matchLabels: {tier: open}}, ingress: [{}]"),
        policy("p", LEDGER),
        "if the destination's label tier is open",
    ),
    "labels of a Namespace without a manifest": (
        admitting(f"{TEAM}, {WEB}") + policy("w", f"{WEB}, policyTypes: [Egress]"),
        admitting(f"{TEAM}, {WEB}")
        + policy("w", f"{WEB}, policyTypes: [Egress], egress: [{{to: [{{{DB}}}]}}]"),
        "may open: shop/web → shop/db, TCP port 5432, if the source Namespace's label team is a",
    ),
    "a rule for each Namespace, where none is known": (
        "",
        cluster_policy(TEAM, "ingress: [{action: Drop, from: [{namespaces: {match: Self}}]}]"),
        "closes: Pods of unknown Namespaces with team=a → Pods of unknown Namespaces with team=a",
    ),
    "the address of a Pod": (
        admitting("ipBlock: {cidr: 10.0.0.0/9}"),
        admitting("ipBlock: {cidr: 10.0.0.0/8}"),
        "may open: shop/web → shop/db, TCP port 5432, if the source's address is in 10.128.0.0/9",
    ),
    "IPv6": (admitting(), admitting("ipBlock: {cidr: 0.0.0.0/0}"), "closes: ::/0"),
    "a named port": (
        policy("p", LEDGER),
        policy("p", LEDGER + ", ingress: [{ports: [{port: sql}]}]"),
        "TCP, if the port's name is sql",
    ),
    "other names of a domain": (
        blocking("*.example.com"),
        blocking("a.example.com"),
        "*.example.com but not a.example.com",
    ),
    "other clusters": (
        only_from(WEB),
        only_from(WEB + ", scope: ClusterSet"),
        "opens: Pods with app=web in Namespace shop in other clusters →",
    ),
    "clients of a Service": (
        "",
        cluster_policy(
            "service: {name: web, namespace: shop}",
            "ingress: [{action: Drop, from: [{ipBlock: {cidr: 192.0.2.0/24}}]}]",
        ),
        "closes: 192.0.2.0/24 → service/shop/web, any port",
    ),
}
EQUAL = {
    "halves of a block": (
        admitting("ipBlock: {cidr: 10.0.0.0/8}"),
        admitting("ipBlock: {cidr: 10.0.0.0/9}", "ipBlock: {cidr: 10.128.0.0/9}"),
    ),
    "a range of ports": (
        admitting(ports="{port: 80}, {port: 81}"),
        admitting(ports="{port: 80, endPort: 81}"),
    ),
    "all ports": (admitting(ports="{protocol: TCP}"), admitting(ports="{port: 1, endPort: 65535}")),
    "a list of values": (admitting(WEB, LEDGER), admitting(among("web, ledger"))),
    "a name within a wildcard": (blocking("*.example.com"), blocking("*.example.com", "a.example.com")),
}


@pytest.mark.parametrize(("before", "after", "expected"), DIFFERENT.values(), ids=list(DIFFERENT))
def test_a_change_is_found(before, after, expected):
    assert expected in table(before, after)


@pytest.mark.parametrize(("before", "after"), EQUAL.values(), ids=list(EQUAL))
def test_another_way_to_write_the_same_set_is_no_change(before, after):
    found = compared(before, after)
    assert (found.changes, found.findings) == ([], [])


NARROWED = "podSelector: {matchLabels: {app: web}, matchExpressions: [{key: x, operator: DoesNotExist}]}"


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (among("web, db"), "podSelector: {}", "opens: other Pods of Namespace shop → shop/db"),
        (WEB, NARROWED, "may close: Pods with app=web in Namespace shop → shop/db"),
    ],
)
def test_a_change_that_only_future_pods_see_is_listed(before, after, expected):
    assert expected in table(admitting(before), admitting(after))
    stored, draft = (decoded(parse(each, "")) for each in (PODS + admitting(before), admitting(after)))
    found = local.review(
        "shop", [*decoded(parse(manifest("v1", "Namespace", "shop", "", ""), "")), *stored], draft, ()
    )
    assert {each.scope for each in found.changes} == {"OtherPeers"}
    assert [each.message.partition(":")[0] for each in found.findings] == ["only future Pods are affected"]


def test_too_many_selectors_for_future_pods_give_no_all_clear(monkeypatch):
    monkeypatch.setattr("computation.whatif.report.MAX_FUTURE_SELECTORS", 1)
    found = compared(admitting(among("web, db")), admitting("podSelector: {}"))
    assert (found.changes, [each.type for each in found.findings]) == ([], ["NotCompared"])


def test_many_conditions_on_unknown_addresses_are_summarized():
    rules = [
        {"from": [{"ipBlock": {"cidr": f"10.{n // 100}.{n % 100}.0/24"}}], "ports": [{"port": 2 * n + 1}]}
        for n in range(400)
    ]
    changes = compared("", policy("db", f"{DB}, ingress: {rules}")).changes
    assert [each.condition for each in changes if each.change == "MayClose"] == [SUMMARY, SUMMARY]
    (exact,) = [each for each in changes if each.sources == ["10.3.99.0/24"]]
    assert printing.ports(exact) == "any port except TCP 799"


def test_same_labels_in_an_unknown_namespace_are_uncertain():
    draft = cluster_policy(TEAM, "ingress: [{action: Drop, from: [{namespaces: {sameLabels: [zone]}}]}]")
    shop = manifest("v1", "Namespace", "shop", "", "")
    (finding,) = [each for each in compared(shop, shop + draft).findings if each.type == "Uncertain"]
    assert "uses sameLabels in the unknown Namespace {team=a}" in finding.message
