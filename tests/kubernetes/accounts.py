"""Requests with real ServiceAccount tokens, for tests of who may do what."""

from __future__ import annotations

from typing import Any

from client.endpoint import Endpoint, bearer, tls_context
from client.errors import ApiError
from client.rest import RestClient
from tests.kubernetes.cluster import Cluster

ALLOWED = "allowed"


def account(namespace: str, name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": namespace}}


def namespace(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def kubernetes_api(cluster: Cluster, token: str) -> Endpoint:
    return Endpoint(cluster.url, tls_context(cluster.authority.certificate), headers=bearer(token))


async def attempt(endpoint: Endpoint, method: str, path: str, body: Any = None, **query: str) -> str:
    """Return ALLOWED, or the message of a 403. Raises ApiError for other failures."""
    media = "application/merge-patch+json" if method == "PATCH" else "application/json"
    async with RestClient(endpoint) as client:
        try:
            if method == "GET":
                async with client.stream(path, query=query):
                    return ALLOWED
            await client.request(method, path, body=body, query=query, content_type=media)
        except ApiError as error:
            if error.status != 403:
                raise
            return error.message
    return ALLOWED
