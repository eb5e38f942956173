"""The aggregated APIs, as seen by programs that handle every resource, such as Argo CD."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import time
from base64 import b64decode
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from aggregator.certificates import CA_CONFIG_MAP, CLIENT_SECRET, NAME
from aggregator.store.resource import MAX_EMPTY_WATCHES
from antctl.health import components
from antctl.kube.client import Kube
from apis.flow import standin
from client import kubeconfig
from client.flowsenders import ClientTLS, CollectorError, connect
from client.resources import API_SERVICES, CONFIG_MAPS, SECRETS
from client.rest import RestClient
from client.watch import watch
from lab import apply, bootstrap
from lab.ports import reserve
from lab.supervisor import flows
from tests.aggregator.records import whole
from tests.controller.control_plane import ControlPlane, running
from tests.kubernetes import binaries
from tests.kubernetes.cluster import Cluster
from tests.support import release
from tests.support.lab import command
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

FLOWS = "/apis/flow.antrea.io/v1alpha1/flows"
INFO = "/apis/flow.antrea.io/v1alpha1/flowaggregatorinfos/flow-aggregator"
API_SERVICE = "v1alpha1.flow.antrea.io"
ARGO_CD = "argocd-application-controller/v0.0.0 (linux/amd64) kubernetes/$Format"


@pytest.fixture
async def plane(cluster: Cluster, tmp_path: Path) -> AsyncIterator[ControlPlane]:
    async with running(tmp_path, cluster) as started:
        await asyncio.to_thread(
            cluster.kubectl, "wait", "--for=condition=Available", "--timeout=55s", "apiservice", "--all"
        )
        yield started


@asynccontextmanager
async def aggregator(plane: ControlPlane, cluster: Cluster, store: bool) -> AsyncIterator[int]:
    """Run the aggregator behind its APIService, and yield its gRPC port."""
    api, grpc, directory = reserve(), reserve(), plane.directory / NAME
    documents = apply.read(flows.MANIFESTS)
    service = next(each for each in documents if each["kind"] == "Service")
    service["spec"] = {"type": "ExternalName", "externalName": "localhost", "ports": [{"port": api}]}
    bootstrap.direct_to(api, documents)
    await plane.create(*documents)
    directory.mkdir()
    settings = {
        "activeFlowRecordTimeout": "1s",
        "flowStore": {"enable": store, "path": str(directory)},
        "flowLogger": {"enable": True, "path": str(directory / "flows.log")},
        "apiServer": {"apiPort": api},
        "listen": {"address": "127.0.0.1", "ipfixPort": reserve(), "grpcPort": grpc, "streamPort": reserve()},
        "clientConnection": {"kubeconfig": str(await cluster.account(NAME, NAME))},
        "runDir": str(directory),
        "certificateDir": str(directory / "certs"),
    }
    (directory / f"{NAME}.conf").write_text(yaml.safe_dump(settings))
    async with aggregator_process(plane, cluster):
        yield grpc


@asynccontextmanager
async def aggregator_process(plane: ControlPlane, cluster: Cluster) -> AsyncIterator[None]:
    arguments = (sys.executable, command(NAME), "--config", str(plane.directory / NAME / f"{NAME}.conf"))
    process = await asyncio.create_subprocess_exec(*arguments, env=os.environ | flows.POD)
    try:
        await eventually(lambda: cluster.get(INFO), ignoring=API_ERRORS)
        await eventually(plane.discovered, ignoring=API_ERRORS)
        yield
    finally:
        process.terminate()
        await process.wait()


async def store_flow(cluster: Cluster, grpc: int, pod: str) -> None:
    ca = (await cluster.get(CONFIG_MAPS.path(CA_CONFIG_MAP, NAME)))["data"]["ca.crt"]
    pair = (await cluster.get(SECRETS.path(CLIENT_SECRET, NAME)))["data"]
    tls = ClientTLS(ca.encode(), f"{NAME}.{NAME}.svc", b64decode(pair["tls.crt"]), b64decode(pair["tls.key"]))
    flow = whole(source_pod_name=pod, source_transport_port=reserve())
    flow.flow_start_seconds = flow.flow_end_seconds = int(time.time())
    sender = await eventually(
        lambda: connect("127.0.0.1", grpc, "grpc", observation_domain=1, tls=tls), ignoring=CollectorError
    )
    await sender.send([flow])
    await sender.close()

    async def stored() -> bool:
        return any(each["sourcePodName"] == pod for each in (await cluster.get(FLOWS))["items"])

    await eventually(stored)


async def synchronize(client: RestClient, path: str, **query: str) -> list[Any]:
    """List in pages, then watch from the list's version, as Argo CD's cluster cache does."""
    items, page = [], {"limit": "1"}
    while True:
        listed = json.loads(await client.get(path, query | page))
        items += listed["items"]
        if not (token := listed["metadata"].get("continue")):
            break
        page["continue"] = token
    version = listed["metadata"]["resourceVersion"]
    assert version, f"{path}: Argo CD cannot watch without a resourceVersion"
    query |= {"watch": "true", "allowWatchBookmarks": "true", "resourceVersion": version}
    opened = asyncio.Event()

    async def follow() -> None:
        async with aclosing(watch(client, path, query, on_open=opened.set)) as batches:
            async for events in batches:
                assert {each.type for each in events} == {"BOOKMARK"}, path

    following = asyncio.create_task(follow())
    await eventually(lambda: opened.is_set() or following.done())
    await asyncio.wait([following], timeout=0.5)
    assert following.cancel(), f"{path}: the watch has ended with {following.exception()!r}"
    with suppress(asyncio.CancelledError):
        await following
    return items


async def offered(cluster: Cluster, *verbs: str) -> list[str]:
    """Return the paths of our aggregated resources for which discovery offers these verbs."""
    services = (await cluster.get("/apis/apiregistration.k8s.io/v1/apiservices"))["items"]
    bases = [
        "/apis/{group}/{version}".format(**each["spec"]) for each in services if "service" in each["spec"]
    ]
    assert len(bases) == 5
    return [
        f"{base}/{resource['name']}"
        for base in bases
        for resource in (await cluster.get(base))["resources"]
        if "/" not in resource["name"] and set(verbs) <= set(resource["verbs"])
    ]


@pytest.mark.parametrize("store", [False, True])
async def test_a_cache_of_all_resources_synchronizes_without_flows(
    plane: ControlPlane, cluster: Cluster, store: bool
) -> None:
    for name in ("a", "b", "c"):
        policy = {"metadata": {"name": name}, "spec": {"podSelector": {"matchLabels": {"app": name}}}}
        await cluster.kube.create("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", policy)
    policies = "/apis/controlplane.antrea.io/v1beta2/networkpolicies"

    async def count() -> int:
        return len((await cluster.get(policies))["items"])

    await eventually(count, equals=3)
    endpoint = await kubeconfig.load(str(cluster.kubeconfig))
    async with aggregator(plane, cluster, store) as grpc, RestClient(endpoint, ARGO_CD) as argo:
        if store:
            await store_flow(cluster, grpc, "web")
        cached = {path: await synchronize(argo, path) for path in await offered(cluster, "list", "watch")}
        assert len(cached[policies]) == 3
        assert FLOWS not in cached
        # kubectl reads the aggregated form of discovery.
        assert "flow.antrea.io" not in cluster.kubectl("api-resources", "--verbs=list,watch").stdout

        for path in await offered(cluster, "list"):
            for query in ({}, {"labelSelector": "app.kubernetes.io/instance=shop"}):
                await argo.get(path, {"limit": "500", **query})
        # A cache may have read the discovery of an older aggregator.
        assert len(await synchronize(argo, FLOWS)) == int(store)
        assert len(await synchronize(argo, FLOWS, labelSelector="!app")) == int(store)
        assert await synchronize(argo, FLOWS, labelSelector="app") == []


async def test_idle_watches_cannot_use_up_the_connections(plane: ControlPlane, cluster: Cluster) -> None:
    endpoint = await kubeconfig.load(str(cluster.kubeconfig))
    async with aggregator(plane, cluster, store=False), RestClient(endpoint, ARGO_CD) as argo:
        opened = []

        async def follow() -> None:
            stream = watch(argo, FLOWS, {"watch": "true"}, on_open=lambda: opened.append(True))
            async with aclosing(stream) as batches:
                await anext(batches)

        watches = [asyncio.create_task(follow()) for _ in range(MAX_EMPTY_WATCHES // 2)]
        await eventually(lambda: len(opened), equals=len(watches))
        with pytest.raises(API_ERRORS, match=r"(?i)too many requests"):
            await follow()
        assert json.loads(await argo.get(FLOWS))["items"] == []
        for each in watches:
            assert each.cancel()
        await asyncio.wait(watches)

        async def is_admitted() -> bool:
            return await argo.get(FLOWS, {"watch": "true", "timeoutSeconds": "1"}) == b""

        await eventually(is_admitted, ignoring=API_ERRORS)


def antctl_commands(cluster: Cluster, directory: Path) -> list[list[str]]:
    """Return ``antctl flows`` of this version, and of each release that has it."""
    programs = [command("antctl")]
    for commit in (release.V0_1_0, release.V0_2_0, release.AFTER_0_2_0):
        if release.why_not(commit) is None:
            installed = release.Installation(directory / commit, release.source(commit))
            programs.append(str(installed.commands / "antctl"))
    return [[each, "-k", str(cluster.kubeconfig), "flows"] for each in programs]


async def test_people_learn_that_the_store_is_off(plane: ControlPlane, cluster: Cluster) -> None:
    async with aggregator(plane, cluster, store=False):
        for options in ((), ("-o", "json"), ("--watch", "--request-timeout=2s")):
            done = await asyncio.to_thread(cluster.kubectl, "get", "flows", "-A", *options)
            assert "Warning: flow-aggregator keeps no flows" in done.stderr
        for antctl in await asyncio.to_thread(antctl_commands, cluster, plane.directory):
            done = await asyncio.to_thread(subprocess.run, antctl, capture_output=True, text=True)
            assert done.returncode == 1
            assert "keeps no flows" in done.stderr


async def test_kubectl_and_released_clients_watch_flows(plane: ControlPlane, cluster: Cluster) -> None:
    kubectl = [str(binaries.require("kubectl")), f"--kubeconfig={cluster.kubeconfig}"]
    kubectl += [f"--cache-dir={plane.directory}/cache", "get", "flows", "-A", "--watch"]
    antctls = await asyncio.to_thread(antctl_commands, cluster, plane.directory)
    commands = [kubectl, [*kubectl, "-o", "json"], *([*each, "-f"] for each in antctls)]
    async with aggregator(plane, cluster, store=True) as grpc:
        await store_flow(cluster, grpc, "earlier")
        done = await asyncio.to_thread(cluster.kubectl, "get", "flows", "-A", "-l", "app=web")
        assert "Warning: flows have no labels" in done.stderr
        running = [await asyncio.create_subprocess_exec(*each, stdout=subprocess.PIPE) for each in commands]
        try:
            for pod in ("earlier", "later"):
                for process in running:
                    assert process.stdout is not None
                    await process.stdout.readuntil(pod.encode())
                await store_flow(cluster, grpc, "later")
        finally:
            for process in running:
                process.kill()
                await process.wait()


async def test_only_a_stopped_controller_blocks_namespace_deletion(
    plane: ControlPlane, cluster: Cluster, kube: Kube
) -> None:
    async def discovery_failure(namespace: str) -> str:
        status = (await cluster.get(f"/api/v1/namespaces/{namespace}"))["status"]
        conditions = {each["type"]: each for each in status.get("conditions", ())}
        failure = conditions.get("NamespaceDeletionDiscoveryFailure", {})
        return str(failure["message"]) if failure.get("status") == "True" else ""

    async def blocked(namespace: str, count: int) -> list[components.Problem]:
        def problems() -> list[components.Problem]:
            return components.api_services(kube).problems

        async def is_stale() -> bool:
            return not await plane.discovered()

        await eventually(lambda: len(problems()), equals=count, timeout=120, in_thread=True)
        await eventually(is_stale, timeout=120)
        cluster.kubectl("create", "namespace", namespace)
        cluster.kubectl("delete", "namespace", namespace, "--wait=false")
        assert "antrea.io" in await eventually(lambda: discovery_failure(namespace))
        assert all("cannot finish deleting any Namespace" in each.reason for each in problems())
        return problems()

    async def is_replaced() -> bool:
        found = await cluster.get(API_SERVICES.path(API_SERVICE))
        managers = {each["manager"] for each in found["metadata"]["managedFields"]}
        return bool(standin.replaced_service(found)) and "antrea-controller" not in managers

    async with aggregator(plane, cluster, store=False):
        spec = (await cluster.get(API_SERVICES.path(API_SERVICE)))["spec"]
    await eventually(is_replaced, timeout=180)
    cluster.kubectl("create", "namespace", "first")
    await asyncio.to_thread(cluster.kubectl, "delete", "namespace", "first", "--timeout=55s")
    with pytest.raises(API_ERRORS, match="flow-aggregator is not running"):
        await cluster.get(FLOWS)
    [problem] = (await asyncio.to_thread(components.api_services, kube)).problems
    assert "antrea-controller stands in" in problem.reason

    # Helm 4 applies on the server, and stops at a conflict.
    [manifest] = (each for each in apply.read(flows.MANIFESTS) if each["kind"] == "APIService")
    (path := plane.directory / "apiservice.json").write_text(json.dumps(manifest))
    cluster.kubectl("apply", "--server-side", "--dry-run=server", "--field-manager=helm", "-f", str(path))

    async with aggregator_process(plane, cluster):
        found = await cluster.get(API_SERVICES.path(API_SERVICE))
        assert (found["spec"], standin.SAVED in found["metadata"]["annotations"]) == (spec, False)
        with pytest.raises(API_ERRORS, match="flow-aggregator keeps no flows"):
            await cluster.get(FLOWS)
        await plane.kill("controller")
        await blocked("second", 4)
