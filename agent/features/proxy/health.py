"""Serve kube-proxy's health checks for external load balancers (Antrea v2.7).

    port 10256, /healthz and /livez        the health of this Node's proxy
    healthCheckNodePort of a Service       whether it has local endpoints (externalTrafficPolicy Local)

If kube-proxy still holds these ports, binding is retried until it exits.
"""

from __future__ import annotations

import ipaddress
import json
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any

from aiohttp import web

from agent.features.proxy.model import BalancedPort, PortKey
from agent.net.model import IPAddress
from apiserver.listener import HttpListener, Limits
from runtime import log
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

PATIENCE = 120.0  # seconds that a change may take to reach the datapath
# Load balancers probe every few seconds, from a few addresses.
LIMITS = Limits(connections=512, connections_per_peer=64, head_bytes=8 * 1024, idle_seconds=60)


class Progress:
    """Tracks proxy health: whether Service changes reach the datapath within the timeout."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._waiting_since: float | None = None
        self._updated = datetime.now(UTC)

    def queued(self) -> None:
        """Record that a change is pending."""
        if self._waiting_since is None:
            self._waiting_since = self._clock()

    def updated(self) -> None:
        """Record that all changes are realized."""
        self._waiting_since = None
        self._updated = datetime.now(UTC)

    @property
    def healthy(self) -> bool:
        return self._waiting_since is None or self._clock() - self._waiting_since < PATIENCE

    def document(self) -> dict[str, Any]:
        now = datetime.now(UTC)
        updated = now if self.healthy else self._updated
        return {"lastUpdated": _time(updated), "currentTime": _time(now), "healthy": self.healthy}


class HealthServers:
    """The health check HTTP servers, which report ``progress``. Start them with ``run``."""

    def __init__(
        self,
        address: tuple[str, int],
        *,
        eligible: Callable[[], bool] = lambda: True,
        listens_at: Callable[[IPAddress], bool] = lambda _: True,
    ) -> None:
        """Configure the health servers. /healthz is served at ``address``.

        ``eligible`` returns False if the Node is being removed. ``listens_at`` selects the Node IPs that
        serve the per-Service checks.
        """
        self.progress = Progress()
        self._address = address
        self._eligible = eligible
        self._listens_at = listens_at
        self._ports: dict[int, dict[PortKey, frozenset[IPAddress]]] = {}  # the endpoints here, by health port
        self._port_of: dict[PortKey, int] = {}
        self._refused: set[int] = set()  # ports that could not be opened
        self._loop = ReconcileLoop(
            "service-health-ports", self._listen, backoff=Backoff(1, 30), severity=Severity.WARNING
        )

    def put(self, key: PortKey, port: BalancedPort | None) -> None:
        """Update a Service port's health check port and local endpoints. None deletes it."""
        if before := self._port_of.pop(key, 0):
            del self._ports[before][key]
            if not self._ports[before]:
                del self._ports[before]
        if port is not None and port.health_port:
            self._port_of[key] = port.health_port
            here = frozenset(each.ip for each in port.local or () if not each.leaving)
            self._ports.setdefault(port.health_port, {})[key] = here
        if before != self._port_of.get(key, 0):
            self._loop.trigger_now()

    async def run(self) -> None:
        """Serve health checks until cancelled."""
        listener = HttpListener(self._answer, LIMITS)
        try:
            await self._loop.run(listener, set())
        finally:
            await listener.close(grace=0.5)

    async def _listen(self, listener: HttpListener, open_ports: set[int]) -> None:
        desired = {self._address[1], *self._ports}
        for port in open_ports - desired:
            listener.end(port)
            open_ports.remove(port)
        for port in desired - open_ports:
            try:
                await listener.listen(self._address[0] if port == self._address[1] else None, port)
                open_ports.add(port)
            except ConfigurationError as error:
                if port not in self._refused:
                    logger.warning("Failed to open a Service health check port: %s", error)
        self._refused = desired - open_ports
        if self._refused:
            raise Retry(cause=f"these health check ports cannot be opened: {sorted(self._refused)}")

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        ip, port = _local_address(request)
        if port == self._address[1]:
            return self._of_proxy(request.path)
        endpoints = self._ports.get(port)
        if endpoints is None or not self._listens_at(ip):
            return web.Response(status=404, headers={"Connection": "close"})
        return self._of_service(endpoints)

    def _of_proxy(self, path: str) -> web.Response:
        document = self.progress.document()
        healthy = self.progress.healthy
        if path == "/healthz":
            document["nodeEligible"] = self._eligible()
            healthy = healthy and document["nodeEligible"]
        elif path != "/livez":
            return web.Response(status=404)
        return _json(json.dumps(document, separators=(",", ":")), healthy)

    def _of_service(self, endpoints: Mapping[PortKey, frozenset[IPAddress]]) -> web.Response:
        found: dict[int, set[IPAddress]] = {}
        for key, ips in endpoints.items():
            found.setdefault(key.version, set()).update(ips)
        count = max(map(len, found.values()))  # a pod with an address of each family is one
        healthy = self.progress.healthy
        service = next(iter(endpoints))
        document = {
            "service": {"namespace": service.namespace, "name": service.service},
            "localEndpoints": count,
            "serviceProxyHealthy": healthy,
        }
        return _json(
            json.dumps(document, indent="\t"),
            healthy and count > 0,
            {"X-Load-Balancing-Endpoint-Weight": str(count)},
        )


def _local_address(request: web.BaseRequest) -> tuple[IPAddress, int]:
    transport = request.transport
    if transport is None:
        raise ConnectionResetError("the client has disconnected")
    name = transport.get_extra_info("sockname")
    return ipaddress.ip_address(name[0].partition("%")[0]), name[1]


def _json(text: str, healthy: bool, headers: Mapping[str, str] | None = None) -> web.Response:
    return web.Response(
        body=text.encode(),
        status=200 if healthy else 503,
        content_type="application/json",
        headers={"X-Content-Type-Options": "nosniff", **(headers or {})},
    )


def _time(when: datetime) -> str:
    return when.isoformat().replace("+00:00", "Z")
