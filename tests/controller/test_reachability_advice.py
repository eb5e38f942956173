"""A review says what each rule matches, what differs and what to change, and hides other Namespaces."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from antctl.explain.printing import lines, written_rules
from tests.computation.harness import upsert
from tests.computation.manifests import cluster_policy, namespace, namespaces, pod, pods, policy
from tests.controller import recorded
from tests.controller.recorded import Recorded

DB, WEB, STRANGER = "10.8.0.1", "10.8.0.2", "10.8.0.3"
POLICY = "K8sNetworkPolicy:shop/p"


@pytest.fixture
async def controller() -> AsyncIterator[Recorded]:
    async with recorded.controller() as running:
        apply(
            running,
            namespace("shop"),
            namespace("secret", {"team": "secret"}),
            pod("db", {"app": "db"}, namespace="shop", ips=(DB,)),
            pod("web", {"app": "web"}, namespace="shop", ips=(WEB,)),
            pod("secret", {"app": "secret"}, namespace="secret", ips=(STRANGER,)),
        )
        yield running


def apply(controller: Recorded, *manifests: Any) -> None:
    for each in manifests:
        upsert(controller.graph, each)
    list(controller.graph.flush())


async def review(controller: Recorded, source: str, destination: str = DB, team: bool = False) -> Any:
    resource = "namespaces/shop/localconnectionreviews" if team else "connectionreviews"
    request = {
        "method": "POST",
        "path": f"/apis/reachability.antrea.io/v1alpha1/{resource}",
        "body": json.dumps(
            {"spec": {"source": {"ip": source}, "destination": {"ip": destination}, "port": 81}}
        ),
        "headers": {"Content-Type": "application/json"},
    }
    async with controller.ask(request) as response:
        assert response.status == 201, await response.text()
        return (await response.json())["status"]


@pytest.mark.parametrize(
    ("source", "rule", "matches", "mismatch"),
    [
        (WEB, {"from": [pods(app="api", tier="x"), pods(app="web", env="prod")]},
         "Pods with app=api,tier=x in Namespace shop or Pods with app=web,env=prod in Namespace shop"
         " on any port", "Pod shop/web has no label env"),
        (WEB, {"from": [pods(app="api")], "ports": [{"port": 70, "endPort": 80}]},
         "Pods with app=api in Namespace shop on TCP 70-80",
         "Pod shop/web has app=web, and the connection uses TCP 81"),
        (STRANGER, {"from": [pods()]},
         "all Pods in Namespace shop on any port", "Pod secret/secret is in Namespace secret"),
        (STRANGER, {"from": [namespaces(team="a")]}, "all Pods in Namespaces with team=a on any port",
         "Pod secret/secret is in a Namespace with team=secret"),
        ("192.0.2.1", {"from": [{"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.0/30"]}}]},
         "192.0.2.0/24 (except 192.0.2.0/30) on any port", "192.0.2.1 is not among them"),
        (WEB, {"ports": [{"port": "sql", "protocol": "TCP"}]},
         "any address on the TCP port named sql", "the connection uses TCP 81"),
    ],
)  # fmt: skip
async def test_a_rule_says_what_differs(
    controller: Recorded, source: str, rule: Any, matches: str, mismatch: str
) -> None:
    apply(controller, policy(namespace="shop", ingress=[rule]))
    printed = lines("", {"status": await review(controller, source)}, {"egress": "", "ingress": ""}, {}, [])
    assert f"ingress[0] of {POLICY} allows {matches}, but {mismatch}\n" in printed


async def test_following_the_remedies_allows_the_connection(controller: Recorded) -> None:
    async def ingress(*ports: int) -> Any:
        rules = [{"from": [pods(app="web")], "ports": [{"port": each} for each in ports]}] if ports else None
        apply(controller, policy(namespace="shop", types=["Ingress"], ingress=rules))
        return (await review(controller, WEB, team=True))["ingress"]

    closed = await ingress()
    assert [each["rule"] for each in closed["rules"]] == ["(isolation)"]
    assert written_rules(closed) == []
    assert closed["remedy"] == (
        f"add an ingress rule for Pods with app=web in Namespace shop on TCP 81 to {POLICY}, which has none"
    )
    assert (await ingress(80))["remedy"] == f"add TCP 81 to the ports of ingress[0] of {POLICY}"
    opened = await ingress(80, 81)
    assert (opened["verdict"], opened.get("remedy")) == ("Allowed", None)


async def test_a_team_learns_nothing_about_the_labels_of_another(controller: Recorded) -> None:
    peers = [pods(app="api") | namespaces(team="a")]
    rules = {"ingress": [{"from": peers}], "egress": [{"to": peers}]}
    apply(controller, policy(namespace="shop", **rules), policy("secret", namespace="secret", **rules))

    async def both() -> list[Any]:
        return [await review(controller, *ends, team=True) for ends in ((STRANGER, DB), (DB, STRANGER))]

    before = await both()
    assert before[0]["ingress"]["rules"][0]["mismatch"] == "the source is not among them"
    assert "secret" not in json.dumps(before)
    apply(controller, pod("secret", {"app": "api"}, namespace="secret", ips=(STRANGER,)))
    assert await both() == before


async def test_only_administrators_see_the_rule_of_a_cluster_policy(controller: Recorded) -> None:
    apply(
        controller,
        cluster_policy(ingress=[{"name": "secret", "action": "Deny", "from": [{"namespaces": {}}]}]),
    )
    assert "in a rule before secret of" in (await review(controller, WEB))["ingress"]["remedy"]
    status = await review(controller, WEB, team=True)
    assert status["ingress"]["remedy"].startswith("ask a cluster administrator")
    assert "secret" not in json.dumps(status)


async def test_only_administrators_see_tied_rules_of_cluster_policies(controller: Recorded) -> None:
    for action in ("Accept", "Deny"):
        rule = {"name": "secret", "action": action, "from": [{"namespaces": {}}]}
        manifest = cluster_policy(ingress=[rule])
        manifest["metadata"] = {"name": action.lower(), "uid": action}
        apply(controller, manifest)
    status = await review(controller, WEB)
    assert status["verdict"] == "Unknown"
    assert "accept and secret of K8sClusterNetworkPolicy:deny have the same" in status["ingress"]["reason"]
    status = await review(controller, WEB, team=True)
    assert status["verdict"] == "Unknown"
    assert "secret" not in json.dumps(status)
