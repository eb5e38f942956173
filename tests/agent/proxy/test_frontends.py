"""At which addresses Services are reached on a node, and which Services are the proxy's affair."""

from __future__ import annotations

import json
from typing import Any

import msgspec
import pytest

from agent.core.services.objects import Service, read_service
from agent.features.proxy.frontends import desired_frontends
from agent.features.proxy.model import Frontend, PortKey
from agent.features.proxy.options import Options

BOTH = (4, 6)
SPEC = {
    "type": "LoadBalancer",
    "clusterIPs": ["10.96.0.1", "fd00::1"],
    "externalIPs": ["192.0.2.9", "2001:db8::9"],
    "ports": [{"name": "web", "port": 80, "nodePort": 30080}],
}


def service(labels: dict[str, str] | None = None, mode: str = "", ips: Any = (), **spec: Any) -> Service:
    annotations = {"service.antrea.io/load-balancer-mode": mode} if mode else {}
    document = {
        "metadata": {"name": "s", "namespace": "n", "labels": labels, "annotations": annotations},
        "spec": {**SPEC, **spec},
        "status": {"loadBalancer": {"ingress": [{"ip": ip} for ip in ips]}},
    }
    return read_service(msgspec.Raw(json.dumps(document).encode()))


def written(frontend: Frontend) -> str:
    words = [frontend.entrance.value, str(frontend.ip or "*"), str(frontend.port)]
    return " ".join([*words, *["local"] * frontend.local_only, *["direct"] * frontend.direct_return])


def found(service: Service, options: Options) -> dict[int, list[str]]:
    """By family."""
    wanted = desired_frontends(service, options)
    return {key.version: list(map(written, each.frontends)) for key, each in wanted.items()}


def test_what_is_balanced_depends_on_the_settings() -> None:
    one = service(ips=["1.1.1.1", "2001:db8::1"])
    assert found(one, Options()) == {4: ["ClusterIP 10.96.0.1 80", "LoadBalancer 1.1.1.1 80"]}
    assert found(one, Options(load_balancer_ips=False)) == {4: ["ClusterIP 10.96.0.1 80"]}
    assert found(one, Options(BOTH, proxy_all=True)) == {
        4: [
            "ClusterIP 10.96.0.1 80", "NodePort * 30080", "ExternalIP 192.0.2.9 80",
            "LoadBalancer 1.1.1.1 80",
        ],
        6: [
            "ClusterIP fd00::1 80", "NodePort * 30080", "ExternalIP 2001:db8::9 80",
            "LoadBalancer 2001:db8::1 80",
        ],
    }  # fmt: skip


def test_traffic_policies() -> None:
    policies = {"externalTrafficPolicy": "Local", "internalTrafficPolicy": "Local"}
    one = service(ips=["1.1.1.1"], externalIPs=[], **policies)
    outside = ["NodePort * 30080 local", "LoadBalancer 1.1.1.1 80 local"]
    assert found(one, Options(proxy_all=True)) == {4: ["ClusterIP 10.96.0.1 80 local", *outside]}
    one = service(ips=["1.1.1.1"], externalIPs=[], externalTrafficPolicy="Local")
    assert found(one, Options(proxy_all=True)) == {4: ["ClusterIP 10.96.0.1 80", *outside]}


@pytest.mark.parametrize(
    ("mode", "options", "direct"),
    [
        ("dsr", Options(dsr=True), True),
        ("dsr", Options(), False),  # the gate is off, or the traffic mode has no tunnels
        ("", Options(dsr=True, dsr_by_default=True), True),
        ("nat", Options(dsr=True, dsr_by_default=True), False),
        ("nonsense", Options(dsr=True, dsr_by_default=True), True),
        ("nonsense", Options(dsr=True), False),
    ],
)
def test_load_balancer_modes(mode: str, options: Options, direct: bool) -> None:
    one = service(mode=mode, ips=["1.1.1.1"])
    expected = "LoadBalancer 1.1.1.1 80 direct" if direct else "LoadBalancer 1.1.1.1 80"
    assert found(one, options) == {4: ["ClusterIP 10.96.0.1 80", expected]}


def test_dsr_annotation_without_effect_is_reported() -> None:
    one = service(mode="dsr", externalIPs=["192.0.2.9"])
    assert "trafficEncapMode encap" in Options().mode_problem(one)
    assert Options(dsr=True).mode_problem(one) is None
    assert Options().mode_problem(service()) is None


def test_dsr_is_for_ipv4() -> None:
    one = service(mode="dsr", ips=["2001:db8::1"])
    assert found(one, Options((6,), dsr=True)) == {6: ["ClusterIP fd00::1 80", "LoadBalancer 2001:db8::1 80"]}


def test_who_may_come_by_a_load_balancer() -> None:
    """By family, and by no other kind of address. Kubernetes lets ranges be padded."""
    ranges = ["192.0.2.0/24", " 198.51.100.7/24 "]
    one = service(ips=["1.1.1.1", "2001:db8::1"], loadBalancerSourceRanges=ranges)
    ports = desired_frontends(one, Options(BOTH, proxy_all=True)).values()
    faces = [face for port in ports for face in port.frontends if face.sources]
    assert {str(face.ip): list(map(str, face.sources)) for face in faces} == {
        "1.1.1.1": ["192.0.2.0/24", "198.51.100.0/24"]
    }


def test_an_address_in_two_roles_is_there_once() -> None:
    one = service(ips=["192.0.2.9"])
    assert found(one, Options(proxy_all=True))[4][2:] == ["ExternalIP 192.0.2.9 80"]


def test_keys_name_the_port() -> None:
    ports = [{"name": "a", "port": 1}, {"name": "b", "port": 2}]
    keys = [PortKey("n", "s", name, version) for name in "ab" for version in BOTH]
    assert sorted(desired_frontends(service(ports=ports), Options(BOTH))) == keys


PROXY = "service.kubernetes.io/service-proxy-name"


@pytest.mark.parametrize(
    ("fields", "options", "balanced"),
    [
        ({}, {}, True),
        ({"clusterIPs": ["None"]}, {}, False),
        ({"type": "ExternalName", "clusterIPs": None}, {}, False),
        ({"labels": {"service.kubernetes.io/headless": ""}}, {}, False),
        ({"labels": {PROXY: "other"}}, {}, False),
        ({"labels": {PROXY: ""}}, {}, False),  # the label is there, and that counts
        ({"labels": {PROXY: "mine"}}, {"proxy_name": "mine"}, True),
        ({}, {"proxy_name": "mine"}, False),
        ({}, {"skip": frozenset({"n/s"})}, False),
        ({}, {"skip": frozenset({"10.96.0.1"})}, False),
        ({}, {"skip": frozenset({"n/other", "10.96.0.2"})}, True),
    ],
)
def test_whose_affair_a_service_is(fields: dict[str, Any], options: dict[str, Any], balanced: bool) -> None:
    assert bool(desired_frontends(service(**fields), Options(**options))) == balanced
