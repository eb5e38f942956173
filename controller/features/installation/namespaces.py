"""Read one Namespace from the Kubernetes API."""

from __future__ import annotations

from typing import Any

from client.resources import NAMESPACES
from client.rest import RestClient


async def namespace_metadata(client: RestClient, name: str) -> dict[str, Any] | None:
    """Return the Namespace's metadata, or None if it does not exist. Raises ApiError, ConnectionFailed."""
    # The controller's role allows list but not get.
    response = await client.request(
        "GET", NAMESPACES.path(), query={"fieldSelector": f"metadata.name={name}"}
    )
    return next((item["metadata"] for item in response.json().get("items") or ()), None)
