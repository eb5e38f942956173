"""Whatever happens, in whatever order and with restarts in between: what is written in the end is right."""

from __future__ import annotations

import asyncio
import ipaddress
import random
from collections import defaultdict
from contextlib import AsyncExitStack, suppress
from itertools import zip_longest
from typing import Any

import msgspec
import pytest

from client.errors import ApiError
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, SERVICES
from tests.controller.externalips.cluster import Cluster, assigning
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

RANGES = {
    "p": [{"start": "1.0.0.1", "end": "1.0.0.3"}, {"cidr": "1.0.1.0/30"}],
    "q": [{"cidr": "2001:db8::/126"}],
}
OFFERS = {
    "p": ["1.0.0.1", "1.0.0.2", "1.0.0.3", "1.0.1.1", "1.0.1.2"],
    "q": ["2001:db8::1", "2001:db8::2", "2001:db8::3"],
}
WISHES = [None, None, "1.0.0.2", "1.0.1.1", "2001:db8::2", "9.9.9.9"]


def addresses(spec: Any) -> list[tuple[str, str]]:
    if "externalIPPool" in spec:
        return [(spec.get("egressIP", ""), spec["externalIPPool"])]
    return list(zip_longest(spec.get("egressIPs", ()), spec["externalIPPools"], fillvalue=""))


async def step(cluster: Cluster, chance: random.Random) -> None:
    """Something that a user does, or an agent."""
    name, pool = chance.choice("abcdefgh"), chance.choice("ppq")
    wish = chance.choice(WISHES)
    egress = {"egressIP": wish, "externalIPPool": pool, "egressIPs": None, "externalIPPools": None}
    actions = ["egress", "egress", "service", "wish", "share", "delete", "pool", "no pool", "agent"]
    match chance.choice([*actions, "lists", "lists", "lists"]):
        case "lists":  # adds, removes, reorders and clears entries
            entries = addresses((await cluster.plane.json(EGRESSES.path(name)))["spec"])
            entries += [(wish if wish and wish not in dict(entries) else "", pool), ("", "q")]
            ips, pools = zip(*chance.sample(entries, chance.randint(1, len(entries))), strict=True)
            lists = {"egressIPs": chance.choice([ips, ips, ips[:1], None]), "externalIPPools": pools}
            await cluster.kube.patch(EGRESSES.path(name), {"spec": dict.fromkeys(egress) | lists})
        case "egress":
            await cluster.egress(name, pool, wish or "")
        case "service":
            await cluster.service(name, pool, wish or "", sharing=chance.random() < 0.6)
        case "wish":
            await cluster.kube.patch(EGRESSES.path(name), {"spec": egress})
        case "share":
            annotations = {"service.antrea.io/allow-shared-load-balancer-ip": chance.choice(["true", None])}
            await cluster.kube.patch(
                SERVICES.path(name, "default"), {"metadata": {"annotations": annotations}}
            )
        case "delete":
            path = chance.choice([EGRESSES.path(name), SERVICES.path(name, "default")])
            await cluster.kube.delete(path)
        case "pool":
            await cluster.pool(
                pool, *(each.get("cidr") or f"{each['start']}-{each['end']}" for each in RANGES[pool])
            )
        case "no pool":
            if chance.random() < 0.4:
                await cluster.kube.delete(EXTERNAL_IP_POOLS.path(pool))
        case "agent":  # writes its own condition, to the version that it has read
            found = msgspec.json.decode(await cluster.kube.get(EGRESSES.path(name)))
            status = found.get("status") or {"egressIP": "", "egressNode": ""}
            others = [each for each in status.get("conditions") or () if each["type"] != "IPAssigned"]
            status["conditions"] = [{"type": "IPAssigned", "status": "True", "reason": "Assigned"}, *others]
            version = {"resourceVersion": found["metadata"]["resourceVersion"]}
            await cluster.kube.patch(
                EGRESSES.path(name, subresource="status"), {"metadata": version, "status": status}
            )


