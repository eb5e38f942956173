"""The network around a lab's cluster: what pools and Services ask of it."""

from __future__ import annotations

from typing import Any

from lab.nodes.surroundings import Gateway, LoadBalancerRoute, commands, gateways, ways

NODES = {"n1": ("172.31.0.1", "fd00:31::1"), "n2": ("172.31.0.2", "fd00:31::2")}


def service(name: str, address: str, *, policy: str = "Cluster", **annotations: str) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "namespace": "default", "annotations": annotations},
        "spec": {"type": "LoadBalancer", "externalTrafficPolicy": policy},
        "status": {"loadBalancer": {"ingress": [{"ip": address}]}},
    }


def slice_of(name: str, *nodes: str) -> dict[str, Any]:
    labels = {"kubernetes.io/service-name": name}
    endpoints = [{"addresses": ["10.10.1.2"], "nodeName": node} for node in nodes]
    return {"metadata": {"name": name, "namespace": "default", "labels": labels}, "endpoints": endpoints}


def test_pools_with_a_subnet_have_its_gateway() -> None:
    subnet = {"gateway": "10.10.0.1", "prefixLength": 24}
    pools = [{"spec": {"subnetInfo": {**subnet, "vlan": 10}}}, {"spec": {"subnetInfo": subnet}}, {"spec": {}}]
    assert gateways(pools) == {Gateway("10.10.0.1/24", 10), Gateway("10.10.0.1/24", 0)}


def test_load_balancers_send_to_nodes_that_take_it() -> None:
    found = ways([service("all", "203.0.113.1"), service("six", "2001:db8::1")], [], NODES)
    assert found == {
        LoadBalancerRoute("203.0.113.1", ("172.31.0.1", "172.31.0.2")),
        LoadBalancerRoute("2001:db8::1", ("fd00:31::1", "fd00:31::2")),
    }
    local = [
        service("local", "203.0.113.2", policy="Local"),
        service("nobody", "203.0.113.3", policy="Local"),
    ]
    assert ways(local, [slice_of("local", "n2")], NODES) == {
        LoadBalancerRoute("203.0.113.2", ("172.31.0.2",))
    }


def test_addresses_that_a_node_announces_need_no_way() -> None:
    announced = service("web", "172.31.0.100", **{"service.antrea.io/external-ip-pool": "outside"})
    assert ways([announced], [], NODES) == set()


def test_only_what_differs_is_changed() -> None:
    gateway, way = Gateway("10.10.0.1/24", 10), LoadBalancerRoute("203.0.113.1", ("172.31.0.1",))
    assert commands(set(), {gateway}) == [
        "link add link underlay name vlan10 type vlan id 10",
        "link set vlan10 up",
        "addr replace 10.10.0.1/24 dev vlan10",
    ]
    moved = LoadBalancerRoute(way.address, ("172.31.0.2",))
    assert commands({gateway, way}, {gateway, moved}) == ["route replace 203.0.113.1 nexthop via 172.31.0.2"]
    assert commands({gateway, way}, set()) == ["addr del 10.10.0.1/24 dev vlan10", "route del 203.0.113.1"]
