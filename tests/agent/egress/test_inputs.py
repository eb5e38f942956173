"""What is kept of Kubernetes' objects, and what becomes of those that cannot be used."""

from __future__ import annotations

import base64
from ipaddress import ip_address
from typing import Any

import pytest

from agent.core.services.objects import read_service
from agent.features.egress.inputs import MOST_KBPS, read_egress, read_key, read_pool
from agent.features.egress.model import Bandwidth, Subnet
from agent.features.egress.services import Service, with_external_ip
from tests.agent.egress.world import raw


def egress(name: str, **spec: Any) -> Any:
    return raw({"metadata": {"name": name}, "spec": spec})


@pytest.mark.parametrize(
    ("rate", "burst", "expected"),
    [
        ("500k", "500k", Bandwidth(500, 500)),
        ("800M", "2G", Bandwidth(800_000, 2_000_000)),
        ("1Mi", "100", Bandwidth(1048, 0)),
        ("1E", "-5", Bandwidth(MOST_KBPS, 0)),
    ],
)
def test_bandwidths(rate: str, burst: str, expected: Bandwidth) -> None:
    assert read_egress(egress("e", bandwidth={"rate": rate, "burst": burst})).bandwidth == expected


@pytest.mark.parametrize(
    ("spec", "allocated", "address"),
    [
        ({"egressIP": "1.1.1.1", "externalIPPool": "pool"}, "True", "1.1.1.1"),
        ({"egressIP": "1.1.1.1", "externalIPPool": "pool"}, "", "1.1.1.1"),
        ({"egressIP": "1.1.1.1", "externalIPPool": "pool"}, "False", ""),  # another Egress has it
        ({"egressIP": "1.1.1.1"}, "False", "1.1.1.1"),  # it was of a pool once
    ],
)
def test_an_address_that_the_pool_refused_is_none(spec: dict[str, str], allocated: str, address: str) -> None:
    conditions = [{"type": "IPAllocated", "status": allocated}] * bool(allocated)
    document = {"metadata": {"name": "e"}, "spec": spec, "status": {"conditions": conditions}}
    assert read_egress(raw(document)).text == address


def test_pools() -> None:
    def pool(**spec: Any) -> Any:
        return read_pool(raw({"metadata": {"name": "p"}, "spec": spec}))

    assert (str(pool(nodeSelector={}).selector), pool(nodeSelector={}).subnet) == ("", None)
    info = {"gateway": "2001:db8::1", "prefixLength": 64}
    found = pool(nodeSelector={"matchLabels": {"a": "b"}}, subnetInfo=info)
    assert (str(found.selector), found.subnet) == ("a=b", Subnet(ip_address("2001:db8::1"), 64, 0))
    mapped = pool(nodeSelector={}, subnetInfo={"gateway": "::ffff:a00:1", "prefixLength": 24})
    assert mapped.subnet == Subnet(ip_address("10.0.0.1"), 24, 0)
    with pytest.raises(ValueError, match="operator"):
        pool(nodeSelector={"matchExpressions": [{"key": "a", "operator": "Near"}]})


def secret(*keys: bytes) -> Any:
    text = b"\n".join(base64.b64encode(key) for key in keys)
    return raw({"data": {"keys": base64.b64encode(text).decode()}})


@pytest.mark.parametrize("length", [16, 24, 32])
def test_the_first_key_counts(length: int) -> None:
    assert read_key(secret(b"k" * length, b"other")) == b"k" * length


@pytest.mark.parametrize(
    "document",
    [
        secret(b"confidential"),
        secret(),
        raw({}),
        raw({"data": {"keys": "confidential!"}}),
        raw({"data": "confidential"}),
    ],
)
def test_a_bad_key_is_refused_and_not_shown(document: Any) -> None:
    with pytest.raises(ValueError, match="key") as error:
        read_key(document)
    assert "confidential" not in str(error.value)
    assert error.value.__cause__ is None


def test_services_with_external_ips() -> None:
    def service(kind: str, *ips: str) -> Any:
        ingress = {"loadBalancer": {"ingress": [{"hostname": "h"}, *({"ip": ip} for ip in ips)]}}
        spec = {"type": kind, "externalTrafficPolicy": "Local"}
        return with_external_ip(
            read_service(raw({"metadata": {"namespace": "n", "name": "s"}, "spec": spec, "status": ingress}))
        )

    assert service("ClusterIP") is None
    assert service("LoadBalancer") == Service("n", "s", pool="", ip="", local=True)
    assert service("LoadBalancer", "1.1.1.1", "1.1.1.2").ip == "1.1.1.1"
