"""Which ports of which pods are mapped: what Services and pods say, and what follows."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.features.nodeportlocal.objects import ENABLED, Pod, Service, Target, read_pod, read_service
from agent.features.nodeportlocal.selection import Endpoint, endpoints
from apis.kubernetes.core import ContainerPort

ON = {ENABLED: "true"}
HTTP = {"port": 80, "targetPort": 8080, "protocol": "TCP"}


def service(annotations: Mapping[str, str] | None = ON, **spec: Any) -> Service | None:
    spec = {"type": "ClusterIP", "selector": {"app": "web"}, "ports": [HTTP], "ipFamilies": ["IPv4"], **spec}
    metadata = {"name": "s", "namespace": "shop", "annotations": annotations}
    return read_service(msgspec.json.encode({"metadata": metadata, "spec": spec}))


def pod(*ports: dict[str, Any], ips: tuple[str, ...] = ("10.0.0.1",), phase: str = "Running") -> Pod:
    metadata = {"name": "web", "namespace": "shop", "uid": "u", "labels": {"app": "web", "tier": "front"}}
    status = {"phase": phase, "podIPs": [{"ip": ip} for ip in ips]}
    spec = {"containers": [{"name": "c", "ports": list(ports)}]}
    return read_pod(msgspec.json.encode({"metadata": metadata, "spec": spec, "status": status}))


def mapped(one: Service | None, of: Pod) -> dict[str, int]:
    """As "10.0.0.1:80/tcp", with the port that the node has for it already."""
    found = endpoints([of], [one] if one is not None else [])
    return {f"{each.ip}:{each.port}/{each.protocol}": number for each, number in found.items()}


@pytest.mark.parametrize(
    "one",
    [
        service(None),
        service({ENABLED: "false"}),
        service({ENABLED: "True"}),
        service(type="NodePort"),
        service(type="ExternalName"),
        service(selector={}),
        service(selector=None),
        service(selector={"app": "other"}),
        service(selector={"app": "web", "tier": "back"}),
        service(ports=[{"port": 80, "targetPort": 80, "protocol": "SCTP"}]),
        service(ports=[{"port": 80, "targetPort": "nobody-has-it", "protocol": "TCP"}]),
        service(ipFamilies=["IPv6"]),
    ],
)
def test_of_these_services_nothing_follows(one: Service | None) -> None:
    assert mapped(one, pod()) == {}


def test_what_counts_is_the_port_of_the_pod() -> None:
    assert mapped(service(), pod()) == {"10.0.0.1:8080/tcp": 0}
    assert mapped(service(type="LoadBalancer"), pod()) == {"10.0.0.1:8080/tcp": 0}
    assert mapped(service(ports=[{"port": 53, "protocol": "UDP"}]), pod()) == {"10.0.0.1:53/udp": 0}


def test_a_name_means_what_containers_say_for_that_protocol() -> None:
    declared = (
        {"name": "web", "containerPort": 81},
        {"name": "web", "containerPort": 82, "protocol": "UDP"},
    )
    named = {"port": 80, "targetPort": "web", "protocol": "UDP"}
    assert mapped(service(ports=[named]), pod(*declared)) == {"10.0.0.1:82/udp": 0}


def test_a_sidecar_names_its_ports_as_any_container() -> None:
    sidecar = {"restartPolicy": "Always", "ports": [{"name": "metrics", "containerPort": 8099}]}
    spec = {"containers": [{"name": "c"}], "initContainers": [sidecar]}
    status = {"phase": "Running", "podIPs": [{"ip": "10.0.0.1"}]}
    metadata = {"name": "web", "namespace": "shop", "labels": {"app": "web"}}
    found = read_pod(msgspec.json.encode({"metadata": metadata, "spec": spec, "status": status}))
    named = {"port": 80, "targetPort": "metrics", "protocol": "TCP"}
    assert mapped(service(ports=[named]), found) == {"10.0.0.1:8099/tcp": 0}


def test_a_port_that_the_node_has_for_the_container_is_used() -> None:
    declared = {"containerPort": 8080, "hostPort": 9000}
    assert mapped(service(), pod(declared)) == {"10.0.0.1:8080/tcp": 9000}
    udp = {**declared, "protocol": "UDP"}
    assert mapped(service(), pod(udp)) == {"10.0.0.1:8080/tcp": 0}


def test_both_families_where_service_and_pod_have_both() -> None:
    both = service(ipFamilies=["IPv6", "IPv4"])
    assert set(mapped(both, pod(ips=("10.0.0.1", "fd00::1")))) == {"10.0.0.1:8080/tcp", "fd00::1:8080/tcp"}
    assert set(mapped(both, pod(ips=("fd00::1",)))) == {"fd00::1:8080/tcp"}


def test_pods_that_have_ended_or_have_no_address_yet() -> None:
    assert mapped(service(), pod(phase="Succeeded")) == mapped(service(), pod(phase="Failed")) == {}
    assert mapped(service(), pod(ips=())) == {}


LABELS = st.frozensets(st.sampled_from([("a", "1"), ("a", "2"), ("b", "1"), ("b", "2")]), max_size=3)
NAMES, NUMBERS, SPACES = st.sampled_from(["x", "y"]), st.sampled_from([80, 81]), st.sampled_from(["p", "q"])
PROTOCOLS = st.sampled_from(["tcp", "udp"])
SERVICES = st.builds(
    Service,
    SPACES,
    LABELS.filter(bool),
    st.sampled_from([(4,), (6,), (4, 6)]),
    st.lists(st.builds(Target, NAMES | NUMBERS, PROTOCOLS), max_size=3).map(tuple),
)
CONTAINER_PORTS = st.builds(
    ContainerPort, NUMBERS, NAMES, st.sampled_from(["TCP", "UDP", "SCTP"]), st.sampled_from([0, 9000])
)
IPS = [ip_address("10.0.0.1"), ip_address("fd00::1")]
PODS = st.builds(
    Pod,
    SPACES,
    st.uuids().map(str),
    st.just("u"),
    LABELS,
    st.sampled_from([(), (IPS[0],), (IPS[1],), tuple(IPS)]),
    st.lists(CONTAINER_PORTS, max_size=3).map(tuple),
    st.none(),
)


@given(st.lists(PODS, max_size=4), st.lists(SERVICES, max_size=4))
def test_exactly_what_some_service_selects(pods: list[Pod], services: list[Service]) -> None:
    expected = {
        Endpoint(pod.key, ip, protocol, number)
        for pod in pods
        for ip in pod.ips
        for protocol in ("tcp", "udp")
        for number in (80, 81)
        for service in services
        if service.namespace == pod.namespace
        and all(label in pod.labels for label in service.selector)
        and ip.version in service.versions
        and any(
            target.protocol == protocol
            and (
                target.port == number
                or any(
                    (port.name, port.container_port, port.protocol.lower()) == (target.port, number, protocol)
                    for port in pod.ports
                )
            )
            for target in service.targets
        )
    }
    assert endpoints(pods, services).keys() == expected
