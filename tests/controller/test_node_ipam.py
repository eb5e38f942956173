"""NodeIPAM against the lab's API, with lost replies, delayed writes and changes of leader."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from ipaddress import ip_network
from typing import Any

import pytest
import pytest_asyncio

from client.errors import ApiError, ConnectionFailed
from client.resources import GROUP_EVENTS, NODES
from client.rest import RestClient
from controller.config.nodeipam import NodeIPAM
from controller.features.nodeipam.allocator import CIDRAllocator
from runtime.config import ConfigurationError
from runtime.metrics import REGISTRY
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

shared_loop = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def api(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api("--cluster-cidr=")
        yield started
    finally:
        await started.end()


@pytest_asyncio.fixture(loop_scope="module")
async def plane(api: ControlPlane) -> ControlPlane:
    for name in await cidrs(api):
        await api.kube.delete(NODES.path(name))
    return api


class UnreliableClient(RestClient):
    """Reports each write of a CIDR as failed, and keeps it for the test to deliver."""

    def __init__(self, plane: ControlPlane) -> None:
        super().__init__(plane.kube.endpoint)
        self.delayed: list[tuple[str, Any]] = []

    async def patch(self, path: str, body: Any, *options: Any) -> bytes:
        if "spec" not in body:
            return await super().patch(path, body)
        self.delayed.append((path, body))
        raise ConnectionFailed("timed out")

    async def deliver(self, index: int = 0) -> None:
        with suppress(ApiError):
            await super().patch(*self.delayed.pop(index))


@asynccontextmanager
async def leader(client: RestClient, *clusters: str, **keys: Any) -> AsyncIterator[None]:
    config = NodeIPAM(cluster_cidrs=list(clusters), **keys)
    task = asyncio.create_task(CIDRAllocator(client, config, "test").run())
    try:
        yield
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def add(plane: ControlPlane, name: str, **spec: str) -> None:
    await plane.kube.create(
        NODES.path(), {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec}
    )


async def cidrs(plane: ControlPlane) -> dict[str, list[str]]:
    """Return each Node's CIDRs, after checking that none overlap."""
    nodes = (await plane.json(NODES.path()))["items"]
    found = {node["metadata"]["name"]: node.get("spec", {}).get("podCIDRs", []) for node in nodes}
    networks = [ip_network(cidr) for each in found.values() for cidr in each]
    assert not any(a.overlaps(b) for a, b in itertools.combinations(networks, 2)), found
    return found


async def allocated(plane: ControlPlane, name: str) -> Any:
    async def check() -> list[str]:
        return (await cidrs(plane))[name]

    return await eventually(check, f"{name} has CIDRs", ignoring=API_ERRORS)


@shared_loop
@pytest.mark.parametrize(
    "expected",
    [
        {"10.0.0.0/16": "10.0.3.0/24"},
        {"fd00::/48": "fd00:0:0:1::/64"},
        {"fd00::/48": "fd00:0:0:1::/64", "10.0.0.0/16": "10.0.3.0/24"},
    ],
)
@pytest.mark.daemons
async def test_existing_cidrs_and_services_are_left_out(
    plane: ControlPlane, expected: dict[str, str]
) -> None:
    await add(plane, "wide", podCIDR="10.0.0.0/23")
    await add(plane, "foreign", podCIDR="10.9.0.0/24")
    async with leader(plane.kube, *expected, service_cidr="10.0.2.16/28", service_cidr_v6="fd00::/112"):
        await add(plane, "new")
        assert await allocated(plane, "new") == list(expected.values())


