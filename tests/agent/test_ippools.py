"""The agents' allocator and the controller's reconciler, against an API server and with their own roles."""

from __future__ import annotations

import asyncio
import json
import random
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from agent import config
from agent.core import ippool_writer
from agent.core.cni.errors import CNIError
from agent.core.cni.requests import NetworkConfig, Request
from agent.core.ippools import Owner, PoolAddress, PoolAllocator, PoolError
from agent.features.antreaipam.plugin import IPAMPlugin
from apis.antrea.ippools import NAMESPACE_LIMIT, POOLS, StatefulSetOwner
from client import kubeconfig
from client.errors import ConnectionFailed
from client.ippools import read_pool
from client.resources import IP_POOLS, NAMESPACES, PODS, STATEFUL_SETS
from client.rest import MERGE_PATCH, RestClient
from controller.core.informers.watches import Watches
from controller.features.antreaipam.caches import Caches
from controller.features.antreaipam.reconciler import PoolReconciler
from runtime import health, metrics
from runtime.errors import ConfigurationError
from tests.controller.control_plane import ControlPlane
from tests.deploy.monitoring import missing_metrics
from tests.docs.pages import DOCS
from tests.support.ippools import ip_pool, pod, stateful_set
from tests.support.patience import stretched
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]


@dataclass
class Cluster:
    plane: ControlPlane
    agent: RestClient
    controller: RestClient

    async def holders(self, pool: str) -> dict[str, str]:
        """Return the container ID, or else the phase, of each address."""
        entries = (await read_pool(self.agent, pool)).status.ip_addresses
        found = {e.ip_address: e.owner.pod.container_id if e.owner.pod else e.phase for e in entries}
        assert len(found) == len(entries)
        return found

    async def wait_holders(self, pool: str, expected: dict[str, str]) -> None:
        async def matches() -> bool:
            return await self.holders(pool) == expected

        await eventually(matches, f"{pool} has {expected}", ignoring=API_ERRORS)

    async def run_controller(self, grace: float = 0.2) -> None:
        """Run a leader whose Pod cache stays empty, the worst case of a stale cache."""
        watches = Watches()
        caches = Caches(watches)
        async with asyncio.TaskGroup() as group:
            for reflector in watches.reflectors(self.controller).values():
                group.create_task(reflector.run())
            await PoolReconciler(self.controller, caches, "leader", grace).run()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Cluster]:
    plane = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await plane.start_api()
        await plane.bootstrap()
        await plane.create(*({"apiVersion": "v1", "kind": "Node", "metadata": {"name": n}} for n in "abc"))
        async with (
            RestClient(await kubeconfig.load(str(await plane.account("antrea-agent")))) as agent,
            RestClient(await kubeconfig.load(str(await plane.account("antrea-controller")))) as controller,
        ):
            yield Cluster(plane, agent, controller)
    finally:
        await plane.end()


@pytest.fixture(autouse=True)
def timeout_for_a_busy_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ippool_writer, "TIMEOUT", stretched(ippool_writer.TIMEOUT))


def owner(name: str, namespace: str = "default") -> Owner:
    return Owner(namespace, name, name)


async def stop(*tasks: asyncio.Task[Any]) -> None:
    for task in tasks:
        task.cancel()
    for task in tasks:
        with suppress(asyncio.CancelledError):
            await task


class Killed(Exception):
    """The agent died, and its memory is lost."""


