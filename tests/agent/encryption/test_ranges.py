"""Where an agent finds the cluster's pod ranges, with the rights that the overlays give it."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import pytest

from agent.features.encryption.ranges import PodRanges
from client import kubeconfig
from client.rest import RestClient
from lab import apply, pods
from lab.bootstrap import MANIFESTS, POD_RANGES_ACCESS
from runtime.errors import ConfigurationError
from tests.controller.control_plane import ControlPlane

OWN = [ip_network("10.244.1.0/24"), ip_network("fd00:1:0:1::/64")]


def starting(directory: Path, *configured: str) -> PodRanges:
    return PodRanges(list(map(ip_network, configured)), OWN, [ip_address("10.0.0.5")], directory / "ranges")


def config_map(name: str, file: str, text: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "kube-system"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {file: text}}


@pytest.mark.daemons
async def test_the_best_source_that_fits_this_node_counts_and_is_remembered(tmp_path: Path) -> None:
    async def after(*documents: dict[str, Any]) -> str:
        await apply.apply_all(plane.kube, documents)
        reasons = await starting(tmp_path).discover(agent)
        return " ".join(map(str, starting(tmp_path).known)) or reasons[-1]

    plane = ControlPlane(tmp_path)
    try:
        await plane.start_api()
        await plane.create(*apply.read([path for path in MANIFESTS if path.name == "access-agent.yaml"]))
        async with RestClient(await kubeconfig.load(str(await plane.account("antrea-agent")))) as agent:
            assert await after() == "the ConfigMap kube-proxy: Forbidden"
            assert await after(*apply.read([POD_RANGES_ACCESS])) == "the ConfigMap kube-proxy: NotFound"
            for text, expected in (
                ("[damaged", "no range"),
                ("clusterCIDR: ''", "no range"),
                ("clusterCIDR: 10.99.0.0/16,fd00:1::/48", "lacks this Node's pods"),
                ("clusterCIDR: 10.0.0.0/8,fd00:1::/48", "contains its address"),
                ("clusterCIDR: 10.244.0.0/14, fd00:1::/48", "10.244.0.0/14 fd00:1::/48"),
            ):
                assert expected in await after(config_map("kube-proxy", "config.conf", text))
            kubeadm = config_map(
                "kubeadm-config", "ClusterConfiguration", "networking: {podSubnet: 10.244.0.0/15}"
            )
            assert await after(kubeadm) == "10.244.0.0/15 fd00:1::/48"
            manager = pods.pod("kube-system/manager", {"component": "kube-controller-manager"})
            words = ["--cluster-cidr=10.244.0.0/16", "-v=2", "exec it --cluster-cidr 'fd00:1::/56'"]
            manager["spec"]["containers"][0]["args"] = words
            assert await after(manager) == "10.244.0.0/16 fd00:1::/56"

            await plane.kill("api")
            ranges = starting(tmp_path, "10.244.0.0/17")
            assert await ranges.discover(agent) == ["the Kubernetes API does not answer"]
            assert (list(map(str, ranges.known)), ranges.missing) == (["10.244.0.0/17", "fd00:1::/56"], [])
    finally:
        await plane.end()


def test_a_setting_that_would_cut_the_node_off_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"podCIDRs has 10\.0\.0\.0/8, which contains this Node's"):
        starting(tmp_path, "10.0.0.0/8")
