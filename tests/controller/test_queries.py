"""Questions about Pods over HTTP, where Kubernetes policies alone have a say (not so in the recordings)."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from apis.controlplane.v1beta2 import API_VERSION
from controller.features.networkpolicy import queries
from tests.computation.harness import upsert
from tests.computation.manifests import pod, policy
from tests.controller import recorded
from tests.controller.recorded import Recorded

NP = {
    "type": "K8sNetworkPolicy",
    "namespace": "a",
    "name": "np",
    "uid": "2fa92e40-08f0-4019-a2c6-56567ba13e81",
}


@pytest_asyncio.fixture
async def controller() -> AsyncIterator[Recorded]:
    """With the Pods w and c of the Namespace a, and np, which lets c reach w."""
    async with recorded.controller() as running:
        yield running


async def concerning(controller: Recorded, pod: str) -> Any:
    async with controller.ask({"method": "GET", "path": f"/endpoint?namespace=a&pod={pod}"}) as response:
        [endpoint] = json.loads(await response.read())["endpoints"]
    assert (endpoint.pop("namespace"), endpoint.pop("name")) == ("a", pod)
    return endpoint


async def test_what_concerns_a_pod(controller: Recorded) -> None:
    assert await concerning(controller, "w") == {"policies": [NP]}
    assert await concerning(controller, "c") == {"ingresssrcrules": [{"policyref": NP, "direction": "In"}]}


async def test_a_long_answer_is_whole_and_in_order(
    controller: Recorded, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "AT_ONCE", 2)
    names = [f"p{number}" for number in (3, 1, 4, 0, 2)]
    for name in names:
        upsert(controller.graph, policy(name, namespace="a", types=["Ingress"]))
    list(controller.graph.flush())
    found = (await concerning(controller, "w"))["policies"]
    assert [each["name"] for each in found] == ["np", *sorted(names)]


@pytest.mark.parametrize(
    ("source", "destination", "response"),
    [
        ("c", "w", {"networkPolicy": NP, "rule": {"direction": "In", "action": "Allow"}}),
        ("d", "w", {"networkPolicy": NP, "ruleIndex": 2**31 - 1, "rule": {"direction": "In"}}),
        ("w", "w", None),
        ("w", "c", None),
    ],
)
async def test_evaluation(
    controller: Recorded, source: str, destination: str, response: dict[str, Any] | None
) -> None:
    upsert(controller.graph, pod("d", namespace="a"))
    pods = {"source": source, "destination": destination}
    request = {end: {"pod": {"name": name, "namespace": "a"}} for end, name in pods.items()}
    # What a client says of the answer does not count.
    body = {"request": request, "response": {"ruleIndex": 7}}
    path = f"/apis/{API_VERSION}/networkpolicyevaluation"
    async with controller.ask({"method": "POST", "path": path, "body": json.dumps(body)}) as answer:
        document = json.loads(await answer.read())
    assert answer.status == 201
    assert (document["request"], document.get("response")) == (request, response)
