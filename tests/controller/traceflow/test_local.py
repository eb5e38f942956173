"""LocalTraceflows: what a team may ask for, what it sees, and how much it may use."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from client.errors import ApiError
from client.resources import LOCAL_TRACEFLOWS, TRACEFLOWS
from tests.controller.control_plane import ControlPlane, watching
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]
Document = dict[str, Any]
SPEC = {"source": {"pod": "client"}, "destination": {"ip": "10.0.0.9"}, "timeout": 300}
FOREIGN = {"namespace": "bank", "pod": "vault"}
SENT = {"component": "SpoofGuard", "action": "Forwarded"}
ISOLATED = {"component": "NetworkPolicy", "componentInfo": "IngressDefaultRule", "action": "Dropped"}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def started(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    plane = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await plane.start_api()
        await plane.bootstrap()
        limits = {"traceflowTags": 1, "localTraceflows": 3, "policyStateWatches": 1}
        await plane.start_controller(namespaceLimits=limits)
        await eventually(
            lambda: plane.direct.get(LOCAL_TRACEFLOWS.path()), "Traceflows are listed", ignoring=API_ERRORS
        )
        yield plane
    finally:
        await plane.end()


@pytest_asyncio.fixture(loop_scope="module")
async def plane(started: ControlPlane) -> AsyncIterator[ControlPlane]:
    yield started
    for item in (await started.json(LOCAL_TRACEFLOWS.path(), started.direct))["items"]:
        await started.direct.delete(
            LOCAL_TRACEFLOWS.path(item["metadata"]["name"], item["metadata"]["namespace"])
        )
    assert (await started.json(TRACEFLOWS.path()))["items"] == []


async def create(plane: ControlPlane, name: str, namespace: str = "shop", **spec: Any) -> None:
    body = {"metadata": {"name": name}, "spec": SPEC | spec}
    await plane.direct.create(LOCAL_TRACEFLOWS.path(namespace=namespace), body)


async def status_with(plane: ControlPlane, text: str, name: str = "t", namespace: str = "shop") -> Document:
    async def check() -> Document | None:
        status = (await plane.json(LOCAL_TRACEFLOWS.path(name, namespace), plane.direct))["status"]
        return status if text in json.dumps(status) else None

    return dict(await eventually(check, f"the status of {name} has {text}", ignoring=API_ERRORS))


async def report(plane: ControlPlane, *steps: Document, **status: Any) -> None:
    """Start shop/t and write its status as an agent does."""
    await create(plane, "t")
    await status_with(plane, "Running")
    status["results"] = [{"node": "n", "observations": [SENT, *steps]}]
    await plane.kube.patch(TRACEFLOWS.path("local.shop.t", subresource="status"), {"status": status})


@pytest.mark.parametrize(
    ("spec", "code", "message"),
    [
        ({"source": FOREIGN}, 403, "only Pods of Namespace shop"),
        ({"source": FOREIGN, "destination": {"pod": "web"}, "liveTraffic": True}, 403, "only Pods of"),
        ({"source": {}, "destination": FOREIGN, "liveTraffic": True}, 403, "only Pods of"),
        ({"destination": FOREIGN}, 403, "by its IP address"),
        ({"source": {"ip": "10.0.0.1"}, "liveTraffic": True}, 400, "must name a Pod"),
        ({"source": {"ip": "10.0.0.1"}, "destination": {"pod": "web"}}, 400, "must name a Pod"),
        ({"source": {"pod": "client", "ip": "10.0.0.1"}}, 400, "only one of"),
        ({"source": {"pod": "bank/vault"}}, 400, "not a valid"),
        ({"packet": {"transportHeader": {"tcp": {"flags": 4}}}}, 403, "only SYN"),
        ({"source": "client"}, 400, "source"),
        ({"timeout": 301}, 400, "300"),
        ({"livetraffic": True}, 400, "unknown field"),
    ],
)
async def test_a_team_cannot_inject_or_capture_for_other_pods(
    plane: ControlPlane, spec: Document, code: int, message: str
) -> None:
    with pytest.raises(ApiError, match=message) as refused:
        await create(plane, "t", **spec)
    assert refused.value.status == code
    assert (await plane.json(TRACEFLOWS.path()))["items"] == []


async def test_a_trace_belongs_to_its_namespace(plane: ControlPlane) -> None:
    await create(plane, "a.t")
    assert (await plane.json(LOCAL_TRACEFLOWS.path(namespace="bank"), plane.direct))["items"] == []
    for method in ("GET", "DELETE"):
        for name, namespace in ("a.t", "bank"), ("t", "shop.a"):
            with pytest.raises(ApiError, match="not found"):
                await plane.direct.request(method, LOCAL_TRACEFLOWS.path(name, namespace))


async def test_a_dry_run_changes_nothing(plane: ControlPlane) -> None:
    await create(plane, "t")
    await plane.direct.delete(LOCAL_TRACEFLOWS.path("t", "shop"), {"dryRun": ["All"]})
    body = {"metadata": {"generateName": "t-"}, "spec": SPEC}
    await plane.direct.create(LOCAL_TRACEFLOWS.path(namespace="shop"), body, {"dryRun": "All"})
    stored = (await plane.json(TRACEFLOWS.path()))["items"]
    assert [each["metadata"]["name"] for each in stored] == ["local.shop.t"]


@pytest.mark.parametrize(
    ("last", "phase", "expected"),
    [
        ({"component": "Forwarding", "action": "Forwarded"}, "Running", "SpoofGuard"),
        ({"component": "Forwarding", "action": "Forwarded"}, "Failed", "An administrator can read why"),
        ({"action": "Delivered", "pod": "bank/vault"}, "Running", "Delivered to Pod (hidden)"),
        (
            {**ISOLATED, "networkPolicy": "K8sNetworkPolicy:bank/a, K8sNetworkPolicy:bank/b and 2 more"},
            "Running",
            "isolated by a policy of another Namespace",
        ),
    ],
)
async def test_other_namespaces_are_hidden(
    plane: ControlPlane, last: Document, phase: str, expected: str
) -> None:
    await report(
        plane,
        {"component": "LB", "action": "Forwarded", "pod": "bank/vault"},
        {"networkPolicy": "AntreaNetworkPolicy:bank/p", "networkPolicyRule": "bank-rule"},
        last,
        phase=phase,
        reason="rule ingress[0] of K8sNetworkPolicy:bank/a allows 10.0.0.1 only TCP 80",
        capturedPacket={"srcIP": "10.0.7.7", "dstIP": "10.0.7.8"},
    )
    status = await status_with(plane, expected)
    assert "bank" not in json.dumps(status)
    assert not {"capturedPacket", "dataplaneTag"} & status.keys()


async def test_the_teams_own_policies_are_shown(plane: ControlPlane) -> None:
    hint = "rule ingress[0] of K8sNetworkPolicy:shop/a allows 10.0.0.1 only TCP 80"
    await report(plane, {**ISOLATED, "networkPolicy": "K8sNetworkPolicy:shop/a"}, reason=hint)
    status = await status_with(plane, "Succeeded")
    assert status["reason"].endswith(f"isolated by K8sNetworkPolicy:shop/a. What comes closest: {hint}")


async def test_a_namespace_at_its_limit_delays_only_itself(plane: ControlPlane) -> None:
    await create(plane, "first")
    await status_with(plane, "Running", "first")
    await create(plane, "second")
    await status_with(plane, "limit of 1 Traceflow tags", "second")
    await create(plane, "t", "bank")
    await status_with(plane, "Running", "t", "bank")
    metrics = (await plane.direct.get("/metrics", accept="*/*")).decode()
    for name, value in ("used", 2), ("capacity", 14), ("namespace_max", 1):
        assert f'antrea_controller_shared_resource_{name}{{resource="traceflow_tags"}} {value}' in metrics
    await plane.direct.delete(LOCAL_TRACEFLOWS.path("first", "shop"))
    await status_with(plane, "Running", "second")


async def test_concurrent_requests_cannot_exceed_the_stored_limit(plane: ControlPlane) -> None:
    results = await asyncio.gather(*(create(plane, f"t{n}") for n in range(6)), return_exceptions=True)
    assert results.count(None) == 3
    assert all("limit of 3 LocalTraceflows" in str(error) for error in results if error)


async def test_an_old_trace_is_deleted(plane: ControlPlane) -> None:
    await report(plane, phase="Failed", startTime="2020-01-01T00:00:00Z")

    async def deleted() -> bool:
        return not (await plane.json(LOCAL_TRACEFLOWS.path(), plane.direct))["items"]

    await eventually(deleted, "the trace is deleted", ignoring=API_ERRORS)


async def test_a_namespace_cannot_take_all_watches_of_policy_states(plane: ControlPlane) -> None:
    path = "/apis/reachability.antrea.io/v1alpha1/namespaces/{}/policystates"
    async with watching(plane.direct, path.format("shop")) as first:
        await first.next()
        with pytest.raises(ApiError, match="policyStateWatches"):
            await plane.direct.get(path.format("shop"), {"watch": "1"})
        async with watching(plane.direct, path.format("bank")) as other:
            assert (await other.next())[0] == "BOOKMARK"