class FaultyClient(RestClient):
    """Kills its agent before or after a write, or loses the response."""

    random: random.Random

    async def patch(self, path: str, body: object, content_type: str = MERGE_PATCH) -> bytes:
        fault = self.random.randrange(8)
        if fault == 0:
            raise Killed
        response = await super().patch(path, body, content_type)
        if fault in (1, 2):
            raise Killed if fault == 1 else ConnectionFailed("the response was lost")
        return response


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.daemons
async def test_no_address_is_held_twice_or_leaks_when_processes_die(cluster: Cluster, seed: int) -> None:
    pool = f"faults-{seed}"
    await cluster.plane.create(ip_pool(pool, f"10.1.{seed}.2", 200, f"10.1.{seed}.1/24"))
    held: dict[str, str] = {}  # the running sandboxes by address

    async def run_node(node: str) -> None:
        choices = random.Random(f"{seed} {node}")
        client = FaultyClient(cluster.agent.endpoint)
        client.random = random.Random(choices.random())
        async with client:
            agent = PoolAllocator(client, node)
            for number in range(10):
                name = f"{node}-{seed}-{number}"
                await cluster.plane.kube.create(PODS.path(namespace="default"), pod(name, node, {}))
                fate = choices.choice(["runs", "deleted", "deleted without DEL"])
                try:
                    ip = str((await agent.allocate(pool, owner(name))).ip)
                    assert held.setdefault(ip, name) == name
                    assert (await cluster.holders(pool))[ip] == name
                    if fate != "runs":
                        del held[ip]
                    if fate == "deleted":
                        await agent.release(owner(name))
                except Killed:
                    agent = PoolAllocator(client, node)
                if fate != "runs":
                    await cluster.plane.kube.delete(PODS.path(name, "default"), {"gracePeriodSeconds": 0})
                    deleted.add(name)
                finished_pods.release()

    async def restart_controllers() -> None:
        """Count lifetimes in Pods. With seconds, a slow machine would do little else than reconnect."""
        lifetimes = random.Random(seed)
        while True:
            async with asyncio.TaskGroup() as group:
                running = group.create_task(cluster.run_controller(grace=0.02))
                for _ in range(lifetimes.randint(2, 8)):
                    await finished_pods.acquire()
                running.cancel()

    deleted: set[str] = set()
    finished_pods = asyncio.Semaphore(0)
    controller = asyncio.create_task(restart_controllers())
    try:
        await asyncio.gather(*map(run_node, "abc"))
        await stop(controller)
        controller = asyncio.create_task(cluster.run_controller())
        for node in "abc":  # agents release failed sandboxes; deleted Pods are left to the controller
            agent = PoolAllocator(cluster.agent, node)
            for _ in range(2):
                await agent.release_leaked(lambda each: each.pod in {*held.values(), *deleted})
        await cluster.wait_holders(pool, held)
    finally:
        await stop(controller)


@pytest.mark.daemons
async def test_a_stateful_set_reserves_consecutive_addresses(cluster: Cluster) -> None:
    agent = PoolAllocator(cluster.agent, "a")
    await cluster.plane.create(ip_pool("sets", "10.2.0.1", 4, "10.2.0.254/24"))
    await agent.allocate("sets", owner("fixed"), ip_address("10.2.0.2"))
    await cluster.plane.create(stateful_set("db", 2, {POOLS: "sets"}))
    controller = asyncio.create_task(cluster.run_controller(grace=3600))
    try:
        await cluster.wait_holders(
            "sets", {"10.2.0.2": "fixed", "10.2.0.3": "Preallocated", "10.2.0.4": "Preallocated"}
        )
        available = "antrea_controller_ippool_available_addresses", {"ippool": "sets"}
        await eventually(lambda: metrics.REGISTRY.get_sample_value(*available) == 1, "the metric is set")
        assert missing_metrics("ippools", metrics.exposition()[1].decode()) == set()
        replica = StatefulSetOwner("default", "db", 1)
        assert str((await agent.allocate("sets", owner("old"), replica=replica)).ip) == "10.2.0.4"
        with pytest.raises(PoolError, match="already allocated"):
            await agent.allocate("sets", owner("new"), replica=replica)
        await cluster.plane.kube.delete(STATEFUL_SETS.path("db", "default"))
        await cluster.wait_holders("sets", {"10.2.0.2": "fixed", "10.2.0.4": "old"})
    finally:
        await stop(controller)


@pytest.mark.daemons
async def test_scaling_down_releases_the_reservations_that_no_pod_used(cluster: Cluster) -> None:
    agent = PoolAllocator(cluster.agent, "a")
    await cluster.plane.create(
        ip_pool("scaled", "10.7.0.1", 253, "10.7.0.254/24"), stateful_set("scaled", 253, {POOLS: "scaled"})
    )
    controller = asyncio.create_task(cluster.run_controller(grace=3600))
    try:
        await cluster.wait_holders("scaled", {f"10.7.0.{n}": "Preallocated" for n in range(1, 254)})
        for index, name in ((4, "stopped"), (5, "running")):
            await agent.allocate("scaled", owner(name), replica=StatefulSetOwner("default", "scaled", index))
        await agent.release(owner("stopped"))
        await cluster.plane.kube.patch(STATEFUL_SETS.path("scaled", "default"), {"spec": {"replicas": 1}})
        await cluster.wait_holders(
            "scaled", {"10.7.0.1": "Preallocated", "10.7.0.5": "Reserved", "10.7.0.6": "running"}
        )
    finally:
        await stop(controller)


