"""`antctl explain` against a real kube-apiserver: what a team sees, and paths that a lab cannot build."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from antctl import main
from antctl.connections.question import LOCAL_PATH
from apis.antrea import packetpath, sourcenat
from client import kubeconfig
from client.errors import ApiError
from client.resources import AGENT_INFOS, NODES, PODS, SERVICE_ACCOUNTS, SERVICES
from client.rest import RestClient
from lab import pods
from lab.apply import apply_all
from runtime.manifestfiles import parse
from tests.controller.control_plane import running
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.test_whatif import ACCOUNT
from tests.support.waiting import API_ERRORS, eventually
from tests.support.whatif import manifest, policy

pytestmark = [pytest.mark.kubernetes, pytest.mark.asyncio(loop_scope="module")]

Explain = Callable[..., Awaitable[str]]

ADDRESSES = {
    "shop/client": "10.10.1.4",
    "shop/web-1": "10.10.1.5",
    "shop/web-2": "10.10.2.5",
    "bank/secret-pod": "10.10.2.9",
}
VISITOR = "203.0.113.7"
GUARD = """tier: securityops, priority: 2, appliedTo: [{podSelector: {}}],
  ingress: [{name: secret-rule, action: Drop, ports: [{port: 22}]},
    {name: secret-pass, action: Pass, ports: [{port: 23}]}]"""
WEB = """podSelector: {matchLabels: {app: web}},
  ingress: [{from: [{podSelector: {}}, {ipBlock: {cidr: 203.0.113.0/24}}]}]"""


def service(name: str, spec: str, *endpoints: str) -> str:
    return manifest("v1", "Service", name, spec) + (
        "---\n{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4,"
        f" metadata: {{name: {name}, namespace: shop, labels: {{kubernetes.io/service-name: {name}}}}},"
        f" ports: [{{port: 8080}}], endpoints: [{', '.join(endpoints)}]}}\n"
    )


def web(number: int, more: str = "") -> str:
    return f"{{addresses: [10.10.{number}.5], nodeName: node-{number}, {more}}}"


PORTS = "ports: [{port: 80}]"
OBJECTS = [
    ACCOUNT.replace("ROLE", "view"),
    service("web", "type: LoadBalancer, ports: [{port: 80, nodePort: 30080}]", web(1), web(2)),
    service("near", PORTS, *(web(n, f"hints: {{forZones: [{{name: zone-{3 - n}}}]}}") for n in (1, 2))),
    service("draining", PORTS, web(2, "conditions: {ready: false, serving: true, terminating: true}")),
    service("empty", PORTS),
    service("api", PORTS, "{addresses: [10.10.2.9], nodeName: node-2}").replace("shop", "bank"),
    manifest("crd.antrea.io/v1beta1", "ClusterNetworkPolicy", "secret-guard", GUARD.replace("2", "1"), ""),
    manifest("crd.antrea.io/v1beta1", "ClusterNetworkPolicy", "guard", GUARD, ""),
    policy("secret-policy", "policyTypes: [Ingress, Egress], ingress: [{ports: [{port: 8080}]}]").replace(
        "shop", "bank"
    ),
    policy("secret-typo", "policyTypes: [Egress], ingress: [{}]").replace("shop", "bank"),
    policy("web", WEB),
    policy(
        "typo",
        "podSelector: {matchLabels: {app: client}}, policyTypes: [Ingress], ingress: [{}], egress: [{}]",
    ),
]


async def review(config: Path, source: str, destination: str, port: int, namespace: str = "shop") -> Any:
    def end(text: str) -> dict[str, Any]:
        return (
            {"pod": dict(zip(("namespace", "name"), text.split("/"), strict=True))}
            if "/" in text
            else {"ip": text}
        )

    spec = {"source": end(source), "destination": end(destination), "port": port}
    async with RestClient(await kubeconfig.load(str(config))) as client:
        return json.loads(await client.create(LOCAL_PATH.format(namespace), {"spec": spec}))["status"]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def team(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Path]:
    """The kubeconfig of an account with the role view in shop, which is also its context's Namespace."""
    cluster, kube = shared_cluster, shared_cluster.kube
    async with running(tmp_path_factory.mktemp("controller"), cluster):
        for number in (1, 2):
            metadata = {"name": f"node-{number}", "labels": {"topology.kubernetes.io/zone": f"zone-{number}"}}
            status = {"addresses": [{"type": "InternalIP", "address": f"172.16.0.{number}"}]}
            spec = {"podCIDR": f"10.10.{number}.0/24"}
            await kube.create(NODES.path(), {"metadata": metadata, "spec": spec, "status": status})
            await eventually(
                partial(cluster.get, AGENT_INFOS.path(f"node-{number}")),
                "an AntreaAgentInfo",
                ignoring=API_ERRORS,
            )
        for name in ("shop", "bank"):
            await apply_all(kube, parse(manifest("v1", "Namespace", name, "", ""), "test"))
            await eventually(
                partial(cluster.get, SERVICE_ACCOUNTS.path("default", name)),
                "an account",
                ignoring=API_ERRORS,
            )
        for key, ip in ADDRESSES.items():
            namespace, name = key.split("/")
            pod = pods.pod(key, {"app": name.partition("-")[0]}, node=f"node-{ip.split('.')[2]}")
            if name == "web-2":
                pod["spec"]["containers"][0]["ports"] = [{"containerPort": 8080, "hostPort": 8000}]
            await apply_all(kube, [pod])
            running_at = {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}]}
            await kube.patch(PODS.path(name, namespace, "status"), {"status": running_at})
        await apply_all(kube, parse("".join(OBJECTS), "test"))
        ingress = [{"ip": "192.0.2.50"}, {"ip": "192.0.2.51", "ipMode": "Proxy"}]
        await kube.patch(
            SERVICES.path("web", "shop", "status"), {"status": {"loadBalancer": {"ingress": ingress}}}
        )
        config = await cluster.account("view", "shop")
        document = yaml.safe_load(config.read_text())
        document["contexts"][0]["context"]["namespace"] = "shop"
        config.write_text(yaml.safe_dump(document))

        async def is_computed() -> bool:
            balanced = await review(config, "shop/client", "192.0.2.50", 80)
            guarded = await review(config, "shop/client", "bank/secret-pod", 22)
            return balanced.get("pathCount") == 2 and "warnings" in balanced and "securityops" in str(guarded)

        await eventually(is_computed, "the controller has seen all objects", ignoring=API_ERRORS)
        yield config


