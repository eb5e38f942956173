"""policystates: one watch tells where policies are in force and what they count."""

import asyncio

import pytest

from antctl.api import mode
from antctl.api.session import Session
from antctl.health import policies
from antctl.kube.client import Kube
from client.errors import ApiError
from client.resources import NETWORK_POLICIES
from tests.controller.control_plane import running, watching
from tests.controller.objects import namespace, policy
from tests.controller.test_processes import CP, internal_policies, populate, web_policy
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

GROUP = "/apis/reachability.antrea.io/v1alpha1"


async def test_a_policys_life_as_its_namespace_sees_it(tmp_path):
    async with running(tmp_path) as plane:
        await populate(plane)
        await plane.create(web_policy())
        [internal] = await eventually(
            lambda: internal_policies(plane), "the policy is computed", ignoring=API_ERRORS
        )
        uid = internal["metadata"]["name"]

        async def report(*words):
            await plane.direct.request(
                "POST", "/agentreports", query={"nodeName": "n1"}, body=[[uid, 1, *words]]
            )

        async def antctl_status():
            kube = Kube(Session(mode.current(), str(tmp_path / "api/kubeconfig")))
            found = await asyncio.to_thread(policies.policies, kube)
            return [found.summary, *(f"{each.subject}: {each.reason}" for each in found.problems)]

        await eventually(
            lambda: plane.kube.get(GROUP), "the aggregated API is available", ignoring=API_ERRORS
        )
        assert await antctl_status() == ["0/1 realized", "K8sNetworkPolicy shop/web: not yet realized on n1"]
        async with watching(plane.direct, f"{GROUP}/namespaces/shop/policystates") as events:
            await events.until(lambda kind, _: kind == "BOOKMARK")
            assert [kind for kind, _ in events.seen] == ["ADDED", "BOOKMARK"]
            assert events.seen[0][1]["pendingNodes"] == ["n1"]
            await plane.create(namespace("other"), policy("other", "secret", {}))
            await report("no room")
            await events.until(lambda _, state: state["failures"] == ["n1: no room"])
            assert (await antctl_status())[1:] == ["K8sNetworkPolicy shop/web: n1: no room"]
            await report()
            await events.until(lambda _, state: state["realizedNodes"] == state["desiredNodes"] == 1)
            counted = {"networkPolicy": {"uid": uid}, "trafficStats": {"packets": 7}}
            await plane.direct.create(
                f"{CP}/nodestatssummaries", {"metadata": {"name": "n1"}, "networkPolicies": [counted]}
            )
            await events.until(lambda _, state: state["traffic"] == {"trafficStats": {"packets": 7}})
            await plane.kube.delete(NETWORK_POLICIES.path("web", "shop"))
            await events.until(lambda kind, _: kind == "DELETED")
            assert {state["metadata"]["name"] for kind, state in events.seen if kind != "BOOKMARK"} == {uid}
        with pytest.raises(ApiError, match="watched from the start"):
            await plane.direct.get(f"{GROUP}/policystates", {"watch": "1", "resourceVersion": "5"})
