"""The step of tests.kubernetes.deployed in which ``kubectl apply -k deploy/flow-aggregator`` is run."""

from __future__ import annotations

import asyncio
import json
import signal
import time
import urllib.request
from base64 import b64decode
from pathlib import Path
from typing import Any

from aggregator.certificates import CA_CONFIG_MAP, CA_SECRET, CLIENT_SECRET, NAME
from antctl import main as antctl
from client.flowsenders import ClientTLS, CollectorError, connect
from client.resources import CONFIG_MAPS, SECRETS
from tests.aggregator.collector import collecting
from tests.aggregator.records import whole
from tests.kubernetes.deployed_cluster import Scenario, fetch

MANIFESTS = Path(__file__).parents[2] / "deploy" / NAME
USER = f"system:serviceaccount:{NAME}:{NAME}"


async def aggregate(scenario: Scenario) -> None:
    """A record goes in as an agent's and comes out of kube-apiserver, before and after the CA is replaced."""
    cluster, result = scenario.cluster, scenario.result
    # Older controllers do not create this ConfigMap. The aggregator then needs the UID of kube-system.
    await cluster.kube.delete(CONFIG_MAPS.path("antrea-cluster-identity", "kube-system"))

    async def kubectl(words: str, *more: str) -> str:
        return (await asyncio.to_thread(cluster.kubectl, *words.split(), *more)).stdout

    async def arrives(port: int) -> Any:
        names = f"configmap/{CA_CONFIG_MAP} secret/{CLIENT_SECRET}"
        text = await kubectl(
            f"get -n {NAME} {names} -o json --as system:serviceaccount:kube-system:antrea-agent"
        )
        ca, pair = (each["data"] for each in json.loads(text)["items"])
        tls = ClientTLS(
            ca["ca.crt"].encode(),
            f"{NAME}.{NAME}.svc",
            b64decode(pair["tls.crt"]),
            b64decode(pair["tls.key"]),
        )
        flow = whole(
            source_transport_port=port, source_pod_namespace="default", source_ip=web["status"]["podIP"]
        )
        flow.flow_start_seconds = flow.flow_end_seconds = int(time.time())

        async def sent() -> bool:
            try:
                sender = await connect("127.0.0.1", 14739, "grpc", observation_domain=1, tls=tls)
            except CollectorError:
                return False
            await sender.send([flow])
            await sender.close()
            return True

        async def listed() -> Any:
            found = await cluster.get("/apis/flow.antrea.io/v1alpha1/flows")
            return [each for each in found["items"] if each["sourceTransportPort"] == port]

        await scenario.expect(sent, "the aggregator takes a record")
        return (await scenario.expect(listed, "kube-apiserver lists it"))[0]

    async def published() -> Any:
        return (await cluster.get(CONFIG_MAPS.path(CA_CONFIG_MAP, NAME)))["data"]

    async def replaced() -> bool:
        return await published() != first

    web = await cluster.get("/api/v1/namespaces/default/pods/web")
    await kubectl("apply -k", str(MANIFESTS))
    async with collecting() as collector:
        command = ["antctl", "set", NAME, "-k", str(await cluster.account(NAME, NAME))]
        for setting in ("enable=true", f"address=127.0.0.1:{collector.port}", "includeK8sUIDs=true"):
            command.append(f"flowCollector.{setting}")

        async def configured() -> bool:
            return await asyncio.to_thread(antctl.run, command) == 0

        await scenario.expect(configured, "the aggregator's account changes its configuration")
        pod = await scenario.started(NAME, NAME)
        result["flow labels"] = (await arrives(1))["sourcePodLabels"]

        first = await published()
        await cluster.kube.patch(SECRETS.path(CA_SECRET, NAME), {"data": {"tls.crt": b"damaged"}})
        scenario.kubelet.processes[f"{pod['metadata']['name']}/{NAME}"].send_signal(signal.SIGHUP)
        await scenario.expect(replaced, "there is a new CA")
        await arrives(2)

    await kubectl(
        "create rolebinding own -n default --clusterrole antrea-flow-reader --serviceaccount default:default"
    )
    result["flow table"] = await kubectl("get flows -n default --as system:serviceaccount:default:default")
    token = {"Authorization": f"Bearer {await cluster.token('default', 'default')}"}
    await asyncio.to_thread(fetch, urllib.request.Request("https://127.0.0.1:10348/version", headers=token))
    roles = json.loads(
        await kubectl(f"get clusterroles,roles -A -o json --field-selector metadata.name={NAME}-role")
    )
    result[f"{NAME} rules"] = [rule for role in roles["items"] for rule in role["rules"]]
    result[f"{NAME} forbidden"] = cluster.forbidden(USER)
    result[f"{NAME} used"] = scenario.used(USER)

    async def unregistered() -> bool:
        return "flow.antrea.io" not in await kubectl("get apiservices -o name")

    # No namespace controller runs here, so the test deletes the Service in its place.
    await kubectl(f"delete namespace {NAME} --wait=false")
    await kubectl(f"delete service {NAME} -n {NAME}")
    await scenario.expect(unregistered, "the controller deletes the aggregator's APIService")