@pytest.mark.parametrize(
    ("number", "ifname", "replica"),
    [(1, "", None), (2, "", StatefulSetOwner("default", "db")), (3, "eth1", None)],
)
@pytest.mark.daemons
async def test_a_new_sandbox_gets_the_address_of_one_that_vanished_without_del(
    cluster: Cluster, number: int, ifname: str, replica: StatefulSetOwner | None
) -> None:
    pool, ip = f"reboot-{number}", f"10.8.{number}.2"
    await cluster.plane.create(ip_pool(pool, ip, 1, f"10.8.{number}.1/24"))
    old, new = (Owner("default", "db-0", sandbox, ifname) for sandbox in ("old", "new"))
    first, rebooted, other_node = (PoolAllocator(cluster.agent, node, lambda _: False) for node in "aab")
    await first.allocate(pool, old, replica=replica)
    for agent, claimant in (
        (first, new),  # the old sandbox's ADD may still be running
        (PoolAllocator(cluster.agent, "a", lambda each: each == old), new),
        (other_node, new),
        (rebooted, new._replace(namespace="other")),
    ):
        with pytest.raises(PoolError, match=r"exhausted|already allocated"):
            await agent.allocate(pool, claimant, replica=replica)
    await rebooted.allocate(pool, new, replica=replica)
    await rebooted.release_sandbox("old")  # a late DEL
    assert await cluster.holders(pool) == {ip: "new"}
    await PoolAllocator(cluster.agent, "a").release_sandbox("new")
    assert await cluster.holders(pool) == ({ip: "Reserved"} if replica else {})


@pytest.mark.daemons
async def test_nodes_and_reservations_reuse_a_released_address_last(cluster: Cluster) -> None:
    async def allocate(node: str, name: str, ip: str = "") -> str:
        agent = PoolAllocator(cluster.agent, node)
        return str((await agent.allocate("reuse", owner(name), ip_address(ip) if ip else None)).ip)

    await cluster.plane.create(ip_pool("reuse", "10.10.0.2", 5, "10.10.0.1/24"))
    for name in ("r2", "r3", "r4"):
        await allocate("a", name)
    for name in ("r4", "r2", "r3"):
        await PoolAllocator(cluster.agent, "a").release(owner(name))
    await cluster.plane.create(stateful_set("reuse", 1, {POOLS: "reuse"}))
    controller = asyncio.create_task(cluster.run_controller(grace=3600))
    try:
        await eventually(lambda: cluster.holders("reuse"))
    finally:
        await stop(controller)
    assert await cluster.holders("reuse") == {"10.10.0.5": "Preallocated"}
    assert await allocate("b", "fixed", "10.10.0.3") == "10.10.0.3"
    assert [await allocate("b", name) for name in "xyz"] == ["10.10.0.6", "10.10.0.4", "10.10.0.2"]


@pytest.mark.daemons
async def test_overlapping_pools_never_allocate_the_same_address(cluster: Cluster) -> None:
    agent = PoolAllocator(cluster.agent, "a")

    async def allocate(pool: str, name: str, ip: str = "") -> str:
        return str((await agent.allocate(pool, owner(name), ip_address(ip) if ip else None)).ip)

    await cluster.plane.create(ip_pool("early", "10.6.0.2", 2, "10.6.0.1/24"))
    assert await allocate("early", "e1") == "10.6.0.2"
    await cluster.plane.create(ip_pool("late", "10.6.0.3", 2, "10.6.0.1/24"))  # no webhook runs here
    assert await allocate("early", "e2") == "10.6.0.3"
    assert await allocate("late", "l1") == "10.6.0.4"
    for ip in ("", "10.6.0.3"):
        with pytest.raises(PoolError, match="IPPool early"):
            await allocate("late", "l2", ip)
    ranges = [{"start": "10.6.0.2", "end": "10.6.0.3"}, {"start": "10.6.0.4", "end": "10.6.0.5"}]
    await cluster.plane.kube.patch(IP_POOLS.path("early"), {"spec": {"ipRanges": ranges}})
    assert await allocate("early", "e3") == "10.6.0.5"
    await agent.release(owner("l1"))
    await cluster.plane.kube.delete(IP_POOLS.path("late"))
    assert await allocate("early", "e4") == "10.6.0.4"


@pytest.mark.daemons
async def test_200_pods_on_20_nodes_get_addresses_at_once(cluster: Cluster) -> None:
    await cluster.plane.create(ip_pool("burst", "10.3.0.0", 202, "10.3.0.1/24"))
    agents = [PoolAllocator(cluster.agent, f"node-{number}") for number in range(20)]
    found = await asyncio.gather(*(agents[n % 20].allocate("burst", owner(f"p{n}")) for n in range(200)))
    assert await cluster.holders("burst") == {str(each.ip): f"p{n}" for n, each in enumerate(found)}
    assert {str(each.ip) for each in found} == {f"10.3.0.{n}" for n in range(2, 202)}


