"""Services of type LoadBalancer that take their address from an ExternalIPPool, as in Antrea v2.7."""

from __future__ import annotations

from typing import Any

import pytest

from client.resources import EXTERNAL_IP_POOLS, SERVICES
from tests.controller.externalips.cluster import FULL, Cluster, assigning, refused

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

TWO = "1.2.3.4-1.2.3.5"


async def annotate(cluster: Cluster, service: str, **values: Any) -> None:
    names = {"pool": "external-ip-pool", "sharing": "allow-shared-load-balancer-ip"}
    annotations = {f"service.antrea.io/{names[key]}": value for key, value in values.items()}
    await cluster.kube.patch(SERVICES.path(service, "default"), {"metadata": {"annotations": annotations}})


async def test_any_address_or_a_certain_one(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        await cluster.service("a", "p", "1.2.3.5")
        await cluster.serves("a", "1.2.3.5")
        await cluster.service("b", "p")
        await cluster.serves("b", "1.2.3.4")
        await cluster.usage("p", 2, 2)
        await cluster.service("c", "p")
        await cluster.kube.delete(SERVICES.path("a", "default"))
        await cluster.serves("c", "1.2.3.5")


async def test_whoever_describes_a_service_reads_why_it_has_no_address(cluster: Cluster) -> None:
    notes = [
        "No address of ExternalIPPool p: it does not exist",
        "No address of ExternalIPPool p: cannot allocate IP 1.1.1.1 in any range",
    ]
    async with assigning(cluster.kube):
        await cluster.service("mute", "p", "1.1.1.1")
        await cluster.told("mute", notes[:1])
        await cluster.pool("p", TWO)
        await cluster.told("mute", notes)
        await cluster.kube.patch(SERVICES.path("mute", "default"), {"spec": {"loadBalancerIP": None}})
        await cluster.serves("mute", "1.2.3.4")
        await cluster.told("mute", notes)


async def test_all_who_have_an_address_must_want_to_share_it(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        await cluster.service("a", "p", "1.2.3.4")
        await cluster.serves("a", "1.2.3.4")
        await cluster.service("b", "p", "1.2.3.4", sharing=True)
        await cluster.service("c", "p", "1.2.3.5", sharing=True)
        await cluster.serves("c", "1.2.3.5")
        await cluster.service("d", "p", "1.2.3.5")
        await cluster.service("e", "p", "1.2.3.5", sharing=True)
        await cluster.serves("e", "1.2.3.5")
        await cluster.serves("b")
        await cluster.serves("d")
        await cluster.usage("p", 2, 2)
        # Who has the address changes its mind.
        await annotate(cluster, "a", sharing="true")
        await cluster.serves("b", "1.2.3.4")
        # One of two goes: the address stays in use. With the other it is free.
        await cluster.kube.delete(SERVICES.path("c", "default"))
        await annotate(cluster, "e", sharing=None)
        await cluster.service("f", "p", "1.2.3.5", sharing=True)
        await cluster.serves("e", "1.2.3.5")
        await cluster.serves("f")
        await cluster.usage("p", 2, 2)
        await cluster.kube.delete(SERVICES.path("e", "default"))
        await cluster.serves("d", "1.2.3.5")


async def test_a_restart_keeps_what_is_shared(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        for name in "ab":
            await cluster.service(name, "p", "1.2.3.4", sharing=True)
            await cluster.serves(name, "1.2.3.4")
        await annotate(cluster, "a", sharing=None)
    async with assigning(cluster.kube):
        await cluster.service("c", "p")
        await cluster.serves("c", "1.2.3.5")
        await cluster.serves("a", "1.2.3.4")
        await cluster.serves("b", "1.2.3.4")
        await cluster.usage("p", 2, 2)


@pytest.mark.parametrize("how", ["type", "annotation", "pool"])
async def test_it_gives_its_address_back(cluster: Cluster, how: str) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        await cluster.service("a", "p")
        await cluster.serves("a", "1.2.3.4")
        if how == "type":
            await cluster.kube.patch(SERVICES.path("a", "default"), {"spec": {"type": "ClusterIP"}})
        elif how == "annotation":
            await annotate(cluster, "a", pool=None)
        else:
            await cluster.kube.delete(EXTERNAL_IP_POOLS.path("p"))
        await cluster.serves("a")
        if how != "pool":
            await cluster.usage("p", 2, 0)


async def test_another_wish(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        await cluster.pool("q", "1.2.4.0/24")
        await cluster.service("a", "p")
        await cluster.serves("a", "1.2.3.4")
        await cluster.kube.patch(SERVICES.path("a", "default"), {"spec": {"loadBalancerIP": "1.2.3.5"}})
        await cluster.serves("a", "1.2.3.5")
        await cluster.kube.patch(SERVICES.path("a", "default"), {"spec": {"loadBalancerIP": "9.9.9.9"}})
        await cluster.serves("a")
        await cluster.kube.patch(SERVICES.path("a", "default"), {"spec": {"loadBalancerIP": None}})
        await annotate(cluster, "a", pool="q")
        await cluster.serves("a", "1.2.4.1")
        await cluster.usage("p", 2, 0)


async def test_others_services_are_left_alone(cluster: Cluster) -> None:
    """Another load balancer's address stays, in the pool or not."""
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        await cluster.service("other", "")
        status = {"loadBalancer": {"ingress": [{"ip": "1.2.3.4"}]}}
        await cluster.kube.patch(SERVICES.path("other", "default", "status"), {"status": status})
        await cluster.service("a", "p")
        await cluster.serves("a", "1.2.3.4")
        await cluster.serves("other", "1.2.3.4")


async def test_egresses_and_services_of_one_pool(cluster: Cluster) -> None:
    async with assigning(cluster.kube):
        await cluster.pool("p", TWO)
        await cluster.egress("a", "p")
        await cluster.has("a", "1.2.3.4")
        await cluster.service("s", "p", sharing=True)
        await cluster.serves("s", "1.2.3.5")
        await cluster.usage("p", 2, 2)
        await cluster.service("t", "p", "1.2.3.4", sharing=True)
        await cluster.egress("b", "p")
        await cluster.has("b", "", FULL)
        await cluster.serves("t")


async def test_a_gate_that_is_off(cluster: Cluster) -> None:
    """Its kind is left alone: neither written, nor are its addresses held."""
    await cluster.pool("p", TWO)
    await cluster.egress("a", "p", "1.2.3.4")
    await cluster.service("s", "p")
    async with assigning(cluster.kube, Egress=False):
        await cluster.serves("s", "1.2.3.4")
        await cluster.has("a", "1.2.3.4", None)
    async with assigning(cluster.kube, ServiceExternalIP=False):
        await cluster.has("a", "1.2.3.4")
        await cluster.egress("b", "nowhere")
        await cluster.has("b", "", refused("ExternalIPPool nowhere does not exist"))
        await cluster.serves("s", "1.2.3.4")
