"""A Traceflow with a real kube-apiserver: controller and agents have rights of their own, kubectl columns."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from client import kubeconfig
from client.errors import ApiError
from client.resources import LOCAL_TRACEFLOWS, TRACEFLOWS
from client.rest import RestClient
from lab import pods
from tests.agent.pipeline.nodes import NODE1, NODE2
from tests.agent.traceflow.test_traces import CLIENT, WEB, Agent
from tests.agent.traceflow.test_traces import running as following
from tests.controller.control_plane import ControlPlane, running
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.kubernetes

LIVE = """\
apiVersion: crd.antrea.io/v1beta1
kind: Traceflow
metadata: {name: live}
spec:
  source: {namespace: shop, pod: client}
  destination: {ip: 10.77.2.9}
  packet: {transportHeader: {tcp: {dstPort: 80}}}
  liveTraffic: true
"""
TEAM = """\
apiVersion: v1
kind: ServiceAccount
metadata: {name: viewer, namespace: NAMESPACE}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer, namespace: NAMESPACE}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: viewer, namespace: NAMESPACE}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: of-NAMESPACE, namespace: NAMESPACE}
spec: {podSelector: {}}
"""


async def test_a_trace_from_kubectl_to_kubectl(cluster: Cluster, tmp_path: Path) -> None:
    async with running(tmp_path, cluster) as plane:
        await team_traces_and_counts(cluster, plane)
        account = await kubeconfig.load(str(await cluster.account("antrea-agent")))
        async with RestClient(account) as kube:
            near, far = Agent(kube, NODE1, tmp_path, CLIENT), Agent(kube, NODE2, tmp_path, WEB)
            async with following(near, far):
                cluster.kubectl("create", "-f", "-", input=LIVE)

                async def status(*names: str) -> dict[str, Any]:
                    found = (await cluster.get(TRACEFLOWS.path("live"))).get("status", {})
                    return found if all(name in found for name in names) else {}

                tag = (await eventually(lambda: status("dataplaneTag"), "it runs", ignoring=API_ERRORS))[
                    "dataplaneTag"
                ]
                owner = f"traceflow/{tag}"
                await eventually(
                    lambda: near.switch.flows(owner) and far.switch.flows(owner),
                    "agents look",
                    ignoring=API_ERRORS,
                )
                near.show(NODE1.tunnel_ofport, CLIENT.ofport, tag=tag)
                far.show(WEB.ofport, NODE2.tunnel_ofport, tag=tag)
                ended = await eventually(
                    lambda: status("reason", "results"), "it has ended", ignoring=API_ERRORS
                )
    assert (ended["phase"], ended["reason"]) == ("Succeeded", "Delivered to Pod shop/web on Node up2")
    assert ended["capturedPacket"] == {
        "srcIP": "10.77.1.9",
        "dstIP": "10.77.2.9",
        "length": 40,
        "ipHeader": {"protocol": 6, "ttl": 64, "flags": 2},
        "transportHeader": {"tcp": {"srcPort": 1000, "dstPort": 80, "flags": 2}},
    }
    printed = cluster.kubectl("get", "tf").stdout
    assert re.fullmatch(r"NAME +PHASE +AGE\nlive +Succeeded +\d+s\n", printed)
    printed = cluster.kubectl("get", "tf", "-o", "wide").stdout
    assert re.search(r"\nlive +Succeeded +client +10\.77\.2\.9 +true +\d+s\n", printed)
    for account_name in ("antrea-agent", "antrea-controller"):
        assert cluster.forbidden(f"system:serviceaccount:kube-system:{account_name}") == []


async def team_traces_and_counts(cluster: Cluster, plane: ControlPlane) -> None:
    """A ServiceAccount with only the role view in Namespace shop uses its real token."""
    await plane.create(*map(pods.namespace, ("shop", "bank")))
    for namespace in ("shop", "bank"):
        await plane.create(*yaml.safe_load_all(TEAM.replace("NAMESPACE", namespace)))
    config = await cluster.account("viewer", "shop")

    def kubectl(line: str, text: str | None = None) -> str:
        done = cluster.kubectl(*line.split(), input=text, kubeconfig=config, check=False)
        return done.stdout + done.stderr

    async with RestClient(await kubeconfig.load(str(config))) as team:
        await eventually(
            lambda: team.get(LOCAL_TRACEFLOWS.path(namespace="shop")),
            "view is aggregated",
            ignoring=API_ERRORS,
        )
        statistics = "/apis/stats.antrea.io/v1alpha1/namespaces/{0}/networkpolicystats/of-{0}"
        await eventually(
            lambda: team.get(statistics.format("shop")), "the policy is counted", ignoring=API_ERRORS
        )
        for path in statistics.format("bank"), LOCAL_TRACEFLOWS.path(namespace="bank"), TRACEFLOWS.path():
            with pytest.raises(ApiError, match="is forbidden"):
                await team.get(path)
    local = LIVE.replace("crd.antrea.io/v1beta1", LOCAL_TRACEFLOWS.api_version).replace(": Tr", ": LocalTr")
    assert kubectl("apply -n shop -f -", local).endswith("/live created\n")
    foreign = local.replace("shop", "bank")
    assert "can name only Pods of Namespace shop" in kubectl("create -n shop -f -", foreign)
    assert 'cannot create resource "localtraceflows"' in kubectl("create -n bank -f -", foreign)
    listed = kubectl("get -n shop ltf,networkpolicystats,antreanetworkpolicystats,stagedpolicies")
    assert re.findall(r"antrea\.io/(\S+)", listed) == ["live", "of-shop"]
    assert "Error" not in listed
    assert re.fullmatch(r'\S+ "live" deleted.*\n', kubectl("delete -n shop ltf live"))