@pytest.mark.daemons
async def test_fixed_addresses_and_namespace_limits(cluster: Cluster) -> None:
    pool = ip_pool("limited", "10.4.0.2", 9, "10.4.0.1/24")
    pool["metadata"]["annotations"] = {NAMESPACE_LIMIT: "1"}
    await cluster.plane.create(pool)
    agent = PoolAllocator(cluster.agent, "a")

    async def answers(_: PoolAddress) -> bool:
        return True

    first = await agent.allocate("limited", owner("first"))
    assert await agent.allocate("limited", owner("first"), probe=answers) == first
    for namespace, ip, error in (
        ("default", "10.4.0.3", "Namespace default may have 1 addresses"),
        ("other", "10.4.0.2", "already allocated"),
        ("other", "10.4.0.99", "does not belong to IPPool limited"),
        ("other", "10.4.0.3", "another host answers ARP"),
    ):
        with pytest.raises(PoolError, match=error):
            await agent.allocate("limited", owner("second", namespace), ip_address(ip), probe=answers)
    await PoolAllocator(cluster.agent, "a").release(owner("first"))  # after a restart
    assert await cluster.holders("limited") == {}


@pytest.mark.daemons
async def test_the_plugin_takes_one_address_per_family_or_none(cluster: Cluster) -> None:
    await cluster.plane.create(
        ip_pool("small", "10.5.0.2", 1, "10.5.0.1/24"),
        ip_pool("spare", "10.5.0.3", 9, "10.5.0.1/24"),
        ip_pool("six", "fd05::2", 2, "fd05::1/64"),
    )
    plugin = IPAMPlugin(PoolAllocator(cluster.agent, "a"))

    async def add(name: str, **ipam: Any) -> list[str]:
        raw = json.dumps({"ipam": ipam}).encode()
        request = Request("ADD", name, "", "net1", NetworkConfig(), raw, "0.4.0", name, "default")
        return [each["address"] for each in json.loads(await plugin.handle(request))["ips"]]

    pools, static = ["six", "small", "spare"], [{"address": "192.0.2.1/24"}]
    assert await add("x", ippools=pools, addresses=static) == ["10.5.0.2/24", "fd05::2/64", "192.0.2.1/24"]
    assert await add("y", ippools=pools) == ["10.5.0.3/24", "fd05::3/64"]
    for ipam, error in (
        ({"ippools": pools}, "IPv6 address for Pod default/z: all IPPools exhausted"),
        ({"ippools": ["../nodes"]}, "not a valid IPPool name"),
        ({"addresses": [{"address": "192.0.2.1"}]}, "invalid address"),
        ({}, "at least one Antrea IPPool"),
    ):
        with pytest.raises(CNIError, match=error):
            await add("z", **ipam)
    assert await cluster.holders("spare") == {"10.5.0.3": "y"}


@pytest.mark.daemons
async def test_the_plugin_prints_its_result_in_canonical_form(cluster: Cluster) -> None:
    ipam = {
        "addresses": [{"address": "fd05:0001::2/64", "gateway": "FD05:1::1"}],
        "routes": [{"dst": "fd06:0::1/64", "gw": "fd05:1::09"}],
    }
    raw = json.dumps({"ipam": ipam}).encode()
    request = Request("ADD", "x", "", "net1", NetworkConfig(), raw, "0.3.0", "x", "default")
    expected = {
        "cniVersion": "0.3.0",
        "ips": [{"version": "6", "address": "fd05:1::2/64", "gateway": "fd05:1::1"}],
        "routes": [{"dst": "fd06::1/64", "gw": "fd05:1::9"}],
        "dns": {},
    }
    output = await IPAMPlugin(PoolAllocator(cluster.agent, "a")).handle(request)
    assert output.decode() == json.dumps(expected, indent=4)


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"featureGates": {}}, "AntreaIPAM feature gate must be enabled"),
        ({"trafficEncapMode": "encap", "noSNAT": False}, "requires 'noEncap'"),
        ({"noSNAT": False}, "requires noSNAT"),
    ],
)
async def test_bridging_mode_names_what_it_needs(tmp_path: Path, change: dict[str, Any], error: str) -> None:
    path = tmp_path / "antrea-agent.conf"
    path.write_text(yaml.safe_dump(yaml.safe_load((DOCS / "examples/bridging.conf").read_text()) | change))
    with pytest.raises(ConfigurationError, match=error):
        config.load(str(path))


