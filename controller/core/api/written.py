"""Normalize an object that a client submitted, for use in the response."""

from __future__ import annotations

import asyncio

from apiserver.errors import bad_request
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo
from runtime.clock import now_text


async def written(ctx: Context, info: ResourceInfo, body: Object) -> Object:
    """Return the object with unknown fields pruned and managedFields set. Raises BadRequest."""
    codec = info.codec
    assert codec is not None
    try:  # in a thread: a megabyte takes more than a tenth of a second
        document = await asyncio.to_thread(lambda: codec.decode(info.kind, codec.encode(info.kind, body)))
    except ValueError as error:
        raise bad_request(str(error)) from error
    metadata = document["metadata"]
    metadata.pop("managedFields", None)
    fields = fields_of({key: value for key, value in document.items() if key != "metadata"})
    if fields:
        metadata["managedFields"] = [
            {
                "manager": ctx.field_manager,
                "operation": "Update",
                "apiVersion": info.api_version,
                "time": now_text(),
                "fieldsType": "FieldsV1",
                "fieldsV1": fields,
            }
        ]
    return {"kind": info.kind, "apiVersion": info.api_version, **document}


def fields_of(value: Object) -> Object:
    """The fields that an object sets, in the form of fieldsV1."""
    return {
        f"f:{key}": {".": {}, **fields_of(part)} if isinstance(part, dict) else {}
        for key, part in value.items()
    }
