"""What the agent takes from ClusterInfoImports and Pods."""

from __future__ import annotations

import json
from ipaddress import IPv4Network

import pytest

from agent.config.multicluster import Multicluster
from agent.features.multicluster.objects import read_peer
from agent.features.multicluster.pods import read_location
from apis.multicluster import names

SPEC = {
    "clusterID": "west",
    "serviceCIDR": "10.97.0.0/16",
    "podCIDRs": ["", "10.11.0.0/16", "fd00::/48"],
    "gatewayInfos": [{"gatewayIP": "192.0.2.9"}, {"gatewayIP": "192.0.2.1"}],
}


def imported(path: str = "", **spec: object) -> bytes:
    annotations = {names.PATH: path} if path else None
    return json.dumps({"metadata": {"annotations": annotations}, "spec": SPEC | spec}).encode()


@pytest.mark.parametrize(("pod_to_pod", "pods"), [(False, []), (True, ["10.11.0.0/16"])])
def test_an_upstream_member_is_reached_through_its_first_gateway(pod_to_pod: bool, pods: list[str]) -> None:
    peer = read_peer(Multicluster(enable_pod_to_pod_connectivity=pod_to_pod), imported())
    assert peer is not None
    assert (peer.direct, peer.answers_probes) == (False, False)
    assert list(map(str, peer.ranges)) == ["10.97.0.0/16", *pods]
    assert [str(each.tunnel_ip) for each in peer.gateways] == ["192.0.2.9"]


@pytest.mark.parametrize(("key", "ends"), [("A" * 43 + "=", ["10.97.0.0"]), ("", []), ("invalid", [])])
def test_with_wireguard_a_gateway_needs_a_key(key: str, ends: list[str]) -> None:
    peer = read_peer(
        Multicluster(traffic_encryption_mode="wireGuard"), imported(wireGuard={"publicKey": key})
    )
    assert peer is not None
    assert [str(each.tunnel_ip) for each in peer.gateways] == ends


@pytest.mark.parametrize("path", [names.REFUSED, "of a later version"])
def test_other_paths_are_not_routed(path: str) -> None:
    assert read_peer(Multicluster(), imported(path)) is None


def test_only_a_pod_that_owns_its_address_has_a_location() -> None:
    def locate(phase: str, **spec: bool) -> object:
        status = {"phase": phase, "podIPs": [{"ip": "fd00::1"}, {"ip": "10.0.0.1"}]}
        return read_location(json.dumps({"spec": {"nodeName": "a", **spec}, "status": status}).encode())

    assert locate("Running") == (IPv4Network("10.0.0.1/32"), "a")
    assert locate("Succeeded") is None
    assert locate("Running", hostNetwork=True) is None