def faults(egresses: list[Any], services: list[Any], pools: list[Any]) -> list[str]:
    """What is not as it must be once everything has been settled."""
    wrong, holders = [], defaultdict(list)
    present = {each["metadata"]["name"]: each for each in pools}
    unmet = defaultdict(list)
    for egress in egresses:
        name, status = egress["metadata"]["name"], egress.get("status") or {}
        entries = addresses(egress["spec"])
        listed = [ip for ip, _ in entries if ip]
        told = [each["status"] for each in status.get("conditions", ()) if each["type"] == "IPAllocated"]
        allocated = status.get("allocatedIPs", [])
        if "externalIPPool" in egress["spec"]:
            if allocated:
                wrong.append(f"egress {name} has allocatedIPs without lists")
            allocated = listed if told == ["True"] else []
        if (
            told != [str(len(allocated) == len(entries))]
            or allocated != [ip for ip in listed if ip in allocated]
            or len(set(listed)) < len(listed)
        ):
            wrong.append(f"egress {name} has {entries} and the status {status}")
        for address, pool in entries:
            if address in allocated:
                holders[pool, str(ipaddress.ip_address(address))].append(("egress", name, False))
            else:
                unmet[pool].append((name, address, listed))
    for service in services:
        metadata = service["metadata"]
        pool = metadata["annotations"]["service.antrea.io/external-ip-pool"]
        ingress = (service.get("status") or {}).get("loadBalancer", {}).get("ingress") or []
        if ingress:
            holders[pool, ingress[0]["ip"]].append(("service", metadata["name"], True))
            if service["spec"].get("loadBalancerIP", ingress[0]["ip"]) != ingress[0]["ip"]:
                wrong.append(f"service {metadata['name']} wants something else")
        else:
            unmet[pool].append((metadata["name"], service["spec"].get("loadBalancerIP"), []))
    for (pool, address), those in holders.items():
        if pool not in present or address not in OFFERS[pool]:
            wrong.append(f"{those} have {address}, which {pool} does not give")
        if len(those) > 1 and not all(shared for _, _, shared in those):
            wrong.append(f"{address} is given to {those}")
    for pool, document in present.items():
        taken = [address for where, address in holders if where == pool]
        usage = {"total": len(OFFERS[pool]), "used": len(taken)}
        if (document.get("status") or {}).get("usage") != usage:
            wrong.append(f"{pool} says {document.get('status')} and not {usage}")
        for name, wish, listed in unmet[pool]:
            free = set(OFFERS[pool]) - set(taken)
            if wish in free or (not wish and free - set(listed)):
                wrong.append(f"{name} has got nothing, and {free} are free")
    return wrong


async def settled(cluster: Cluster) -> None:
    found = ["nothing has been read"]

    async def right() -> bool:
        paths = (EGRESSES.path(), SERVICES.path(), EXTERNAL_IP_POOLS.path())
        egresses, services, pools = [(await cluster.plane.json(path))["items"] for path in paths]
        found[:] = faults(egresses, [each for each in services if "annotations" in each["metadata"]], pools)
        return not found

    with suppress(AssertionError):  # of eventually; the next one says more
        await eventually(right, "everything is settled", timeout=20, ignoring=API_ERRORS)
    assert found == []


@pytest.mark.parametrize("seed", range(6))
async def test_what_is_written_in_the_end_is_right(cluster: Cluster, seed: int) -> None:
    chance = random.Random(seed)
    for _ in range(4):  # controllers, one after the other
        async with AsyncExitStack() as stack:
            if chance.random() < 0.8:
                await stack.enter_async_context(assigning(cluster.kube))
            for _ in range(40):
                with suppress(ApiError):  # what is not possible is not done
                    await step(cluster, chance)
                if chance.random() < 0.3:
                    await asyncio.sleep(0.01)
    async with assigning(cluster.kube):
        await settled(cluster)
        for _ in range(40):
            with suppress(ApiError):
                await step(cluster, chance)
        await settled(cluster)
