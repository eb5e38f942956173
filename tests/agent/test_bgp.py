"""BGP decisions and validation. tests/e2e/test_bgp.py has the sessions."""

from __future__ import annotations

import json
import subprocess
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import pytest

from agent.core.services.objects import read_service
from agent.core.services.slices import Slice, SliceEndpoint
from agent.features.bgp.bird import find_program
from agent.features.bgp.birdconfig import render
from agent.features.bgp.peering import Peering
from agent.features.bgp.policy import (
    CORDON_TAINT,
    ROUTER_ID_ANNOTATION,
    Node,
    Policy,
    advertise_egress,
    effective_policy,
    read_node,
    read_policy,
)
from agent.features.bgp.routes import EGRESS_IP, host_route, service_routes

PEER = {"address": "10.0.0.9", "asn": 2}
NODE_IPS = ip_address("10.0.0.1"), ip_address("fd00::1")


def policy(name: str = "p", created: str = "", **spec: Any) -> Policy:
    metadata = {"name": name, "creationTimestamp": created}
    spec = {"nodeSelector": {}, "localASN": 1} | spec
    return read_policy(json.dumps({"metadata": metadata, "spec": spec}).encode())


def node(router_id: str = "", **spec: Any) -> Node:
    metadata = {"name": "a", "annotations": {ROUTER_ID_ANNOTATION: router_id}}
    return read_node(json.dumps({"metadata": metadata, "spec": spec}).encode())


def peering(*peers: dict[str, Any], password: bytes = b"") -> Peering:
    passwords = {(ip_address("10.0.0.9"), 2): password}
    return Peering(policy(bgpPeers=peers), node(), passwords, NODE_IPS, [ip_network("10.0.0.0/24")])


def test_egress_ips_count_as_advertised_only_if_some_policy_lists_them() -> None:
    pods = policy(advertisements={"pod": {}})
    elsewhere = policy(advertisements={"egress": {}}, nodeSelector={"matchLabels": {"rack": "2"}})
    assert [advertise_egress(each) for each in ([], [pods], [pods, elsewhere])] == [False, False, True]


def test_the_oldest_matching_policy_applies() -> None:
    other = policy("other", "2020", nodeSelector={"matchLabels": {"rack": "2"}})
    policies = [other, policy("a", "2022"), policy("c", "2021"), policy("b", "2021")]
    assert effective_policy(policies, node()) == policies[3]
    assert effective_policy([other], node()) is None


@pytest.mark.parametrize(
    ("annotation", "first_ip", "expected", "problems"),
    [("1.2.3.4", 0, "1.2.3.4", 0), ("1.2.3.4; x", 0, "10.0.0.1", 1), ("", 1, "228.12.41.44", 0)],
)
def test_router_id(annotation: str, first_ip: int, expected: str, problems: int) -> None:
    found = Peering(policy(), node(annotation), {}, NODE_IPS[first_ip:], [])
    assert (str(found.router_id), len(found.problems)) == (expected, problems)


@pytest.mark.parametrize("password", [b'a"b', b"a\n", b"a\rb", b"a\0b", b"a" * 81])
def test_an_invalid_password_disables_only_its_peer(password: bytes) -> None:
    other = PEER | {"address": "10.0.0.8"}
    found = peering(PEER, other, password=password)
    assert render(found, []) == render(peering(other), [])
    assert len(found.problems) == 1


@pytest.mark.parametrize("address", ["fd00::9%a; }", "10.0.0.9;", "fe80::1", "0.0.0.0", "::ffff:10.0.0.9"])
def test_an_invalid_address_is_skipped(address: str) -> None:
    found = peering(PEER | {"address": address})
    assert (found.sessions, len(found.problems)) == ({}, 1)


@pytest.mark.skipif(not find_program(), reason="`tools/setup --bgp` installs BIRD")
@pytest.mark.parametrize("password", [bytes(range(35, 115)), bytes(range(176, 256)), b"\\"])
def test_bird_accepts_extreme_settings(password: bytes, tmp_path: Path) -> None:
    bfd = {"enabled": True, "minReceiveIntervalMilliseconds": 10, "minTransmitIntervalMilliseconds": 60000}
    found = peering(
        PEER,
        PEER | {"holdTimeSeconds": 3, "keepaliveIntervalSeconds": 9, "gracefulRestartEnabled": False},
        {"address": "10.1.0.1", "asn": 1, "bfd": bfd | {"detectionMultiplier": 255}},
        {"address": "10.0.0.2", "asn": 1, "holdTimeSeconds": 65535, "keepaliveIntervalSeconds": 65534},
        {"address": "fd00" + ":ffff" * 7, "asn": 2**32 - 2, "multihopTTL": 255, "bfd": bfd},
        password=password,
    )
    assert found.problems == [
        "keepaliveIntervalSeconds of peer 10.0.0.9 is ignored: set it below holdTimeSeconds"
    ]
    (tmp_path / "conf").write_bytes(render(found, [host_route(ip, EGRESS_IP, '"') for ip in NODE_IPS]))
    subprocess.run([str(find_program()), "-p", "-c", tmp_path / "conf"], check=True)


@pytest.mark.parametrize(
    ("drain", "key", "effect", "expected"),
    [
        (None, CORDON_TAINT, "NoSchedule", True),
        (None, "gpu", "NoSchedule", False),
        ({"enabled": False}, CORDON_TAINT, "NoSchedule", False),
        ({"enabled": True}, "gpu", "NoExecute", True),
        ({"enabled": True}, "gpu", "PreferNoSchedule", False),
        ({"enabled": True, "tolerations": [{"operator": "Exists"}]}, "gpu", "NoSchedule", False),
        ({"enabled": True, "tolerations": [{"key": "gpu"}]}, "gpu", "NoSchedule", False),
        ({"enabled": True, "tolerations": [{"key": "gpu", "value": "1"}]}, "gpu", "NoSchedule", True),
        ({"enabled": True, "tolerations": [{"key": "a", "effect": "NoExecute"}]}, "a", "NoSchedule", True),
    ],
)
def test_draining(drain: object, key: str, effect: str, expected: bool) -> None:
    tainted = node(taints=[{"key": key, "effect": effect}])
    assert tainted.is_draining(policy(drainOnTaints=drain).spec.drain_on_taints) == expected


@pytest.mark.parametrize(
    ("ready_on", "expected"),
    [("a", ["10.96.0.1/32", "192.0.2.1/32", "192.0.2.2/32"]), ("b", ["10.96.0.1/32"]), ("", [])],
)
def test_a_service_address_needs_a_ready_endpoint_of_its_family(ready_on: str, expected: list[str]) -> None:
    spec = {
        "type": "LoadBalancer",
        "clusterIPs": ["10.96.0.1", "fd00:96::1"],
        "externalIPs": ["192.0.2.1"],
        "externalTrafficPolicy": "Local",
    }
    status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.2"}]}}
    service = read_service(json.dumps({"spec": spec, "status": status}).encode())
    endpoints = tuple(SliceEndpoint(ip_address("10.10.0.2"), name, ready=name == ready_on) for name in "ab")
    types = "ClusterIP", "ExternalIP", "LoadBalancerIP"
    routes = service_routes(service, [Slice("/", 4, (), endpoints)], types, "a")
    assert [route.prefix for route in routes] == expected


def test_the_implementation_is_not_imported_without_the_gate() -> None:
    code = "import sys, agent.main; print(*(name for name in sys.modules if '.bgp.' in name))"
    assert subprocess.check_output([sys.executable, "-c", code]).split() == [b"agent.features.bgp.feature"]