@pytest.fixture
def explain(team: Path, capsys: pytest.CaptureFixture[str]) -> Explain:
    async def run(words: str, config: Path = team, code: int = 0) -> str:
        ended = await asyncio.to_thread(main.run, ["antctl", "explain", "-k", str(config), *words.split()])
        printed = "".join(capsys.readouterr())
        assert ended == code, printed
        return " ".join(printed.split())

    return run


async def test_a_team_explains_its_own_connections(explain: Explain) -> None:
    text = await explain("client web-1:8080")
    assert text.startswith("shop/client → shop/web-1, TCP port 8080: Allowed")
    assert "the rule ingress[0] of K8sNetworkPolicy:shop/web allows it" in text
    assert "secret" not in text
    assert "2 paths: Allowed" in await explain("-n shop client web:80")
    assert "isolated by K8sNetworkPolicy:shop/web" in await explain("198.51.100.1 web-1:8080")
    assert "TCP port 443: Allowed" in await explain("client example.com:443")


@pytest.mark.parametrize(
    "words",
    [
        "client web-1:8080",
        "client web-2:22",
        "client bank/secret-pod:23",
        "198.51.100.1 web-1:80",
        "node-1 web-1:22",
    ],
)
async def test_manifests_give_the_answer_of_the_controller(
    explain: Explain, shared_cluster: Cluster, tmp_path: Path, words: str
) -> None:
    def comparable(fields: dict[str, Any]) -> dict[str, Any]:
        particular = ("enforcement", "flowsUnknown", "location", "notes", "uid", "warnings")
        return {name: value for name, value in fields.items() if name not in particular}

    (tmp_path / "objects.yaml").write_text("".join(OBJECTS))
    for name, resource in (("pods.json", PODS), ("nodes.json", NODES)):
        (tmp_path / name).write_text(json.dumps(await shared_cluster.get(resource.path())))
    online, offline = [
        json.loads(
            await explain(f"{words} -n shop -o json {more}", shared_cluster.kubeconfig),
            object_hook=comparable,
        )
        for more in ("", f"--from {tmp_path}")
    ]
    assert offline == online


