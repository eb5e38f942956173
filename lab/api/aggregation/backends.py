"""Resolve APIServices to server addresses and TLS settings.

An ExternalName Service resolves to its name and the APIService's port; any other Service resolves through its
ready Endpoints. The server certificate must be signed by caBundle and valid for NAME.NAMESPACE.svc. The API
authenticates with the front-proxy client certificate.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import os
import ssl
from dataclasses import dataclass

import aiohttp

from apiserver.documents.registry import Registry
from apiserver.resources import Object
from client.endpoint import tls_context
from lab.api.pki import ClusterKeys


class BackendError(Exception):
    """A Service has no usable backend.

    ``reason`` and the message go into the Available condition. Webhook errors use ``service_text``, if set.
    """

    def __init__(self, reason: str, message: str, service_text: str = "") -> None:
        super().__init__(message)
        self.reason = reason
        self.service_text = service_text


def format_call_error(error: Exception) -> str:
    """Format a failed call's error for the API client."""
    if type(error) is aiohttp.ClientConnectorError and error.errno:
        return f"dial tcp {error.host}:{error.port}: {os.strerror(error.errno)}"
    return str(error) or type(error).__name__


@dataclass(frozen=True, slots=True)
class Backend:
    """One address of an aggregated server."""

    host: str
    port: int
    server_name: str
    tls: ssl.SSLContext

    def url(self, path: str) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"https://{host}:{self.port}{path}"


class Backends:
    """Resolves APIServices and holds the connections to their servers."""

    def __init__(self, registry: Registry, keys: ClusterKeys) -> None:
        self._registry = registry
        self._keys = keys
        self._contexts: dict[str, ssl.SSLContext] = {}
        self._session: aiohttp.ClientSession | None = None
        self._turn = 0

    @property
    def session(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=60, ttl_dns_cache=10)
            timeout = aiohttp.ClientTimeout(total=None, sock_connect=5)
            self._session = aiohttp.ClientSession(connector=connector, timeout=timeout, auto_decompress=False)
        return self._session

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            await asyncio.sleep(0)

    def resolve(self, api_service: Object) -> Backend:
        """Return a backend for the APIService. Raises BackendError."""
        spec = api_service["spec"]
        reference = spec["service"]
        namespace, name = reference.get("namespace", ""), reference.get("name", "")
        host, port = self.address(namespace, name, reference.get("port", 443))
        return Backend(host, port, f"{name}.{namespace}.svc", self._context(spec))

    def address(self, namespace: str, name: str, port: int) -> tuple[str, int]:
        """Pick a ready endpoint of a Service port, round-robin. Raises BackendError."""
        service = self._registry.get("services", namespace, name)
        if service is None:
            words = f'service/{name} in "{namespace}" is not present'
            raise BackendError("ServiceNotFound", words, f'service "{name}" not found')
        if service["spec"].get("type") == "ExternalName":
            return service["spec"].get("externalName", ""), port
        chosen = next((p for p in service["spec"].get("ports", ()) if p.get("port") == port), None)
        if chosen is None:
            words = f'service/{name} in "{namespace}" is not listening on port {port}'
            text = f'no service port {port} found for service "{name}"'
            raise BackendError("ServicePortError", words, text)
        no_endpoint = f'no endpoints available for service "{name}"'
        endpoints = self._registry.get("endpoints", namespace, name)
        if endpoints is None:
            words = f'cannot find endpoints for service/{name} in "{namespace}"'
            raise BackendError("EndpointsNotFound", words, no_endpoint)
        port_name = chosen.get("name", "")
        found: list[tuple[str, int]] = []
        for subset in endpoints.get("subsets", ()):
            ports = subset.get("ports", ())
            # Manually created Endpoints may name their only port differently from the Service.
            fitting = [p for p in ports if p.get("name", "") == port_name] or (
                list(ports) if len(ports) == 1 else []
            )
            found += [(a["ip"], p["port"]) for p in fitting for a in subset.get("addresses", ())]
        if not found:
            words = f'endpoints for service/{name} in "{namespace}" have no address with port "{port_name}"'
            raise BackendError("MissingEndpoints", words, no_endpoint)
        self._turn += 1
        return found[self._turn % len(found)]

    def _context(self, spec: Object) -> ssl.SSLContext:
        bundle = spec.get("caBundle", "")
        insecure = bool(spec.get("insecureSkipTLSVerify"))
        key = hashlib.sha256(f"{insecure}{bundle}".encode()).hexdigest()
        context = self._contexts.get(key)
        if context is None:
            context = tls_context(base64.b64decode(bundle) or None, insecure=insecure)
            context.load_cert_chain(
                self._keys.folder / "front-proxy-client.crt", self._keys.folder / "front-proxy-client.key"
            )
            if len(self._contexts) > 64:
                self._contexts.clear()
            self._contexts[key] = context
        return context
