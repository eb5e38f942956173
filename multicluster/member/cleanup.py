"""Delete everything that a membership has created in this cluster. This needs no leader."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from apis.multicluster import names
from client import resources
from client.errors import ApiError
from client.reflector import PAGE_SIZE
from client.resources import Resource
from client.rest import RestClient
from multicluster.store import Document, annotations_of, decode, delete_if_present

DRAIN_SECONDS = 2.0  # for the agents to close the tunnels


async def delete_imported_objects(kube: RestClient, namespace: str) -> None:
    """Tunnels go first and policies last, so that no packet from another cluster outlives its policy."""
    draining = False
    for resource, scope, marker in (
        (resources.CLUSTER_INFO_IMPORTS, namespace, ""),
        (resources.GATEWAYS, namespace, ""),
        (resources.ENDPOINT_SLICES, "", names.IMPORTED_SERVICE),
        (resources.SERVICES, "", names.IMPORTED_SERVICE),
        (resources.SERVICE_IMPORTS, "", names.IMPORTED_SERVICE),
        (resources.LABEL_IDENTITIES, "", ""),
        (resources.CLUSTER_POLICIES, "", names.IMPORTED_ACNP),
    ):
        async for path, each in _objects(kube, resource, scope):
            # A user's copy of an imported object has the annotation too, but another name.
            named = resource is resources.SERVICE_IMPORTS or each["metadata"]["name"].startswith(
                names.DERIVED_PREFIX
            )
            if not marker or (named and marker in annotations_of(each)):
                if resource is resources.CLUSTER_INFO_IMPORTS:
                    draining = True
                elif draining and resource in (resources.LABEL_IDENTITIES, resources.CLUSTER_POLICIES):
                    draining = False
                    await asyncio.sleep(DRAIN_SECONDS)
                await delete_if_present(kube, path, each["metadata"]["uid"])
    async for path, each in _objects(kube, resources.SERVICE_EXPORTS):
        if each.get("status"):  # it would go on claiming that the Service is exported
            await kube.update(f"{path}/status", {**each, "status": {}})


async def _objects(
    kube: RestClient, resource: Resource, namespace: str = ""
) -> AsyncIterator[tuple[str, Document]]:
    """Yield each object with its path. A resource that is not installed has none."""
    query: dict[str, str | int] = {"limit": PAGE_SIZE}
    while True:
        try:
            page = decode(await kube.get(resource.path(namespace=namespace), query))
        except ApiError as error:
            if error.status == 404:
                return
            raise
        for each in page.get("items") or ():
            yield resource.path(each["metadata"]["name"], each["metadata"].get("namespace", "")), each
        if not (token := page["metadata"].get("continue")):
            return
        query["continue"] = token