async def test_a_section_without_effect_is_pointed_out(explain: Explain) -> None:
    warning = (
        "the egress section of NetworkPolicy shop/typo has no effect: add Egress to its spec.policyTypes"
    )
    assert warning in await explain("client web-1:8080")
    assert "warning" not in await explain("web-2 web-1:8080")


@pytest.mark.parametrize(
    ("words", "verdict", "reason"),
    [
        ("client service/bank/api:80", "Allowed", "no policy stops it"),
        ("client 10.10.2.9:81", "Denied", "a policy of another Namespace denies it"),
        ("10.10.2.9 client:80", "Denied", "a policy of another Namespace denies it"),
        ("client 10.10.2.9:22", "Denied", "AntreaClusterNetworkPolicy:guard in tier securityops denies it"),
        ("client web-1:23", "Allowed", "Pass rule of AntreaClusterNetworkPolicy:guard in tier securityops"),
        ("client web-1:22", "Denied", "AntreaClusterNetworkPolicy:guard in tier securityops denies it"),
    ],
)
async def test_a_team_learns_the_verdict_but_not_the_objects_of_others(
    explain: Explain, shared_cluster: Cluster, words: str, verdict: str, reason: str
) -> None:
    assert reason in await explain(words)
    for_team = await explain(f"{words} -o json")
    for_admin = await explain(f"{words} -n shop -o json", shared_cluster.kubeconfig)
    assert [json.loads(each)["status"]["verdict"] for each in (for_team, for_admin)] == [verdict] * 2
    assert "secret" in for_admin
    assert "secret" not in for_team
    assert "node-2" not in for_team
    assert ("dropReason" in for_admin) == (verdict == "Denied")
    assert "dropReason" not in for_team


async def test_a_missing_pod_of_another_team_looks_like_one_that_denies(team: Path) -> None:
    names = ("bank/secret-pod", "bank/missing", "missing/missing")
    for statuses in (
        [await review(team, "shop/client", name, 81) for name in names],
        [await review(team, name, "shop/client", 81) for name in names],
    ):
        assert statuses == [statuses[0]] * 3
        assert statuses[0]["verdict"] == "Denied"


async def test_a_team_cannot_ask_about_other_namespaces(team: Path, explain: Explain) -> None:
    assert "cannot create resource" in await explain("-n bank secret-pod 192.0.2.1:80", code=1)
    messages = set()
    for other in ("bank/secret-pod", "bank/missing", "10.10.2.9", "10.10.2.10"):
        for source, destination in ((other, VISITOR), (VISITOR, other)):
            with pytest.raises(ApiError) as error:
                await review(team, source, destination, 80)
            assert error.value.status == 403
            messages.add(error.value.message)
    assert len(messages) == 1


