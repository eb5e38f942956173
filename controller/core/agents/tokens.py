"""Find the Node that an agent's ServiceAccount token is bound to."""

from __future__ import annotations

import math
from typing import Final

import msgspec

from apiserver.auth import User
from apiserver.caching.ttlcache import TTLCache
from apiserver.errors import unauthorized, unavailable
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS
from client.rest import RestClient

TIMEOUT: Final = 2.0  # seconds; kube-apiserver waits 5 for a webhook
MAX_CACHED_PODS: Final = 16_384


def agent_account(namespace: str) -> str:
    return f"system:serviceaccount:{namespace}:antrea-agent"


class AgentTokens:
    """Finds an agent's Node from the claims of its token, since all agents share one ServiceAccount."""

    def __init__(self, client: RestClient, namespace: str) -> None:
        self.account = agent_account(namespace)
        self._client = client
        self._namespace = namespace
        self._nodes: TTLCache[str, str] = TTLCache(MAX_CACHED_PODS, math.inf)  # by UID: a Pod never moves

    async def node_of(self, agent: User) -> str | None:
        """Return the Node of an agent, or None if its token is bound to neither a Node nor a Pod.

        Before Kubernetes 1.30 a token names only the Pod, which is then read once. Raises StatusError."""
        if node := _claim(agent, "node-name"):
            return node
        pod, uid = _claim(agent, "pod-name"), _claim(agent, "pod-uid")
        if not pod:
            return None
        node = self._nodes.get(uid) or await node_of_pod(self._client, self._namespace, pod, uid)
        if not node:
            raise unauthorized()
        self._nodes.put(uid, node)
        return node


async def node_of_pod(client: RestClient, namespace: str, name: str, uid: str | None = None) -> str:
    """Return the Node of a Pod, or "" if the Pod is missing or unscheduled. Raises StatusError (503)."""
    path = PODS.path(name, namespace)
    try:
        pod = msgspec.json.decode((await client.request("GET", path, timeout=TIMEOUT)).body)
    except (ApiError, ConnectionFailed) as error:
        if isinstance(error, ApiError) and error.status == 404:
            return ""
        raise unavailable(f"Failed to read Pod {namespace}/{name}: {error}; try again.") from error
    return str(pod["spec"].get("nodeName", "")) if uid in (None, pod["metadata"]["uid"]) else ""


def _claim(user: User, name: str) -> str:
    return next(iter(user.extra.get(f"authentication.kubernetes.io/{name}", ())), "")
