"""docs/get-started/helm.md on a real kube-apiserver. tests/cluster runs the Pods."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from antctl.health.connectivity import RESTART_AGENTS
from tests.deploy import helm
from tests.deploy.helm import UPGRADE
from tests.docs.pages import code
from tests.kubernetes.cluster import Cluster

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]


def test_a_cluster_moves_to_helm_and_keeps_what_was_edited(cluster: Cluster, tmp_path: Path) -> None:
    def follow(heading: str, **more: Any) -> str:
        values = yaml.safe_load(code("get-started/helm.md", "Install", "yaml")[0]) | more
        script = helm.script(heading, tmp_path, cluster.kubeconfig, values)
        done = subprocess.run(["sh", "-ec", script], capture_output=True, text=True)
        if done.returncode:
            raise helm.Refused(done.stderr)
        return done.stdout

    def get(name: str, path: str) -> str:
        return cluster.kubectl("-n", "kube-system", "get", name, "-o", f"jsonpath={{{path}}}").stdout

    def settings() -> Any:
        return yaml.safe_load(get("configmap/antrea-config", r".data.antrea-agent\.conf"))

    def edit(text: str) -> None:
        patch = json.dumps({"data": {"antrea-agent.conf": text}})
        cluster.kubectl("-n", "kube-system", "patch", "configmap/antrea-config", "-p", patch)

    containers = ("daemonset/antrea-agent", ".spec.template.spec.containers[*].name")
    gates = {"featureGates": {"NodeNetworkPolicy": True}}
    ipsec = {"trafficEncryptionMode": "ipsec", "tunnelType": "gre"}
    cluster.kubectl("apply", "-k", str(helm.CHARTS.parent / "overlays/ipsec"))
    printed = follow("Move from kustomize to Helm", whereabouts={"enable": True})
    assert "no effect in antrea-py:\n  whereabouts.enable" in printed
    assert "antrea-agent.conf: trafficEncryptionMode" in printed
    assert "create secret generic antrea-ipsec" in printed
    assert RESTART_AGENTS not in printed
    assert settings() == ipsec | gates
    assert "antrea-ipsec" in get(*containers)

    edit(yaml.safe_dump(ipsec | {"featureGates": {"Egress": False}, "antreaProxy": {"proxyAll": True}}))
    assert RESTART_AGENTS in follow(UPGRADE, tunnelType="vxlan", antreaProxy={"serviceProxyName": "own"})
    assert settings() == {
        "trafficEncryptionMode": "ipsec",
        "tunnelType": "vxlan",
        "featureGates": {"Egress": False},
        "antreaProxy": {"proxyAll": True, "serviceProxyName": "own"},
    }

    edit("[damaged")
    with pytest.raises(helm.Refused, match="replace it with --set keepConfigEdits=false"):
        follow(UPGRADE)
    follow(UPGRADE, keepConfigEdits=False)
    assert settings() == gates
    assert "antrea-ipsec" not in get(*containers)

    follow("Uninstall")
    kinds = "crds,daemonsets,clusterroles,roles,configmaps,apiservices,validatingwebhookconfigurations"
    left = cluster.kubectl("get", "-A", kinds, "-l", "app=antrea", "-o", "jsonpath={.items[*].kind}").stdout
    assert set(left.split()) == {"CustomResourceDefinition"}


def test_the_aggregators_chart_warns_of_a_collector_over_udp(cluster: Cluster) -> None:
    name = "flow-aggregator"
    for enable, protocol, warns in ((True, "udp", True), (True, "tcp", False), (False, "udp", False)):
        values = {"flowCollector": {"enable": enable, "address": f"collector:4739:{protocol}"}}
        words = ("install", name, helm.CHARTS / name, "-n", name, "--dry-run=client")
        printed = helm.run(*words, values=values, kubeconfig=cluster.kubeconfig)
        assert ("lost without an error" in printed) is warns


def test_the_aggregators_chart_warns_of_an_open_stream_port(cluster: Cluster) -> None:
    name = "flow-aggregator"
    for enable, required, warns in ((True, False, True), (True, True, False), (False, False, False)):
        values = {"flowStreamService": {"enable": enable, "requireAuthentication": required}}
        words = ("install", name, helm.CHARTS / name, "-n", name, "--dry-run=client")
        printed = helm.run(*words, values=values, kubeconfig=cluster.kubeconfig)
        assert ("any client can read all flows from" in printed) is warns
