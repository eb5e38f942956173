"""Egresses and their pools, as in Antrea v2.7: spec.egressIP, the condition IPAllocated, the pool's usage."""

from __future__ import annotations

from typing import Any

import pytest

from client.errors import ApiError
from client.resources import EGRESSES, EXTERNAL_IP_POOLS
from client.rest import MERGE_PATCH, RestClient
from runtime import health
from tests.controller.externalips.cluster import ALLOCATED, FULL, Cluster, assigning, refused
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

TEN = "10.10.0.11-10.10.0.20"


async def test_the_lowest_free_address_is_given_out(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TEN)
        await cluster.usage("p", 10, 0)
        await cluster.egress("a", "p")
        await cluster.has("a", "10.10.0.11", ALLOCATED)
        await cluster.egress("b", "p")
        await cluster.has("b", "10.10.0.12")
        await cluster.usage("p", 10, 2)
        await cluster.kube.delete(EGRESSES.path("a"))
        await cluster.usage("p", 10, 1)
        await cluster.egress("c", "p")
        await cluster.has("c", "10.10.0.11")


async def test_the_status_is_upstreams(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TEN)
        await cluster.egress("a", "p")
        await cluster.has("a", "10.10.0.11")
        status = (await cluster.plane.json(EGRESSES.path("a")))["status"]
        assert status["conditions"][0].pop("lastTransitionTime").endswith("Z")
        assert status == {
            "conditions": [
                {
                    "message": "EgressIP is successfully allocated",
                    "reason": "Allocated",
                    "status": "True",
                    "type": "IPAllocated",
                }
            ],
            "egressIP": "",
            "egressNode": "",
        }


async def test_what_is_written_is_taken_before_anything_is_given_out(cluster: Cluster) -> None:
    await cluster.pool("p", "1.1.1.0/30", "1.1.2.10-1.1.2.20")
    await cluster.egress("a-new", "p")
    await cluster.egress("x", "p", "1.1.1.1")
    await cluster.egress("y", "p", "1.1.1.2")
    async with assigning(cluster.kube):
        await cluster.has("a-new", "1.1.2.10")
        await cluster.usage("p", 13, 3)


