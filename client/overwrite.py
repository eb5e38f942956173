"""Write an object whose fields, apart from its metadata, all belong to one process."""

from __future__ import annotations

from typing import Any

import msgspec

from client.errors import ApiError
from client.resources import Resource
from client.rest import RestClient


async def overwrite(client: RestClient, resource: Resource, document: dict[str, Any]) -> None:
    """Create or update a cluster-scoped object without reading it first. Raises ApiError, ConnectionFailed.

    A merge patch keeps the fields that ``document`` omits, such as a count that has dropped to zero. If the
    response has such fields, a second patch removes them.
    """
    path = resource.path(document["metadata"]["name"])
    try:
        stored = msgspec.json.decode(await client.patch(path, document))
    except ApiError as error:
        if error.status != 404:
            raise
        await client.create(resource.path(), document)
        return
    if removals := _removals(stored | {"metadata": {}}, document):
        await client.patch(path, removals)


def _removals(stored: dict[str, Any], desired: dict[str, Any]) -> dict[str, Any]:
    patch: dict[str, Any] = {}
    for key, value in stored.items():
        if key not in desired:
            patch[key] = None
        elif isinstance(value, dict) and (nested := _removals(value, desired[key])):
            patch[key] = nested
    return patch
