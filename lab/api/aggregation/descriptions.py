"""Fetch the OpenAPI documents of aggregated servers, which kubectl explain needs.

For v3, only the index is merged and the documents are proxied. The v2 documents are merged into one.
"""

from __future__ import annotations

import asyncio

import aiohttp
import msgspec

from apiserver.documents.registry import Registry
from apiserver.resources import Object
from lab.api.aggregation.availability import RESOURCE, Availability
from lab.api.aggregation.backends import BackendError, Backends

PATH, WHOLE = "/openapi/v3", "/openapi/v2"
_LARGEST = 16 << 20  # bytes of a document
_TIMEOUT = aiohttp.ClientTimeout(total=1)  # the whole index waits for this


class Descriptions:
    def __init__(self, registry: Registry, backends: Backends, availability: Availability) -> None:
        self._registry = registry
        self._backends = backends
        self._availability = availability

    async def entries(self) -> dict[str, Object]:
        """Return the v3 index entries of all available aggregated group versions."""
        asked = [self._ask(members) for members in self._servers()]
        return {key: entry for found in await asyncio.gather(*asked) for key, entry in found.items()}

    async def documents(self) -> dict[tuple[str, ...], bytes]:
        """Return each available server's v2 document, keyed by its path prefixes."""
        servers = self._servers()
        texts = await asyncio.gather(*(self._get(members, WHOLE) for members in servers))
        return {
            tuple(f"/apis/{item['spec']['group']}/{item['spec']['version']}/" for item in members): text
            for members, text in zip(servers, texts, strict=True)
            if text
        }

    def _servers(self) -> list[list[Object]]:
        """Return the available APIServices, grouped by server."""
        servers: dict[tuple[str, ...], list[Object]] = {}
        for item in self._registry.items(RESOURCE):
            if self._availability.is_available(item["metadata"]["name"]):
                service = item["spec"]["service"]
                identity = (service.get("namespace"), service.get("name"), str(service.get("port")))
                servers.setdefault(identity, []).append(item)
        return list(servers.values())

    async def _ask(self, api_services: list[Object]) -> dict[str, Object]:
        """Fetch one server's v3 index entries for the given APIServices."""
        keys = {f"apis/{item['spec']['group']}/{item['spec']['version']}" for item in api_services}
        try:
            index = msgspec.json.decode(
                await self._get(api_services, PATH), type=dict[str, dict[str, Object]]
            )
        except ValueError:
            return {}  # its kinds go without a description
        return {key: entry for key, entry in index.get("paths", {}).items() if key in keys}

    async def _get(self, api_services: list[Object], path: str) -> bytes:
        """GET a path from the server. Returns empty bytes on failure or timeout."""
        try:
            backend = self._backends.resolve(api_services[0])
            async with self._backends.session.get(
                backend.url(path),
                ssl=backend.tls,
                server_hostname=backend.server_name,
                headers={"X-Remote-User": "system:kube-aggregator", "X-Remote-Group": "system:masters"},
                timeout=_TIMEOUT,
                auto_decompress=True,  # servers compress large documents
            ) as response:
                text = bytearray()
                async for chunk in response.content.iter_chunked(1 << 16):
                    text += chunk
                    if len(text) > _LARGEST:
                        return b""
                return bytes(text) if response.status == 200 else b""
        except (BackendError, aiohttp.ClientError, OSError, TimeoutError):
            return b""
