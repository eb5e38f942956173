"""Resolve the IPs of remote Pods to names, for the audit log.

Instead of watching all Pods, the agent lists those of the Node whose Pod CIDR contains the IP, which
kube-apiserver serves from an index. Traffic triggers these requests, so they are rate-limited.
"""

from __future__ import annotations

import asyncio
import ipaddress
import math
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple

import msgspec

from agent.core.nodes.objects import NodeFacts
from agent.net.model import IPAddress
from apis.kubernetes import codec
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS
from client.rest import RestClient
from runtime import log

logger = log.get(__name__)

FRESH = 60.0  # seconds to cache a name
FRESH_UNKNOWN = 2.0  # seconds to cache a miss
PAUSE = 0.5  # seconds between two requests
TIMEOUT = 5.0


class _Listed(NamedTuple):
    at: float
    pods: dict[IPAddress, str]


class PodNames:
    """A cache of remote Pod names. Start ``run`` under a supervisor."""

    def __init__(self, kube: RestClient, nodes: Callable[[], Iterable[NodeFacts]]) -> None:
        self._kube = kube
        self._nodes = nodes
        self._ranges: dict[tuple[int, int], dict[int, str]] = {}  # family and host bits → prefix → node
        self._ranges_at = -math.inf
        self._listed: dict[str, _Listed] = {}
        self._wanted: dict[str, None] = {}  # nodes, in order
        self._work = asyncio.Event()

    def get(self, ip: IPAddress) -> str | None:
        """Return ``namespace/name``, an empty string if no Pod has the IP, or None during the lookup."""
        now = time.monotonic()
        node = self._node_of(ip, now)
        if not node:
            return ""
        if (listed := self._listed.get(node)) is not None:
            name = listed.pods.get(ip, "")
            if now - listed.at < (FRESH if name else FRESH_UNKNOWN):
                return name
        self._wanted[node] = None
        self._work.set()
        return None

    def _node_of(self, ip: IPAddress, now: float) -> str:
        if now - self._ranges_at > FRESH_UNKNOWN:
            self._ranges, self._ranges_at = {}, now
            for node in self._nodes():
                for cidr in node.pod_cidrs:
                    bits = cidr.max_prefixlen - cidr.prefixlen
                    nodes = self._ranges.setdefault((cidr.version, bits), {})
                    nodes[int(cidr.network_address) >> bits] = node.name
        for (version, bits), nodes in self._ranges.items():
            prefix, host = divmod(int(ip), 1 << bits)
            if version == ip.version and host > 1 and prefix in nodes:  # the first is the node's gateway
                return nodes[prefix]
        return ""

    async def run(self) -> None:
        while True:
            await self._work.wait()
            while self._wanted:
                node = next(iter(self._wanted))
                pods, now = await self._list(node), time.monotonic()
                self._listed = {name: old for name, old in self._listed.items() if now - old.at < FRESH}
                self._listed[node] = _Listed(now, pods)
                del self._wanted[node]
                await asyncio.sleep(PAUSE)
            self._work.clear()

    async def _list(self, node: str) -> dict[IPAddress, str]:
        query = {"fieldSelector": f"spec.nodeName={node}", "resourceVersion": "0"}
        try:
            answer = await self._kube.request("GET", PODS.path(), query=query, timeout=TIMEOUT)
            return {
                ipaddress.ip_address(address.ip): f"{pod.metadata.namespace}/{pod.metadata.name}"
                for pod in codec.PODS.page(answer.body)[1]
                if not pod.spec.host_network and pod.status.phase not in ("Succeeded", "Failed")
                for address in pod.status.pod_ips or ()
            }
        except (ApiError, ConnectionFailed, msgspec.MsgspecError, ValueError) as error:
            logger.log(
                log.V(1), "Failed to list the Pods of Node %s, np.log shows their IPs: %s", node, error
            )
            return {}