ALL = {"proxyAll": True}
VIA = f"{VISITOR} 192.0.2.50:80 --via node-1"
USERSPACE = {"userspaceDatapath": True}
NODE_PORT = f"{VISITOR} node/node-1:30080"
PATHS = {
    "source NAT": (ALL, VIA, "Unknown", "Denied to shop/web-2"),
    "any Node": (ALL, f"{VISITOR} web:80", "Unknown", "4 paths"),
    "noEncap": ({**ALL, "trafficMode": "noEncap"}, VIA, "Unknown", "source as 172.16.0.1 of Node node-1"),
    "DSR": ({**ALL, "dsr": True, "dsrByDefault": True}, VIA, "Allowed", "2 paths"),
    "kube-proxy": ({}, f"{VISITOR} node/node-1:30080", "Denied", "source as 10.10.1.1 of Node node-1"),
    "userspace": ({**USERSPACE, "filtersMasqueraded": True}, NODE_PORT, "Denied", "source as 10.10.1.1"),
    "userspace, an older agent": (USERSPACE, NODE_PORT, "Unknown", "Allowed to shop/web-1"),
    "skipServices": ({"skipServices": ["shop/web"]}, "client web:80", "Allowed", "kube-proxy"),
    "nodePortAddresses": (
        {**ALL, "nodePortAddresses": ["10.0.0.0/8"]},
        "client 172.16.0.2:30080",
        "Allowed",
        "→ Node node-2",
    ),
    "a proxy": (ALL, "client 192.0.2.51:80", "Unknown", "an address that the load balancer chooses"),
    "an older agent": (None, VIA, "Unknown", "settings that an agent has not reported"),
    "topology hints": ({}, "client near:80", "Allowed", "→ shop/web-2"),
    "a terminating endpoint": ({}, "client draining:80", "Allowed", "→ shop/web-2"),
    "no endpoint": ({}, "client empty:80", "Denied", "the Service has no ready endpoint"),
    "hostPort": ({}, "client node/node-2:8000", "Denied", "→ shop/web-2, TCP port 8080"),
}


@pytest.mark.parametrize(("settings", "words", "verdict", "text"), PATHS.values(), ids=PATHS)
async def test_paths(
    explain: Explain, shared_cluster: Cluster, settings: object, words: str, verdict: str, text: str
) -> None:
    annotations = {packetpath.ANNOTATION: json.dumps(settings), sourcenat.ANNOTATION: '{"masquerade": true}'}
    for node in ("node-1", "node-2"):
        await shared_cluster.kube.patch(AGENT_INFOS.path(node), {"metadata": {"annotations": annotations}})
    printed = await explain(f"{words} -n shop", shared_cluster.kubeconfig)
    assert printed.partition(": ")[2].startswith(verdict), printed
    assert text in printed


async def test_node_policies_filter_only_the_replies_that_the_host_does_not_track(
    explain: Explain, shared_cluster: Cluster
) -> None:
    kube, admin = shared_cluster.kube, shared_cluster.kubeconfig
    closed = "priority: 5, appliedTo: [{nodeSelector: {}}], ingress: [{action: Drop}]"
    tracks, remark = {**ALL, "tracksSharedIps": True}, "which the Node does not track"

    async def is_filtered(settings: object, subnet: str = "172.16.0.1/24") -> bool:
        metadata = {"annotations": {packetpath.ANNOTATION: json.dumps(settings)}}
        info = {"metadata": metadata, "networkInfo": {"transportInterfaceIPs": [subnet]}}
        await kube.patch(AGENT_INFOS.path("node-1"), info)
        return remark in await explain("node/node-1 192.0.2.50:80 -n shop", admin)

    await apply_all(
        kube, parse(manifest("crd.antrea.io/v1beta1", "ClusterNetworkPolicy", "closed", closed, ""), "test")
    )
    try:
        await eventually(lambda: is_filtered(tracks))
        assert await is_filtered(ALL, "192.0.2.1/24"), "an older agent"
        assert not await is_filtered(tracks, "192.0.2.1/24")
        assert not await is_filtered({**tracks, "hostAddresses": ["192.0.2.50"]})
    finally:
        await kube.delete("/apis/crd.antrea.io/v1beta1/clusternetworkpolicies/closed")
