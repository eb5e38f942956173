"""Make a new leader wait until its watches include the previous leader's writes.

A resourceVersion protects only the object being written. With stale caches, a just-allocated IP would look
free, and an IP from a just-added range would look invalid.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final, TypeVar

import msgspec

from apis.kubernetes.meta import ListMeta
from client.errors import ApiError, ConnectionFailed
from client.nesting import decoded
from client.reflector import PAGE_SIZE
from client.resources import SERVICES, Resource
from client.rest import RestClient
from controller.core.informers.inputs import Key
from controller.core.informers.objects import numbered
from controller.core.informers.tables import Table
from runtime import log
from runtime.backoff import Backoff
from runtime.pace import paced

logger = log.get("controller.externalips")

PACE: Final = 0.05  # polling interval in seconds

T = TypeVar("T")


class _Metadata(msgspec.Struct, rename="camel", gc=False):
    name: str = ""
    namespace: str = ""
    resource_version: str = ""


class _Spec(msgspec.Struct, gc=False):
    type: str = ""


class _Object(msgspec.Struct, gc=False):
    metadata: _Metadata
    spec: _Spec | None = None


class _Page(msgspec.Struct):
    metadata: ListMeta
    items: list[_Object] | None = None


_decode = msgspec.json.Decoder(_Page).decode


async def caught_up(client: RestClient, table: Table[T], version: Callable[[T], str]) -> None:
    """Wait, without a timeout, until the table has every existing object's current version or a later one.

    ``version`` returns the resourceVersion of a table value.
    """

    def heard(key: Key, wanted: int) -> bool:
        value = table.heard.get(key)
        return key in table.input.malformed or (value is not None and numbered(version(value)) >= wanted)

    name, backoff = table.resource.plural, Backoff(initial=1.0, maximum=30.0)
    behind: dict[Key, int] | None = None
    while True:
        try:
            present = await _versions(client, table.resource)
        except (ApiError, ConnectionFailed, msgspec.MsgspecError) as error:
            logger.warning("Failed to list %s, delaying external IP allocation: %s", name, error)
            await backoff.wait()
            continue
        # Stop waiting for deleted objects, which the watch may never deliver.
        waited_for = present if behind is None else behind
        behind = {key: wanted async for key, wanted in paced(waited_for.items()) if key in present}
        until = time.monotonic() + backoff.next()
        while True:
            behind = {key: wanted async for key, wanted in paced(behind.items()) if not heard(key, wanted)}
            if not behind:
                return
            if time.monotonic() >= until:
                break
            await asyncio.sleep(PACE)
        logger.warning("Delaying external IP allocation while the watch of %s is behind", name)


async def _versions(client: RestClient, resource: Resource) -> dict[Key, int]:
    """List the objects' current resourceVersions. Services other than LoadBalancers are skipped."""
    found = {}
    query: dict[str, str | int] = {"limit": PAGE_SIZE}
    while True:
        page = decoded(_decode, await client.get(resource.path(), query))
        for one in page.items or ():
            if resource != SERVICES or (one.spec is not None and one.spec.type == "LoadBalancer"):
                found[one.metadata.namespace, one.metadata.name] = numbered(one.metadata.resource_version)
        if not page.metadata.continue_:
            return found
        query["continue"] = page.metadata.continue_
