"""From the spec of a Traceflow to its packet, or to why there is none."""

from __future__ import annotations

import ipaddress
import json
from typing import Any

import msgspec
import pytest

from agent.features.traceflow import request
from agent.features.traceflow.request import EPHEMERAL, Untraceable
from apis.antrea.traceflows import TraceflowSpec
from client.rest import RestClient
from tests.agent.policies.support import pod_interface, store_of

CLIENT = pod_interface("shop", "client", 1, "10.0.0.1", "fd00::1")
OLD = pod_interface("shop", "old", 2, "10.0.0.2")
STORE = store_of(CLIENT, OLD)
OBJECTS: dict[str, dict[str, Any]] = {
    "pods/far": {"status": {"podIPs": [{"ip": "10.0.1.1"}, {"ip": "fd00:1::1"}]}},
    "pods/starting": {"status": {}},
    "services/web": {"spec": {"clusterIPs": ["10.96.0.7"], "ports": [{"port": 8080}]}},
    "services/dns": {
        "spec": {"clusterIPs": ["10.96.0.10"], "ports": [{"port": 53, "protocol": "UDP"}, {"port": 9153}]}
    },
    "services/headless": {"spec": {"clusterIPs": ["None"], "ports": [{"port": 80}]}},
    "services/portless": {"spec": {"clusterIPs": ["10.96.0.8"]}},
}


class Answer:
    def __init__(self, items: list[dict[str, Any]]) -> None:
        self.body = json.dumps({"items": items}).encode()


class Kube(RestClient):
    """Knows OBJECTS in the Namespace shop."""

    def __init__(self) -> None:
        pass

    async def request(self, method: str, path: str, **more: Any) -> Any:
        name = more["query"]["fieldSelector"].partition("=")[2]
        found = OBJECTS.get(f"{path.rpartition('/')[2]}/{name}")
        return Answer([found] if found is not None and "/shop/" in path else [])


def read(**spec: Any) -> TraceflowSpec:
    return msgspec.convert({"source": {"namespace": "shop", "pod": "client"}, **spec}, TraceflowSpec)


def pod(name: str) -> dict[str, str]:
    return {"namespace": "shop", "pod": name}


def service(name: str) -> dict[str, str]:
    return {"namespace": "shop", "service": name}


TCP = {"transportHeader": {"tcp": {"dstPort": 80}}}


@pytest.mark.parametrize(
    ("destination", "packet", "expected"),
    [
        (pod("old"), {}, "10.0.0.1 10.0.0.2 1 0"),
        (pod("far"), {}, "10.0.0.1 10.0.1.1 1 0"),
        (pod("far"), TCP, "10.0.0.1 10.0.1.1 6 80"),
        (pod("far"), {"ipv6Header": {}}, "fd00::1 fd00:1::1 58 0"),
        (pod("far"), {"transportHeader": {"tcp": {}}}, "10.0.0.1 10.0.1.1 6 80"),
        (pod("far"), {"ipv6Header": {"nextHeader": 17}}, "fd00::1 fd00:1::1 17 80"),
        ({"ip": "192.0.2.7"}, {"ipHeader": {"protocol": 132}}, "10.0.0.1 192.0.2.7 132 80"),
        ({"ip": "2001:db8::7"}, {}, "fd00::1 2001:db8::7 58 0"),
        (service("web"), {}, "10.0.0.1 10.96.0.7 6 8080"),
        (service("web"), TCP, "10.0.0.1 10.96.0.7 6 80"),
        (service("dns"), {}, "10.0.0.1 10.96.0.10 17 53"),
        (service("dns"), {"ipHeader": {"protocol": 1}}, "10.0.0.1 10.96.0.10 1 0"),
        (service("dns"), {"ipHeader": {"protocol": 6}}, "10.0.0.1 10.96.0.10 6 9153"),
    ],
)
async def test_a_packet(destination: dict[str, str], packet: dict[str, Any], expected: str) -> None:
    spec = read(destination=destination, packet=packet)
    far = await request.resolve_destination(spec, STORE, Kube())
    assert far is not None
    found = request.injected_packet(spec, CLIENT, far)
    assert f"{found.source} {found.destination} {found.protocol} {found.destination_port}" == expected
    if found.protocol in (6, 17):
        assert found.source_port in EPHEMERAL


@pytest.mark.parametrize(
    ("destination", "packet", "reason"),
    [
        ({}, {}, "destination is not specified"),
        ({"ip": "10.0.0"}, {}, "invalid destination IP address"),
        ({"ip": "10.0.0.9"}, {"ipv6Header": {}}, "destination IP does not match the IP header family"),
        (pod("old"), {"ipv6Header": {}}, "destination Pod does not have an IPv6 address"),
        (pod("starting"), {}, "destination Pod does not have an IPv4 address"),
        (pod("none"), {}, 'failed to get the destination Pod: pods "none" not found'),
        (service("none"), {}, 'failed to get the destination Service: services "none" not found'),
        (service("headless"), {}, "destination Service does not have a ClusterIP"),
        (service("portless"), {}, "destination Service does not have any ports"),
        (service("web"), {"ipv6Header": {}}, "destination Service does not have an IPv6 ClusterIP"),
    ],
)
async def test_no_packet(destination: dict[str, str], packet: dict[str, Any], reason: str) -> None:
    """In Antrea's words."""
    spec = read(destination=destination, packet=packet)
    with pytest.raises(Untraceable) as found:
        far = await request.resolve_destination(spec, STORE, Kube())
        assert far is not None
        request.injected_packet(spec, CLIENT, far)
    assert str(found.value) == reason


async def test_a_pod_without_the_family_of_the_other_end() -> None:
    spec = read(destination={"ip": "2001:db8::7"})
    far = await request.resolve_destination(spec, STORE, Kube())
    assert far is not None
    with pytest.raises(Untraceable, match="source Pod does not have an IPv6 address"):
        request.injected_packet(spec, OLD, far)


async def test_live_traffic_may_be_anything_that_is_not_said() -> None:
    spec = read(liveTraffic=True)
    assert await request.resolve_destination(spec, STORE, Kube()) is None
    found = request.live_filters(spec, CLIENT, None, received=False)
    assert [(one.version, one.protocol, one.destination) for one in found] == [
        (4, None, None),
        (6, None, None),
    ]
    spec = read(liveTraffic=True, source={"ip": "10.0.1.1"}, destination=pod("client"), packet=TCP)
    (one,) = request.live_filters(spec, CLIENT, request.resolve_source(spec), received=True)
    assert (one.source, one.destination) == (ipaddress.ip_address("10.0.1.1"), None)
    assert (one.protocol, one.source_port, one.destination_port) == (6, 0, 80)