async def test_only_the_feature_classes_are_imported_without_the_gate() -> None:
    program = "import sys, agent.registry, controller.registry; print(*sys.modules)"
    modules = (await asyncio.to_thread(subprocess.check_output, [sys.executable, "-c", program])).split()
    loaded = {name.rpartition(b".")[2] for name in modules if b".antreaipam." in name}
    assert loaded == {b"feature", b"conversion"}  # conversion webhooks are always served
    assert b"agent.core.ippools" not in modules


@pytest.mark.daemons
async def test_full_pool_is_a_failure_until_its_users_have_another(cluster: Cluster) -> None:
    def findings() -> list[tuple[str, str]]:
        return [(each.severity, each.cause) for each in health.findings() if "IPPool crowded" in each.cause]

    namespace = {"name": "crowd", "annotations": {POOLS: "crowded"}}
    await cluster.plane.create(
        ip_pool("crowded", "10.9.1.2", 10, "10.9.1.1/24"),
        ip_pool("roomy", "10.9.2.2", 10, "10.9.2.1/24"),
        {"apiVersion": "v1", "kind": "Namespace", "metadata": namespace},
    )
    await cluster.plane.create(stateful_set("db", 9, namespace="crowd"))
    task = asyncio.create_task(cluster.run_controller())
    try:
        await eventually(findings, equals=[("warning", "The IPPool crowded is nearly full.")])
        await cluster.plane.create(stateful_set("cache", 1, namespace="crowd"))
        full = "The IPPool crowded is full, so new Pods get no address from it."
        await eventually(findings, equals=[("failure", full)])
        both = {"metadata": {"annotations": {POOLS: "crowded,roomy"}}}
        await cluster.plane.kube.patch(NAMESPACES.path("crowd"), both)
        await eventually(findings, equals=[])
    finally:
        await stop(task)


@pytest.mark.daemons
async def test_full_pool_names_the_stateful_set_that_keeps_reservations_of_an_old_release(
    cluster: Cluster,
) -> None:
    def causes() -> list[str]:
        return [each.cause for each in health.findings() if "IPPool old " in each.cause]

    workload = stateful_set("shrunk", 1, {POOLS: "old"})
    await cluster.plane.create(ip_pool("old", "10.9.3.2", 3, "10.9.3.1/24"), workload)
    entries = [
        {
            "ipAddress": f"10.9.3.{2 + index}",
            "phase": "Reserved",
            "owner": {"statefulSet": {"namespace": "default", "name": "shrunk", "index": index}},
        }
        for index in range(3)
    ]
    await cluster.controller.patch(
        IP_POOLS.path("old", subresource="status"), {"status": {"ipAddresses": entries}}
    )
    replica = StatefulSetOwner("default", "shrunk", 0)
    await PoolAllocator(cluster.agent, "a").allocate("old", owner("running"), replica=replica)
    task = asyncio.create_task(cluster.run_controller(grace=3600))
    try:
        [cause] = await eventually(causes, "the pool has a finding")
        assert cause.endswith("removed replicas of these StatefulSets: default/shrunk.")
        await cluster.plane.kube.delete(STATEFUL_SETS.path("shrunk", "default"))
        await cluster.wait_holders("old", {"10.9.3.2": "running"})
        await cluster.plane.create(workload)
        await eventually(causes, equals=[])
    finally:
        await stop(task)


@pytest.mark.daemons
@pytest.mark.parametrize(
    ("name", "prefix", "forged"),
    [
        ("forged-pod", "10.201.0", {"pod": {"name": "thief", "containerID": "thief", "nodeName": "c"}}),
        ("forged-replica", "10.202.0", {"statefulSet": {"namespace": "default", "name": "db", "index": 0}}),
    ],
)
async def test_an_entry_that_another_node_inserts_does_not_take_an_address(
    cluster: Cluster, name: str, prefix: str, forged: dict[str, Any]
) -> None:
    await cluster.plane.create(ip_pool(name, f"{prefix}.1", 9, f"{prefix}.254/24"))
    a, b, path = PoolAllocator(cluster.agent, "a"), PoolAllocator(cluster.agent, "b"), IP_POOLS.path(name)
    address = await a.allocate(name, owner("web"))
    entries = json.loads(await cluster.agent.get(path))["status"]["ipAddresses"]
    entries.insert(0, {"ipAddress": str(address.ip), "owner": forged})
    await cluster.agent.patch(f"{path}/status", {"status": {"ipAddresses": entries}})

    other = await b.allocate(name, owner("db-0"), replica=StatefulSetOwner("default", "db", 0))
    assert other.ip != address.ip
    assert await a.allocate(name, owner("web")) == address
    await a.release(owner("web"))
    assert "web" not in (await cluster.holders(name)).values()