@shared_loop
@pytest.mark.daemons
async def test_exhaustion_is_reported_until_a_node_is_deleted(plane: ControlPlane) -> None:
    async def notes() -> list[str]:
        events = (await plane.json(GROUP_EVENTS.path(namespace="default")))["items"]
        return [
            each["note"]
            for each in events
            if each["reason"] == "CIDRNotAvailable" and each["regarding"]["name"] == "late"
        ]

    await add(plane, "early", podCIDR="10.0.0.0/24")
    await add(plane, "late")
    async with leader(plane.kube, "10.0.0.0/24"):
        assert "10.0.0.0/24" in (await eventually(notes, "the Event", ignoring=API_ERRORS))[0]
        await plane.kube.delete(NODES.path("early"))
        assert await allocated(plane, "late") == ["10.0.0.0/24"]


@shared_loop
@pytest.mark.daemons
async def test_metrics_count_allocations_and_releases(plane: ControlPlane) -> None:
    def values() -> list[float | None]:
        names = (
            "cidrs_allocations_total",
            "cidrs_releases_total",
            "allocation_tries_per_request_sum",
            "usage_cidrs",
        )
        labels = {"clusterCIDR": "10.7.0.0/22"}
        return [REGISTRY.get_sample_value(f"node_ipam_controller_cidrset_{name}", labels) for name in names]

    await add(plane, "wide", podCIDR="10.7.0.0/23")
    await add(plane, "new")
    async with leader(plane.kube, "10.7.0.0/22"):
        await eventually(lambda: values() == [3, 0, 2, 0.75], "the allocations are counted")
        await plane.kube.delete(NODES.path("wide"))
        await eventually(lambda: values() == [3, 2, 2, 0.25], "the releases are counted")


@shared_loop
@pytest.mark.daemons
async def test_a_former_leaders_delayed_write_is_rejected(plane: ControlPlane) -> None:
    await check_takeover(plane)


async def check_takeover(plane: ControlPlane) -> None:
    async with UnreliableClient(plane) as former:
        await add(plane, "b")
        async with leader(former, "10.0.0.0/24"):
            await eventually(lambda: former.delayed, "a write")
        await add(plane, "a")
        async with leader(plane.kube, "10.0.0.0/24"):
            await allocated(plane, "a")
            await former.deliver()
    assert await cidrs(plane) == {"a": ["10.0.0.0/24"], "b": []}


@shared_loop
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.daemons
async def test_no_history_duplicates_or_leaks_a_cidr(plane: ControlPlane, seed: int) -> None:
    chance, names = random.Random(seed), "abcdefgh"  # as many as the range has CIDRs
    async with UnreliableClient(plane) as client:
        for _term in range(6):
            async with leader(client, "10.0.0.0/21"):
                for name in chance.choices(names, k=4):
                    if name in await cidrs(plane):
                        await plane.kube.delete(NODES.path(name))
                    await add(plane, name)
                    await asyncio.sleep(chance.random() / 10)
                    for position in (chance.random(), chance.random(), 0.99):
                        if client.delayed:
                            await client.deliver(int(position * len(client.delayed)))
        async with leader(plane.kube, "10.0.0.0/21"):
            for name in sorted(set(names) - set(await cidrs(plane))):
                await add(plane, name)
            while client.delayed:
                await client.deliver()
            assert len({(await allocated(plane, name))[0] for name in names}) == 8


@pytest.mark.parametrize(
    ("clusters", "keys", "message"),
    [
        ([], {}, "clusterCIDRs"),
        (["10.0.0.1"], {}, "clusterCIDRs"),
        (["10.0.0.0/16", "10.1.0.0/16"], {}, "one of each IP family"),
        (["10.0.0.0/16"], {"service_cidr": "x"}, "serviceCIDR"),
        (["10.0.0.0/16"], {"node_cidr_mask_size_ipv4": 31}, "16 to 30"),
        (["10.0.0.0/25"], {}, "nodeCIDRMaskSizeIPv4"),
        (["fd00::/32"], {}, "0 to 16 bits"),
    ],
)
def test_invalid_settings_are_rejected(clusters: list[str], keys: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        NodeIPAM(enable_node_ipam=True, cluster_cidrs=clusters, **keys).check("the file")
