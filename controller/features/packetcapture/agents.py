"""Find the address, certificate and token for an agent's API.

The token's audience is that agent alone, so a compromised Node cannot use it anywhere else.
"""

from __future__ import annotations

import base64
import ssl
from ipaddress import ip_address
from typing import Final

from apis.antrea.packetcaptures import agent_audience
from apiserver.caching.ttlcache import TTLCache
from client.endpoint import MAX_AGENT_RESPONSE, Endpoint, bearer, tls_context
from client.errors import ConnectionFailed
from client.resources import AGENT_INFOS, NODES, SERVICE_ACCOUNTS
from client.rest import RestClient

SERVER_NAME: Final = "localhost"  # in the agents' certificates
TOKEN_SECONDS: Final = 600  # the shortest that Kubernetes issues
CACHE_SECONDS: Final = 10.0
CACHED_NODES: Final = 64


class AgentEndpoints:
    def __init__(self, kube: RestClient, namespace: str) -> None:
        self._kube = kube
        self._token_path = SERVICE_ACCOUNTS.path("antrea-controller", namespace, "token")
        self._cache: TTLCache[str, Endpoint] = TTLCache(CACHED_NODES, CACHE_SECONDS)

    async def get(self, node: str) -> Endpoint:
        """Return the endpoint of a Node's agent. Raises ApiError and ConnectionFailed."""
        endpoint = self._cache.get(node)
        if endpoint is None:
            info = (await self._kube.request("GET", AGENT_INFOS.path(node))).json()
            try:
                authority = base64.b64decode(info["apiCABundle"])
                if not authority:  # it would select the system's CAs
                    raise ValueError("empty")
                url, tls = f"https://{await self._host(node)}:{info['apiPort']:d}", tls_context(authority)
            except (LookupError, ValueError, ssl.SSLError) as error:
                raise ConnectionFailed("it has not published a valid address and certificate") from error
            headers = bearer(await self._token(node))
            endpoint = Endpoint(url, tls, SERVER_NAME, headers, max_response=MAX_AGENT_RESPONSE)
            self._cache.put(node, endpoint)
        return endpoint

    async def _host(self, node: str) -> str:
        entries = (await self._kube.request("GET", NODES.path(node))).json()["status"]["addresses"]
        first = {each["type"]: each["address"] for each in reversed(entries)}
        ip = ip_address(first.get("InternalIP") or first["ExternalIP"])
        return f"[{ip_address(ip.packed)}]" if ip.version == 6 else str(ip)

    async def _token(self, node: str) -> str:
        spec = {"audiences": [agent_audience(node)], "expirationSeconds": TOKEN_SECONDS}
        body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
        return str((await self._kube.request("POST", self._token_path, body=body)).json()["status"]["token"])
