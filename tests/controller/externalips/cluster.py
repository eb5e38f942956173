"""A Kubernetes API in which addresses are given out; the tests write, and read what became of it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from client.resources import EGRESSES, EXTERNAL_IP_POOLS, GROUP_EVENTS, SERVICES
from client.rest import RestClient
from controller.core.informers.watches import Watches
from controller.features.egress.externalips.assignment import Assignment, Tables
from runtime.features import FeatureGates
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

API = "crd.antrea.io/v1beta1"
ALLOCATED = ("True", "Allocated", "EgressIP is successfully allocated")


def refused(problem: str) -> tuple[str, str, str]:
    return "False", "AllocationError", f"Cannot allocate EgressIP from ExternalIPPool: {problem}"


FULL = refused("cannot allocate IP in any range")


@asynccontextmanager
async def assigning(client: RestClient, **gates: bool) -> AsyncIterator[Assignment]:
    """What antrea-controller does with addresses, with watches of its own."""
    watches = Watches()
    tables = Tables.among(watches, FeatureGates("C", gates))
    tasks = [asyncio.create_task(each.run()) for each in watches.reflectors(client).values()]
    assignment = Assignment(client, tables)
    tasks.append(asyncio.create_task(assignment.run()))
    try:
        yield assignment
        assert not any(task.done() for task in tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


class Cluster:
    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane
        self.kube = plane.kube

    async def pool(self, name: str, *ranges: str) -> None:
        spec = {"ipRanges": [_range(each) for each in ranges], "nodeSelector": {}}
        await self.plane.create(
            {"apiVersion": API, "kind": "ExternalIPPool", "metadata": {"name": name}, "spec": spec}
        )

    async def egress(self, name: str, pool: str = "", address: str = "") -> None:
        spec: dict[str, Any] = {"appliedTo": {"podSelector": {}}}
        if pool:
            spec["externalIPPool"] = pool
        if address:
            spec["egressIP"] = address
        await self.plane.create(
            {"apiVersion": API, "kind": "Egress", "metadata": {"name": name}, "spec": spec}
        )

    async def change(self, egress: str, **spec: str | None) -> None:
        """``address`` and ``pool``; None removes it."""
        names = {"address": "egressIP", "pool": "externalIPPool"}
        document = {"spec": {names[key]: value for key, value in spec.items()}}
        await self.kube.patch(EGRESSES.path(egress), document)

    async def service(self, name: str, pool: str, address: str = "", sharing: bool = False) -> None:
        annotations = {"service.antrea.io/external-ip-pool": pool} if pool else {}
        if sharing:
            annotations["service.antrea.io/allow-shared-load-balancer-ip"] = "true"
        spec: dict[str, Any] = {"type": "LoadBalancer", "ports": [{"port": 80}]}
        if address:
            spec["loadBalancerIP"] = address
        metadata = {"name": name, "namespace": "default", "annotations": annotations}
        await self.plane.create({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})

    # --- what became of it ---

    async def has(self, egress: str, address: str, told: tuple[str, str, str] | None = ALLOCATED) -> None:
        """Wait until the Egress has the address and the condition; both may be nothing."""
        expected = (address, told)

        async def look() -> tuple[str, tuple[str, str, str] | None]:
            document = await self.plane.json(EGRESSES.path(egress))
            conditions = (document.get("status") or {}).get("conditions") or ()
            found = [each for each in conditions if each["type"] == "IPAllocated"]
            said = (found[0]["status"], found[0]["reason"], found[0]["message"]) if found else None
            return document["spec"].get("egressIP", ""), said

        await self._so(look, expected, f"Egress {egress}")

    async def serves(self, service: str, *ingress: str) -> None:
        async def look() -> tuple[str, ...]:
            document = await self.plane.json(SERVICES.path(service, "default"))
            entries = ((document.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
            return tuple(each["ip"] for each in entries)

        await self._so(look, ingress, f"Service {service}")

    async def told(self, service: str, notes: list[str]) -> None:
        """The events about the Service, in their order."""

        async def look() -> list[str]:
            events = (await self.plane.json(GROUP_EVENTS.path(namespace="default")))["items"]
            uid = (await self.plane.json(SERVICES.path(service, "default")))["metadata"]["uid"]
            about = [each for each in events if each["regarding"].get("uid") == uid]
            return [each["note"] for each in sorted(about, key=lambda each: str(each["eventTime"]))]

        await self._so(look, notes, f"Service {service}")

    async def usage(self, pool: str, total: int, used: int) -> None:
        async def look() -> Any:
            return ((await self.plane.json(EXTERNAL_IP_POOLS.path(pool))).get("status") or {}).get("usage")

        await self._so(look, {"total": total, "used": used}, f"ExternalIPPool {pool}")

    @staticmethod
    async def _so(look: Any, expected: Any, what: str) -> None:
        await eventually(look, what, equals=expected, timeout=10, ignoring=API_ERRORS)

    async def clean(self) -> None:
        for resource, namespace in ((EGRESSES, ""), (EXTERNAL_IP_POOLS, ""), (SERVICES, "default")):
            for item in (await self.plane.json(resource.path(namespace=namespace)))["items"]:
                if item["metadata"]["name"] != "kubernetes":
                    await self.kube.delete(resource.path(item["metadata"]["name"], namespace))


def _range(text: str) -> dict[str, str]:
    first, dash, last = text.partition("-")
    return {"start": first, "end": last} if dash else {"cidr": text}
