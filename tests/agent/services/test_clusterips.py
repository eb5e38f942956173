"""In which networks Services have their ClusterIPs."""

from __future__ import annotations

import json
import random
from ipaddress import ip_address, ip_network

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.core.services.clusterips import ClusterIPs
from agent.core.services.objects import Service, read_service
from client.informer import Informer
from client.watch import WatchFrame


@pytest.mark.parametrize(
    ("addresses", "networks"),
    [
        ([], []),
        (["10.96.0.1"], ["10.96.0.1/32"]),
        (["10.96.0.1", "10.96.0.10"], ["10.96.0.0/28"]),
        (["10.96.0.1", "10.96.0.10", "10.111.255.9"], ["10.96.0.0/12"]),
        (["10.96.0.1", "172.20.0.1", "172.20.0.2"], ["10.96.0.1/32", "172.20.0.0/30"]),
        (["10.96.0.1", "fd00::1", "fd00::a:1", "fd01::1"], ["10.96.0.1/32", "fd00::/108", "fd01::1/128"]),
    ],
)
def test_cluster_ips(addresses: list[str], networks: list[str]) -> None:
    cluster_ips = ClusterIPs()
    for address in addresses:
        cluster_ips.note([ip_address(address)])
    assert sorted(map(str, cluster_ips.networks)) == networks


@given(st.integers(12, 30), st.sets(st.integers(0, (1 << 18) - 1), min_size=1), st.randoms())
def test_one_range_is_covered_and_nothing_else(prefix: int, numbers: set[int], random: random.Random) -> None:
    """Whatever the order in which Services are heard of."""
    service_range = ip_network(f"10.96.0.0/{prefix}")
    addresses = [service_range[number % service_range.num_addresses] for number in numbers]
    random.shuffle(addresses)
    cluster_ips = ClusterIPs()
    cluster_ips.note(addresses)
    [network] = cluster_ips.networks
    assert all(address in network for address in addresses)
    assert network.subnet_of(service_range)  # type: ignore[arg-type]


def raw(name: str, **spec: object) -> msgspec.Raw:
    return msgspec.Raw(json.dumps({"metadata": {"name": name}, "spec": spec}).encode())


async def fill(table: Informer[Service] | Informer[tuple[object, ...]], *objects: msgspec.Raw) -> None:
    await table.list_started()
    await table.list_page(objects)
    await table.list_finished()


async def test_each_service_cidr_stands_by_itself() -> None:
    """Two neighbours are not made one wide network with what lies between them."""
    cluster_ips = ClusterIPs()
    services: Informer[Service] = Informer("Service", read_service)
    cluster_ips.follow(services)
    told: list[list[str]] = []
    cluster_ips.on_change(lambda: told.append(sorted(map(str, cluster_ips.networks))))
    await fill(services, raw("a", clusterIPs=["10.96.0.1"]), raw("b", clusterIPs=["10.99.3.7"]))
    assert told[-1] == ["10.96.0.0/14"]
    first, second = (
        raw("kubernetes", cidrs=["10.96.0.0/24", "fd00::/112"]),
        raw("more", cidrs=["10.99.0.0/16"]),
    )
    await fill(cluster_ips.ranges, first, second)
    assert told[-1] == ["10.96.0.0/24", "10.99.0.0/16", "fd00::/112"]
    count = len(told)
    await fill(services, raw("c", clusterIPs=["10.96.0.9"]))
    assert len(told) == count
    # What is taken away is kept up for as long as somebody has an address of it.
    await fill(services, raw("b", clusterIPs=["10.99.3.7"]))
    await cluster_ips.ranges.events([WatchFrame("DELETED", second)])
    assert told[-1] == ["10.96.0.0/24", "10.99.3.7/32", "fd00::/112"]
