"""Read and write the Kubernetes API, and watch the controller, as upstream's agent does."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import aiohttp

Object = dict[str, Any]

NODE = os.environ.get("NODE_NAME", "")
CRD = "/apis/crd.antrea.io/v1beta1"
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
CONTROLPLANE = ("networkpolicies", "appliedtogroups", "addressgroups", "egressgroups")
WATCHED = {
    "nodes": "/api/v1/nodes?",
    "services": "/api/v1/services?",
    "endpointslices": "/apis/discovery.k8s.io/v1/endpointslices?",
    "egresses": f"{CRD}/egresses?",
    "pools": f"{CRD}/externalippools?",
    "ca": "/api/v1/namespaces/kube-system/configmaps?fieldSelector=metadata.name=antrea-ca",
    "keys": "/api/v1/namespaces/kube-system/secrets?fieldSelector=metadata.name=antrea-memberlist-keys",
}
ERRORS = (aiohttp.ClientError, OSError, LookupError, ValueError)


class API:
    """``caches`` has the objects of each resource by name, from its first complete list onward."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self.caches: dict[str, dict[str, Object]] = {}
        self.connected: set[str] = set()
        self._changed = changed
        self._server = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}"
        self._tls = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
        self._session = aiohttp.ClientSession(
            timeout=aiohttp.ClientTimeout(connect=5), read_bufsize=1 << 20, raise_for_status=True
        )

    def items(self, resource: str) -> list[Object]:
        return list(self.caches.get(resource, {}).values())

    def endpoints(self, namespace: str, service: str) -> list[tuple[str, Object]]:
        """Return the IPv4 address and EndpointSlice port of each ready endpoint of a Service."""
        return [
            (endpoint["addresses"][0], port)
            for each in self.items("endpointslices")
            if each["metadata"]["namespace"] == namespace and each["addressType"] == "IPv4"
            if each["metadata"].get("labels", {}).get("kubernetes.io/service-name") == service
            for endpoint in each.get("endpoints") or ()
            if endpoint["conditions"].get("ready", True)
            for port in each.get("ports") or ()
        ]

    async def get(self, path: str) -> Object:
        async with self._request("GET", self._server + path, ssl=self._tls) as response:
            return await response.json()

    async def update(self, path: str, body: Object) -> None:
        async with self._request("PUT", self._server + path, ssl=self._tls, json=body):
            pass

    def _request(self, method: str, url: str, **options: Any) -> Any:
        headers = {
            "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
            "User-Agent": "antrea-agent/v2.7.0",
        }
        return self._session.request(method, url, headers=headers, **options)

    async def _events(self, url: str, **options: Any) -> AsyncIterator[tuple[str, Object]]:
        async with self._request("GET", url, **options) as response:
            async for line in response.content:
                event = json.loads(line)
                if event["type"] == "ERROR":
                    raise ValueError(event["object"])
                yield event["type"], event["object"]

    async def watch(self, resource: str) -> None:
        """Maintain one cache until cancelled. It keeps its content while the server is unreachable."""
        watch = self._watch_controller if resource in CONTROLPLANE else self._watch_kubernetes
        while True:
            try:
                await watch(resource)
            except ERRORS as error:
                logging.warning("Failed to watch %s: %s: %s", resource, type(error).__name__, error)
            self.connected.discard(resource)
            await asyncio.sleep(1)

    async def _watch_kubernetes(self, resource: str) -> None:
        listed = await self.get(WATCHED[resource])
        cache = self.caches[resource] = {_key(item): item for item in listed["items"]}
        self._changed()
        query = f"&watch=true&resourceVersion={listed['metadata']['resourceVersion']}"
        async for kind, item in self._events(self._server + WATCHED[resource] + query, ssl=self._tls):
            _store(cache, kind, item)
            self._changed()

    async def _watch_controller(self, resource: str) -> None:
        if not (endpoints := self.endpoints("kube-system", "antrea")):
            raise LookupError("the Service antrea has no ready endpoint")
        address, port = endpoints[0]
        url = f"https://{address}:{port['port']}/apis/controlplane.antrea.io/v1beta2/{resource}"
        cache: dict[str, Object] = {}
        async for kind, item in self._events(
            f"{url}?watch=true&fieldSelector=nodeName={NODE}",
            ssl=ssl.create_default_context(cadata=self.items("ca")[0]["data"]["ca.crt"]),
            server_hostname="antrea.kube-system.svc",
        ):
            if kind == "BOOKMARK":  # the end of the initial objects
                self.caches[resource] = cache
                self.connected.add(resource)
            elif kind == "MODIFIED" and resource != "networkpolicies":
                _patch(cache[_key(item)], item)
            else:
                _store(cache, kind, item)
            self._changed()


def _key(item: Object) -> str:
    metadata = item["metadata"]
    return f"{metadata['namespace']}/{metadata['name']}" if metadata.get("namespace") else metadata["name"]


def _store(cache: dict[str, Object], kind: str, item: Object) -> None:
    if kind == "DELETED":
        cache.pop(_key(item), None)
    else:
        cache[_key(item)] = item


def _patch(group: Object, patch: Object) -> None:
    def identity(member: Object) -> list[Any]:
        return [member.get(key) for key in ("pod", "node", "ips")]

    removed = [identity(member) for member in patch.get("removedGroupMembers") or ()]
    kept = [member for member in group.get("groupMembers") or () if identity(member) not in removed]
    group["groupMembers"] = kept + (patch.get("addedGroupMembers") or [])
