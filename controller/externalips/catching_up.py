"""Who begins to lead has to have heard of all that the last leader has written.

A version guards only the object that is written: an address that another object got a moment ago would seem
to be free, and one of a range that was added a moment ago to be of no pool.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final, TypeVar

import msgspec

from apiserver.pace import paced
from client.errors import ApiError, ConnectionFailed
from client.listing import ListMeta
from client.nesting import decoded
from client.reflector import PAGE_SIZE
from client.resources import SERVICES, Resource
from client.rest import RestClient
from controller.externalips.objects import numbered
from controller.informers.inputs import Key
from controller.informers.tables import Table
from runtime import log
from runtime.backoff import Backoff

logger = log.get("controller.externalips")

PACE: Final = 0.05  # seconds between two looks at the table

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
    """Until the table has each object that exists now in its present version or a later one, however long
    that takes. ``version`` is that of one of its values."""

    def heard(key: Key, wanted: int) -> bool:
        value = table.heard.get(key)
        return key in table.input.malformed or (value is not None and numbered(version(value)) >= wanted)

    name, backoff = table.resource.plural, Backoff(initial=1.0, maximum=30.0)
    behind: dict[Key, int] | None = None
    while True:
        try:
            present = await _versions(client, table.resource)
        except (ApiError, ConnectionFailed, msgspec.MsgspecError) as error:
            logger.warning("No external address is given out before %s are listed: %s", name, error)
            await backoff.wait()
            continue
        # One that has gone meanwhile may never be heard of.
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
        logger.warning("No external address is given out while the watch of %s is behind", name)


async def _versions(client: RestClient, resource: Resource) -> dict[Key, int]:
    """As they are at this moment; of Services only those of load balancers."""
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
