"""The controller's client for the Kubernetes API, which sends requests through kubernetes-asyncio.

The library imports all its generated models, which is slow and takes memory. Agents and antctl therefore use
`client.rest`, and must not import this module.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Sequence
from typing import Any, cast

import aiohttp
import msgspec
from kubernetes_asyncio.client import ApiClient, Configuration
from multidict import CIMultiDict
from yarl import URL

from client import kubeconfig
from client.endpoint import Endpoint
from client.errors import ApiError
from client.leaderelection.leader_tasks import LeadersClient
from client.rest import RestClient
from runtime import memoryfile
from runtime.errors import ConfigurationError

_APPLY_PATCH = "application/apply-patch+yaml"


async def load(path: str | None, context: str | None = None, server: str | None = None) -> Endpoint:
    """Return the endpoint of a kubeconfig or of the Pod's service account. Raises ConfigurationError.

    ``server`` replaces the URL. Without a ``proxy-url``, HTTPS_PROXY and NO_PROXY apply. The library's own
    loader would write inline keys to temporary files, and read a ``tokenFile`` only once.
    """
    endpoint = await kubeconfig.load(path, context, server)
    endpoint.proxy = endpoint.proxy or kubeconfig.proxy_from_environment(endpoint.url)
    try:
        await endpoint.headers()
    except OSError as error:
        source = f"The kubeconfig {path}" if path else "The Pod's service account"
        raise ConfigurationError(f"{source} cannot be used: {error}") from error
    return endpoint


class KubernetesClient(RestClient):
    """Sends requests and watches through the library's ApiClient, and returns their undecoded bodies."""

    _api: ApiClient | None = None

    async def _send(
        self,
        method: str,
        url: str,
        headers: Sequence[tuple[str, str]],
        data: bytes | None,
        timeout: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        fields = CIMultiDict(headers)  # impersonation headers may repeat
        body: object = data
        # The library serializes the bodies of these two content types, and passes other bytes through.
        if data is not None and "json" in fields["Content-Type"].lower():
            body = msgspec.json.decode(data) if data else None
        elif fields.get("Content-Type") == _APPLY_PATCH:
            fields["Content-Type"] += "; charset=utf-8"
        api = await self._api_client()
        response: aiohttp.ClientResponse = await api.request(
            method,
            url,
            headers=cast("dict[str, str]", fields),
            body=body,
            _preload_content=False,
            _request_timeout=timeout,
        )
        return response

    async def _api_client(self) -> ApiClient:
        """Return the ApiClient, with this client's connection pool.

        The library's default pool has no TCP keepalive, so a watch would not notice a dead server.
        """
        if self._api is None or self._api.rest_client.pool_manager is not self.session():
            self._api = _new_api_client(self.endpoint)
            default_pool = self._api.rest_client.pool_manager
            self._api.rest_client.pool_manager = self.session()
            await default_pool.close()
        return self._api

    def _session_options(self) -> dict[str, Any]:
        """Supply the two settings that the library cannot pass with a request."""
        return {"request_class": self._new_request, "middlewares": (_refuse_redirects,)}

    def _new_request(self, method: str, url: URL, **options: Any) -> aiohttp.ClientRequest:
        if self.endpoint.tls is not None:  # an exec plugin replaces it with each new client certificate
            options["ssl"] = self.endpoint.tls
        return aiohttp.ClientRequest(method, url, **options)


class KubernetesLeadersClient(LeadersClient, KubernetesClient):
    """A `KubernetesClient` that writes only while this replica holds the Lease."""


def _new_api_client(endpoint: Endpoint) -> ApiClient:
    # Configuration sets the level of the logger "client", which is also the name of this package's logger.
    logger = logging.getLogger("client")
    level = logger.level
    configuration = Configuration(host=endpoint.url)
    logger.setLevel(level)
    configuration.proxy, configuration.tls_server_name = endpoint.proxy, endpoint.server_name
    # Without a CA file, the library would block the event loop while it loads all of the system's CAs.
    authorities = endpoint.tls.get_ca_certs(binary_form=True) if endpoint.tls else []
    with memoryfile.temporary_path("".join(map(ssl.DER_cert_to_PEM_cert, authorities)).encode()) as path:
        configuration.ssl_ca_cert = path if authorities else None
        return ApiClient(configuration)


async def _refuse_redirects(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Raise ApiError for a redirect, which could send a Secret or a reviewed token to another server."""
    response = await send(request)
    if 300 <= response.status < 400:
        response.close()
        message = "the server redirects the request: use the Kubernetes API server's own URL"
        raise ApiError(response.status, "", message, url=str(request.url))
    return response
