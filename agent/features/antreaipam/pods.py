"""Allocate the primary address of a Pod whose annotations, or whose Namespace's, name IPPools."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address
from typing import Any

from agent.core.cni.errors import IPAM_FAILURE, CNIError
from agent.core.cni.requests import Request
from agent.core.ippools import Owner, PoolAllocator, PoolError, Probe
from agent.core.lookup import by_name
from agent.net.model import IPAddress, PoolSubnet
from apis.antrea.ippools import POD_IPS, POOLS, StatefulSetOwner, split_list
from client.errors import ApiError, ConnectionFailed
from client.resources import NAMESPACES, PODS
from client.rest import RestClient


class PoolPods:
    """Implements ``agent.core.cni.dependencies.PoolIPAM``."""

    def __init__(self, client: RestClient, allocator: PoolAllocator, probe: Probe) -> None:
        self._client, self._allocator, self._probe = client, allocator, probe

    async def allocate(self, request: Request) -> tuple[IPAddress, PoolSubnet] | None:
        try:
            return await self._allocate(Owner(request.namespace, request.pod, request.container_id))
        except (PoolError, ApiError, ConnectionFailed) as error:
            message = f"No address for {request.namespace}/{request.pod}: {error}"
            raise CNIError(IPAM_FAILURE, message) from error

    async def _allocate(self, owner: Owner) -> tuple[IPAddress, PoolSubnet] | None:
        # No cache: a stale annotation would put the Pod on the wrong network for its lifetime.
        pod, namespace = await asyncio.gather(
            by_name(self._client, PODS, owner.namespace, owner.pod),
            by_name(self._client, NAMESPACES, "", owner.namespace),
        )
        if pod is None or namespace is None:
            raise PoolError("the Kubernetes API does not have the Pod, so its IPPools are unknown")
        own, inherited = (each["metadata"].get("annotations") or {} for each in (pod, namespace))
        pools = split_list(own.get(POOLS, inherited.get(POOLS, "")))
        requested = requested_ip(own.get(POD_IPS, ""))
        if not pools:
            if POOLS in own or POOLS in inherited or requested is not None:
                raise PoolError(f"the annotation {POOLS} of the Pod or its Namespace must name an IPPool")
            return None
        addresses = await self._allocator.allocate_per_family(
            pools, owner, requested, replica=_replica(pod["metadata"]), probe=self._probe
        )
        ip, prefix_length, gateway, vlan = addresses[-1]
        if ip.version != 4:
            raise PoolError(
                f"bridging mode supports only IPv4: remove IPv6 pools from the annotation {POOLS}"
            )
        return ip, PoolSubnet(prefix_length, gateway, vlan)

    async def release(self, container_id: str) -> None:
        try:
            await self._allocator.release(Owner("", "", container_id))
        except PoolError as error:
            message = f"The address of container {container_id} cannot be released: {error}"
            raise CNIError(IPAM_FAILURE, message) from error


def requested_ip(annotation: str) -> IPAddress | None:
    """Parse the POD_IPS annotation. Raises PoolError."""
    found, where = None, f'{POD_IPS} annotation "{annotation[:200]}": write one IPv4 address'
    for text in split_list(annotation):
        try:
            ip = ip_address(text)
        except ValueError:
            raise PoolError(f'invalid IP "{text[:80]}" in {where}') from None
        if ip.version != 4:
            raise PoolError(f"bridging mode does not support the IPv6 address in {where}")
        if found is not None:
            raise PoolError(f"multiple IPv4 addresses in {where}")
        found = ip
    return found


def _replica(metadata: dict[str, Any]) -> StatefulSetOwner | None:
    name, _, index = metadata["name"].rpartition("-")
    for owner in metadata.get("ownerReferences") or ():
        is_parent = owner.get("controller") and (owner["kind"], owner["name"]) == ("StatefulSet", name)
        if is_parent and index.isdigit() and len(index) <= 10:
            return StatefulSetOwner(metadata["namespace"], name, int(index))
    return None
