"""ConnectionReviews over HTTP: the answer, and what is refused."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from apis.record import Change
from tests.computation.harness import upsert
from tests.computation.manifests import pod, policy
from tests.controller import recorded
from tests.controller.recorded import Recorded

PATH = "/apis/reachability.antrea.io/v1alpha1/connectionreviews"
TEXT = "K8sNetworkPolicy:a/np"
W, C = {"pod": {"namespace": "a", "name": "w"}}, {"pod": {"namespace": "a", "name": "c"}}


@pytest_asyncio.fixture
async def controller() -> AsyncIterator[Recorded]:
    """With the Pods w and c of the Namespace a, and np, which lets c reach w."""
    async with recorded.controller() as running:
        upsert(running.graph, pod("d", namespace="a", node="node-2", ips=("10.9.9.9",)))
        list(running.graph.flush())
        yield running


async def review(controller: Recorded, source: Any, destination: Any, **more: Any) -> tuple[int, Any]:
    body = json.dumps({"spec": {"source": source, "destination": destination, **more}})
    request = {"method": "POST", "path": PATH, "body": body, "headers": {"Content-Type": "application/json"}}
    async with controller.ask(request) as answer:
        return answer.status, await answer.json()


async def test_allowed_by_a_rule(controller: Recorded) -> None:
    code, document = await review(controller, C, W, port=80)
    assert code == 201
    status = document["status"]
    assert (status["verdict"], status["egress"]["reason"]) == (
        "Allowed",
        "no policy applies to Pod a/c in this direction",
    )
    ingress = status["ingress"]
    assert ingress["reason"] == f"the rule ingress[0] of {TEXT} allows it"
    assert ingress["decisive"]["policy"]["name"] == "np"
    assert [rule["answer"] for rule in ingress["rules"]] == ["Fits"]


async def test_denied_by_isolation_whoever_is_named_how(controller: Recorded) -> None:
    for source in ({"pod": {"namespace": "a", "name": "d"}}, {"ip": "10.9.9.9"}, {"ip": "198.51.100.7"}):
        _, document = await review(controller, source, W, port=80)
        ingress = document["status"]["ingress"]
        assert (document["status"]["verdict"], ingress["isolating"][0]["name"]) == ("Denied", "np")
        assert ingress["reason"] == f"Pod a/w is isolated by {TEXT}, and no rule allows it"


async def test_whether_it_is_in_force(controller: Recorded) -> None:
    """On the Node of the one to whom the policy applies, with its present generation."""
    made = policy("closed", namespace="a", uid="closed", types=["Egress"], generation=4)
    upsert(controller.graph, made)
    changes: list[Change] = [each for each in controller.graph.flush() if each.resource == "networkpolicies"]
    controller.stores.publish([each for each in changes if each.new and each.new.name == "closed"])

    async def enforcement() -> Any:
        _, document = await review(controller, {"ip": "10.9.9.9"}, W)
        return document["status"]["egress"]["enforcement"]

    assert (await enforcement())["state"] == "Pending"
    controller.realization.report("closed", [{"nodeName": "node-2", "generation": 3}])
    assert (await enforcement())["state"] == "Pending"
    controller.realization.report("closed", [{"nodeName": "node-2", "generation": 4}])
    assert await enforcement() == {"node": "node-2", "state": "InForce"}
    failure = {"nodeName": "node-2", "generation": 4, "realizationFailure": True, "message": "no room"}
    controller.realization.report("closed", [failure])
    assert (await enforcement())["messages"] == ["K8sNetworkPolicy:a/closed: no room"]


async def test_the_question_of_the_documentation(controller: Recorded) -> None:
    """The example of docs/tasks/policies.md, word for word."""
    text = (Path(__file__).parents[2] / "docs" / "tasks/policies.md").read_text()
    question = yaml.safe_load(text.partition("<<END\n")[2].partition("END\n")[0])
    for namespace, name in (("office", "client"), ("shop", "web")):
        upsert(controller.graph, pod(name, namespace=namespace, ips=(f"10.8.0.{len(name)}",)))
    list(controller.graph.flush())
    headers = {"Content-Type": "application/json"}
    request = {"method": "POST", "path": PATH, "body": json.dumps(question), "headers": headers}
    async with controller.ask(request) as answer:
        assert (await answer.json())["status"]["verdict"] == "Allowed"


@pytest.mark.parametrize(
    ("source", "destination", "more", "message"),
    [
        ({}, W, {}, "spec.source: exactly one of pod, node, ip and fqdn must be set"),
        (C, {**W, "node": "n"}, {}, "spec.destination: exactly one of pod, node, ip and fqdn must be set"),
        ({"pod": {"name": "x"}}, W, {}, "spec.source: there is no Pod default/x"),
        (C, {"node": "x"}, {}, "spec.destination: there is no Node x"),
        (C, {"ip": "10.0.0.256"}, {}, "spec.destination.ip: '10.0.0.256' is not an IP address"),
        (C, W, {"port": 70000}, "spec.port: 70000 is not between 1 and 65535"),
        (C, W, {"protocol": "tcp"}, "spec.protocol: 'tcp' is none of TCP, UDP, SCTP, ICMP"),
        (C, {"ip": "fd00::1"}, {}, "Pod a/c and fd00::1 have no addresses of one family"),
    ],
)
async def test_what_cannot_be_answered(
    controller: Recorded, source: Any, destination: Any, more: dict[str, Any], message: str
) -> None:
    code, document = await review(controller, source, destination, **more)
    assert (code, document["message"]) == (400, message)


async def test_a_multicast_group_is_not_treated_as_an_outside_host(controller: Recorded) -> None:
    for source in (C, {"ip": "192.0.2.1"}):  # no agent has reported its settings
        _, answer = await review(controller, source, {"ip": "239.1.1.1"}, protocol="UDP", port=5000)
        assert answer["status"]["ingress"]["verdict"] == "Unknown"
        assert "multicast.enable" in answer["status"]["ingress"]["reason"]