async def test_ipv6(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", "2021:2::aaa0/124")
        await cluster.egress("a", "p")
        await cluster.has("a", "2021:2::aaa1")
        await cluster.egress("b", "p", "2021:2:0::AAA2")
        await cluster.has("b", "2021:2:0::AAA2")  # as it was written
        await cluster.usage("p", 15, 2)


async def test_a_pool_that_comes_later(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.egress("a", "p")
        await cluster.has("a", "", refused("ExternalIPPool p does not exist"))
        await cluster.pool("p", TEN)
        await cluster.has("a", "10.10.0.11")


async def test_an_address_that_the_pool_does_not_have(cluster: Cluster) -> None:
    """Admission refuses it; here nobody asked."""
    async with assigning(cluster.kube):
        await cluster.pool("p", "1.1.1.0/28")
        for name, address in (("a", "1.1.2.2"), ("b", "1.1.1.15")):  # another network's, the broadcast
            await cluster.egress(name, "p", address)
            problem = f"error when allocating IP {address} for Egress {name} from ExternalIPPool p: "
            await cluster.has(name, address, refused(f"{problem}cannot allocate IP {address} in any range"))
        await cluster.usage("p", 14, 0)


async def test_another_address_frees_the_old_one(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", "1.1.1.0/28")
        await cluster.egress("a", "p", "1.1.1.2")
        await cluster.has("a", "1.1.1.2")
        await cluster.change("a", address="1.1.1.3")
        await cluster.egress("b", "p", "1.1.1.2")
        await cluster.has("b", "1.1.1.2")
        await cluster.has("a", "1.1.1.3")
        await cluster.usage("p", 14, 2)


async def test_two_that_ask_for_the_same(cluster: Cluster) -> None:
    """The first has it, also after a restart; the other gets it at once when it is free."""
    taken = refused(
        "error when allocating IP 1.1.1.2 for Egress a from ExternalIPPool p: "
        "cannot allocate IP 1.1.1.2 in any range"
    )
    async with assigning(cluster.kube):
        await cluster.pool("p", "1.1.1.0/28")
        await cluster.egress("b", "p", "1.1.1.2")
        await cluster.has("b", "1.1.1.2")
        await cluster.egress("a", "p", "1.1.1.2")
        await cluster.has("a", "1.1.1.2", taken)
        await cluster.usage("p", 14, 1)
    async with assigning(cluster.kube):
        await cluster.egress("c", "p")
        await cluster.has("c", "1.1.1.1")
        await cluster.has("b", "1.1.1.2")
        await cluster.has("a", "1.1.1.2", taken)
        await cluster.kube.delete(EGRESSES.path("b"))
        await cluster.has("a", "1.1.1.2", ALLOCATED)


async def test_without_the_pool_the_address_is_the_users(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TEN)
        await cluster.egress("a", "p")
        await cluster.has("a", "10.10.0.11")
        assigned = {"type": "IPAssigned", "status": "True", "reason": "Assigned", "message": "m"}
        assigned["lastTransitionTime"] = "2026-01-01T00:00:00Z"
        document = await cluster.plane.json(EGRESSES.path("a"))
        conditions = [assigned, *document["status"]["conditions"]]
        status = {"egressNode": "n1", "egressIP": "10.10.0.11", "conditions": conditions}
        await cluster.kube.patch(EGRESSES.path("a", subresource="status"), {"status": status})
        await cluster.change("a", pool=None, address="10.10.10.10")
        await cluster.has("a", "10.10.10.10", None)
        await cluster.usage("p", 10, 0)
        # What an agent has said stays.
        document = await cluster.plane.json(EGRESSES.path("a"))
        assert document["status"] == {**status, "conditions": [assigned]}


async def test_a_pool_that_is_deleted_takes_its_addresses_along(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TEN)
        await cluster.egress("a", "p")
        await cluster.has("a", "10.10.0.11")
        await cluster.kube.delete(EXTERNAL_IP_POOLS.path("p"))
        await cluster.has("a", "", refused("ExternalIPPool p does not exist"))
        await cluster.pool("p", "10.20.0.0/24")
        await cluster.has("a", "10.20.0.1")


@pytest.mark.parametrize("running", [True, False])
async def test_a_pool_that_is_replaced_gives_another_address(cluster: Cluster, running: bool) -> None:
    """Ranges cannot be changed, so whoever wants others makes the pool anew; perhaps while no controller is
    there."""
    async with assigning(cluster.kube):
        await cluster.pool("p", TEN)
        await cluster.egress("a", "p")
        await cluster.has("a", "10.10.0.11")
        if running:
            await cluster.kube.delete(EXTERNAL_IP_POOLS.path("p"))
            await cluster.pool("p", "10.20.0.0/24")
            await cluster.has("a", "10.20.0.1")
            return
    await cluster.kube.delete(EXTERNAL_IP_POOLS.path("p"))
    await cluster.pool("p", "10.20.0.0/24")
    async with assigning(cluster.kube):
        await cluster.has("a", "10.20.0.1")


class Interrupted(RestClient):
    """Others write at the same time: the first ``spec`` that it writes meets a Conflict."""

    conflicts = 0

    async def patch(self, path: str, body: Any, content_type: str = MERGE_PATCH) -> bytes:
        if "spec" in body and not self.conflicts:
            self.conflicts += 1
            raise ApiError(409, "Conflict", "the object has been modified")
        return await super().patch(path, body, content_type)


@pytest.mark.parametrize("ranges", [["10.20.0.0/24"], ["10.20.0.0/31"]])
async def test_a_conflict_while_the_pool_is_replaced(cluster: Cluster, ranges: list[str]) -> None:
    """The old address does not become a wish because it could not be written over at once."""
    await cluster.pool("p", TEN)
    async with assigning(cluster.kube):
        await cluster.egress("a", "p")
        await cluster.has("a", "10.10.0.11")
    await cluster.kube.delete(EXTERNAL_IP_POOLS.path("p"))
    await cluster.pool("p", *ranges)
    async with Interrupted(cluster.kube.endpoint) as client, assigning(client):
        await (cluster.has("a", "10.20.0.1") if ranges == ["10.20.0.0/24"] else cluster.has("a", "", FULL))
        assert client.conflicts == 1


async def test_a_restart_changes_nothing(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TEN)
        for name, address in (("c", 11), ("b", 12), ("a", 13)):
            await cluster.egress(name, "p")
            await cluster.has(name, f"10.10.0.{address}")
        await cluster.usage("p", 10, 3)
    paths = [EXTERNAL_IP_POOLS.path("p"), *map(EGRESSES.path, "abc")]
    before = [await cluster.plane.json(path) for path in paths]
    async with assigning(cluster.kube):
        await cluster.egress("new", "p")
        await cluster.has("new", "10.10.0.14")
        await cluster.usage("p", 10, 4)
        assert [await cluster.plane.json(path) for path in paths[1:]] == before[1:]


async def test_who_waits_gets_one_at_once(cluster: Cluster) -> None:
    """The last two would wait for 5 s and more upstream."""
    async with assigning(cluster.kube):
        await cluster.pool("p", "1.1.1.1-1.1.1.1", "1.1.1.8/31", "1.1.1.9/32")
        await cluster.usage("p", 1, 0)
        await cluster.egress("a", "p")
        await cluster.has("a", "1.1.1.1")
        await cluster.egress("b", "p")
        await cluster.egress("c", "p")
        await cluster.has("b", "", FULL)
        await cluster.has("c", "", FULL)
        [finding] = (each for each in health.findings() if each.component == "external-ip-pool")
        assert finding.severity == "warning"
        assert finding.cause.startswith("The ExternalIPPool p is full")
        ranges = (await cluster.plane.json(EXTERNAL_IP_POOLS.path("p")))["spec"]["ipRanges"]
        more = [*ranges, {"start": "1.1.1.20", "end": "1.1.1.20"}]
        await cluster.kube.patch(EXTERNAL_IP_POOLS.path("p"), {"spec": {"ipRanges": more}})
        await cluster.has("b", "1.1.1.20")
        await cluster.has("c", "", FULL)
        await cluster.kube.delete(EGRESSES.path("a"))
        await cluster.has("c", "1.1.1.1")
        await cluster.usage("p", 2, 2)
        assert not [each for each in health.findings() if each.component == "external-ip-pool"]


async def test_a_usage_that_arrives_late_changes_nothing(cluster: Cluster) -> None:
    """As that of a leader which has been replaced meanwhile."""
    sent: list[tuple[str, Any]] = []

    class Recording(RestClient):
        async def patch(self, path: str, body: Any, content_type: str = MERGE_PATCH) -> bytes:
            sent.append((path, body))
            return await super().patch(path, body, content_type)

    async with Recording(cluster.kube.endpoint) as client, assigning(client):
        await cluster.pool("p", TEN)
        await cluster.usage("p", 10, 0)
        await cluster.egress("a", "p")
        await cluster.usage("p", 10, 1)
    with pytest.raises(ApiError) as refusal:
        await cluster.kube.patch(*sent[0])
    assert refusal.value.status == 409


async def test_who_is_deleted_while_it_waits_is_not_remembered(cluster: Cluster) -> None:
    async with assigning(cluster.kube) as assignment:
        await cluster.egress("a", "none")
        await cluster.has("a", "", refused("ExternalIPPool none does not exist"))
        await cluster.change("a", pool="other")
        await cluster.has("a", "", refused("ExternalIPPool other does not exist"))
        await cluster.kube.delete(EGRESSES.path("a"))

        async def nobody_waits() -> bool:
            return not assignment._ledger._waiting

        await eventually(nobody_waits, "nobody waits", ignoring=API_ERRORS)
