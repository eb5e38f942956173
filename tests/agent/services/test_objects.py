"""What is kept of Services and EndpointSlices."""

from __future__ import annotations

import json
from ipaddress import ip_address
from typing import Any

import msgspec
import pytest

from agent.core.services.endpoints import MOST_NAMES, selector
from agent.core.services.objects import AFFINITY_SECONDS, Port, read_service
from agent.core.services.slices import SliceEndpoint, SlicePort, read_slice


def raw(document: Any) -> msgspec.Raw:
    return msgspec.Raw(json.dumps(document).encode())


def service(spec: Any = None, status: Any = None, **metadata: Any) -> Any:
    document = {"metadata": {"name": "s", "namespace": "n", **metadata}, "spec": spec or {}}
    return read_service(raw({**document, "status": status or {}}))


def test_a_service() -> None:
    found = service(
        {
            "type": "LoadBalancer",
            "clusterIPs": ["10.96.0.1", "fd00::1"],
            "externalIPs": ["192.0.2.9"],
            "externalTrafficPolicy": "Local",
            "internalTrafficPolicy": "Cluster",
            "healthCheckNodePort": 32000,
            "ports": [{"name": "dns", "protocol": "UDP", "port": 53, "nodePort": 30053, "targetPort": "dns"}],
        },
        {
            "loadBalancer": {
                "ingress": [
                    {"hostname": "h"},
                    {"ip": "1.1.1.1", "ipMode": "Proxy"},
                    {"ip": "1.1.1.2", "ipMode": "VIP"},
                    {"ip": "1.1.1.3"},
                ]
            }
        },
        creationTimestamp="2026-01-01T00:00:00Z",
        annotations={
            "service.antrea.io/external-ip-pool": "p",
            "service.antrea.io/load-balancer-mode": "dsr",
        },
        labels={"service.kubernetes.io/service-proxy-name": "other", "app": "a"},
    )
    assert (found.namespace, found.name, found.created) == ("n", "s", "2026-01-01T00:00:00Z")
    assert list(map(str, found.cluster_ips)) == ["10.96.0.1", "fd00::1"]
    assert list(map(str, found.external_ips)) == ["192.0.2.9"]
    assert list(map(str, found.ingress_ips)) == ["1.1.1.1", "1.1.1.2", "1.1.1.3"]
    assert list(map(str, found.virtual_ips)) == ["1.1.1.2", "1.1.1.3"]
    assert (found.external_local, found.internal_local, found.health_check_port) == (True, False, 32000)
    assert found.ports == (Port("dns", "UDP", 53, 30053),)
    assert (found.pool, found.mode, found.proxy, found.headless) == ("p", "dsr", "other", False)


@pytest.mark.parametrize(
    ("spec", "ips"),
    [
        ({"clusterIP": "10.96.0.1"}, ["10.96.0.1"]),  # as old API servers write it
        ({"clusterIP": "None", "clusterIPs": ["None"]}, []),
        ({"clusterIPs": None, "ports": None, "sessionAffinityConfig": None}, []),
    ],
)
def test_cluster_ips(spec: dict[str, Any], ips: list[str]) -> None:
    assert list(map(str, service(spec).cluster_ips)) == ips


@pytest.mark.parametrize(
    ("spec", "seconds"),
    [
        ({}, 0),
        ({"sessionAffinity": "None", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 7}}}, 0),
        ({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 7}}}, 7),
        ({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {}}}, AFFINITY_SECONDS),
        ({"sessionAffinity": "ClientIP"}, AFFINITY_SECONDS),
    ],
)
def test_affinity(spec: dict[str, Any], seconds: int) -> None:
    assert service(spec).affinity == seconds


def test_an_address_that_is_none_is_named() -> None:
    with pytest.raises(ValueError, match=r"1\.1\.1\.256"):
        service({"externalIPs": ["1.1.1.256"]})


def slice_(**fields: Any) -> Any:
    metadata = {"namespace": "n", "name": "s-1", "labels": {"kubernetes.io/service-name": "s"}}
    return read_slice(raw({"metadata": metadata, "addressType": "IPv4", **fields}))


def test_a_slice() -> None:
    found = slice_(
        ports=[
            {"name": "http", "port": 8080},
            {"name": None, "protocol": "UDP", "port": 53},
            {"name": "all"},
        ],
        endpoints=[
            {"addresses": ["10.0.0.1", "10.0.0.9"], "nodeName": "n1", "conditions": {"ready": True}},
            {
                "addresses": ["10.0.0.2"],
                "conditions": {"ready": False, "serving": True, "terminating": True},
                "hints": {"forZones": [{"name": "z1"}, {"name": "z2"}], "forNodes": [{"name": "n2"}]},
            },
            {"addresses": None},
        ],
    )
    assert (found.service, found.version) == ("n/s", 4)
    assert found.ports == (SlicePort("http", "TCP", 8080), SlicePort("", "UDP", 53))
    first, second = ip_address("10.0.0.1"), ip_address("10.0.0.2")
    assert found.endpoints == (
        SliceEndpoint(first, "n1"),
        SliceEndpoint(second, "", False, True, True, ("z1", "z2"), ("n2",)),
    )


def test_slices_that_concern_nobody() -> None:
    assert slice_(addressType="FQDN") is None
    assert slice_(metadata={"name": "s"}) is None


@pytest.mark.parametrize(
    ("conditions", "usable"),
    [
        ({}, True),
        ({"ready": True}, True),
        ({"ready": False, "serving": True, "terminating": True}, True),
        ({"ready": False, "terminating": True}, True),
        ({"ready": False}, False),
        ({"ready": False, "serving": False}, False),
    ],
)
def test_usable_endpoints(conditions: dict[str, bool], usable: bool) -> None:
    [endpoint] = slice_(endpoints=[{"addresses": ["10.0.0.1"], "conditions": conditions}]).endpoints
    assert endpoint.usable == usable


def test_which_endpoints_are_asked_for() -> None:
    assert selector({"a/s", "b/s", "a/r"}) == "kubernetes.io/service-name in (r,s)"
    assert selector({f"a/s{n}" for n in range(MOST_NAMES + 1)}) == "kubernetes.io/service-name"


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"ports": [{"port": 70000}]}, "port 70000 is not between 1 and 65535"),
        ({"ports": [{"port": 80, "protocol": "QUIC"}]}, "protocol 'QUIC' is none of"),
        ({"externalIPs": ["2001:db8::1%x }; flush ruleset"]}, "has a zone"),
    ],
)
def test_a_service_that_nothing_can_be_made_of_is_refused(spec: Any, words: str) -> None:
    with pytest.raises(ValueError, match=words):
        service(spec)


def test_a_port_of_endpoints_that_does_not_exist_is_left_out(caplog: pytest.LogCaptureFixture) -> None:
    """Kubernetes' API takes any number."""
    document = {
        "metadata": {"namespace": "n", "name": "e", "labels": {"kubernetes.io/service-name": "s"}},
        "addressType": "IPv4",
        "ports": [{"name": "a", "port": 99999}, {"name": "b", "port": -1}, {"name": "c", "port": 80}],
        "endpoints": [{"addresses": ["10.0.0.1"]}],
    }
    found = read_slice(raw(document))
    assert found is not None
    assert found.ports == (SlicePort("c", "TCP", 80),)
    assert "EndpointSlice n/e: ignoring its port 'a': port 99999 is not between" in caplog.text
    with pytest.raises(ValueError, match="fd00::1 is not of its addressType IPv4"):
        read_slice(raw({**document, "endpoints": [{"addresses": ["fd00::1"]}]}))
