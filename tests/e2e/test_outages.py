"""What works while the Kubernetes API or the controller is unavailable."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator

import pytest

from apis import policy_subjects
from client.resources import CONFIG_MAPS, NETWORK_POLICIES, PODS
from lab.handle import Lab
from tests.e2e.policysets import pod_manifest
from tests.e2e.runner import arena_of
from tests.e2e.test_faults import POLICIES, policy
from tests.e2e.test_restarts import kill_and_wait
from tests.support.lab import running_lab
from tests.support.waiting import API_ERRORS, eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

REVIEWS_LAST = 11.0  # seconds; a controller asks the Kubernetes API about a token again after 10 s
CONNECTED = "Connected to the controller"


def connections(lab: Lab, node: str) -> int:
    log = lab.directory.node(node).log / "antrea-agent.log"
    return log.read_text(errors="replace").count(CONNECTED)


def restart_without_the_api(lab: Lab, node: str) -> None:
    lab.stop_process("api")
    time.sleep(REVIEWS_LAST)
    before = connections(lab, node)
    kill_and_wait(lab, f"{node}/antrea-agent")
    wait_until(lambda: connections(lab, node) > before, "the agent has found its controller", timeout=30)


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("outages", nodes=1) as running:
        yield running


async def test_without_a_controller_only_pods_that_no_policy_selects_start(lab: Lab) -> None:
    (node,) = lab.directory.nodes()
    async with lab.client() as client:

        async def address(name):
            return json.loads(await client.get(PODS.path(name, "default")))["status"].get("podIP")

        async def published():
            stored = json.loads(await client.get(CONFIG_MAPS.path(policy_subjects.NAME, "kube-system")))
            return policy_subjects.decode(stored["binaryData"][policy_subjects.KEY])

        async def explained():
            return b"default/a waits for antrea-controller" in await client.get("/api/v1/events")

        deny = policy("default", "deny", podSelector={"matchLabels": {"pod": "a"}})
        await client.create(NETWORK_POLICIES.path(namespace="default"), deny.manifest)
        await eventually(published, "the controller knows the policy", ignoring=API_ERRORS)
        await asyncio.to_thread(lab.stop_process, "antrea-controller")
        for name in "ab":
            await client.create(PODS.path(namespace="default"), pod_manifest("default", name, node=node))
        await eventually(lambda: address("b"), "the Pod that no policy selects starts", ignoring=API_ERRORS)
        await eventually(explained, "an Event explains why the other waits", ignoring=API_ERRORS)
        assert not await address("a")

        await asyncio.to_thread(lab.start_process, "antrea-controller")
        await eventually(lambda: address("a"), "the selected Pod starts", timeout=120, ignoring=API_ERRORS)


async def test_an_agent_finds_its_controller_without_the_kubernetes_api(lab: Lab) -> None:
    async with arena_of(lab) as arena:
        for operation in POLICIES:
            await arena.operate(operation)
        assert await arena.disagreements([("TCP", 80)]) == []

        await asyncio.to_thread(restart_without_the_api, lab, "node-1")
        assert await arena.disagreements([("TCP", 80)]) == []

        await asyncio.to_thread(lab.start_process, "api")
        await eventually(lambda: arena.client.get("/readyz"), timeout=30, ignoring=API_ERRORS)
        await arena.operate(policy("z", "closed", podSelector={}, policyTypes=["Ingress"]))
        assert await arena.disagreements([("TCP", 80)]) == []
