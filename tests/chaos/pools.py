"""Give Pods addresses from the IPPools in manifests/networks.yaml, and check that none leaks."""

from __future__ import annotations

from agent.features.secondarynetwork.networks import NETWORKS
from apis.antrea.ippools import POOLS
from client.ippools import read_pool
from client.rest import RestClient
from lab.apply import Document
from lab.errors import LabError

PRIMARY, SECONDARY = "servers", "storage"


def with_pools(pod: Document) -> Document:
    """Add a secondary interface. In bridging mode, the primary address comes from a pool too."""
    pod["metadata"]["annotations"] = {NETWORKS: SECONDARY, POOLS: PRIMARY}
    return pod


async def allocations(client: RestClient) -> dict[str, str]:
    """Return the name of the Pod that holds each allocated address."""
    return {
        entry.ip_address: entry.owner.pod.name if entry.owner.pod else ""
        for pool in (PRIMARY, SECONDARY)
        for entry in (await read_pool(client, pool)).status.ip_addresses
    }


async def check_allocations(client: RestClient, expected: dict[str, str]) -> bool:
    """Return True if exactly the expected addresses are allocated. Raises LabError otherwise."""
    if (found := await allocations(client)) != expected:
        raise LabError(f"the IPPools hold {found} instead of {expected}")
    return True
