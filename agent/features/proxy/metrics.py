"""Metrics of the proxy, under upstream's names (Antrea v2.7)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.core.services.objects import Service
from agent.core.services.slices import Slice
from agent.core.services.watches import ServiceWatches
from agent.features.proxy.model import BalancedPort, PortKey
from runtime import metrics

SYNC_SECONDS = metrics.histogram(
    "antrea_proxy_sync_proxy_rules_duration_seconds",
    "Time taken to apply Service changes.",
    "ip_family",
    buckets=(0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10),
)

_SERVICES = metrics.define(
    "gauge",
    "antrea_proxy_total_services_installed",
    "Service ports that AntreaProxy load-balances. The IP family is `v4` or `v6`.",
    "ip_family",
)
_ENDPOINTS = metrics.define(
    "gauge",
    "antrea_proxy_total_endpoints_installed",
    "Endpoints of the Service ports that AntreaProxy load-balances.",
    "ip_family",
)
# Upstream's names have no _total, which the exposition gives to every counter.
_SERVICE_UPDATES = metrics.define(
    "gauge", "antrea_proxy_total_services_updates", "Service changes received. Cumulative.", "ip_family"
)
_ENDPOINT_UPDATES = metrics.define(
    "gauge",
    "antrea_proxy_total_endpoints_updates",
    "EndpointSlice changes received. Cumulative.",
    "ip_family",
)


def family(version: int) -> str:
    """The value of the label ``ip_family``."""
    return f"v{version}"


class ProxyCollector(Collector):
    def __init__(
        self, ports: Mapping[PortKey, BalancedPort], watches: ServiceWatches, versions: Collection[int]
    ) -> None:
        """Create the Prometheus collector. ``ports`` is a live view of the installed Service ports."""
        self._ports = ports
        self._versions = versions
        self._services: Counter[int] = Counter()  # how often one changed that has an address of that version
        self._endpoints: Counter[int] = Counter()  # how often a slice of that version changed
        watches.services.on_object(self._note_service)
        watches.endpoints.on_object(self._note_slice)

    def _note_service(self, _: str, before: Service | None, now: Service | None) -> None:
        service = now or before
        self._services.update(ip.version for ip in (service.cluster_ips if service is not None else ()))

    def _note_slice(self, _: str, before: Slice | None, now: Slice | None) -> None:
        if (part := now or before) is not None:
            self._endpoints[part.version] += 1

    def collect(self) -> Iterable[Metric]:
        services: Counter[int] = Counter()
        endpoints: Counter[int] = Counter()
        for key, port in self._ports.items():
            services[key.version] += 1
            endpoints[key.version] += len(port.local or () if port.cluster is None else port.cluster)
        for metric, counts in (
            (_SERVICES, services),
            (_ENDPOINTS, endpoints),
            (_SERVICE_UPDATES, self._services),
            (_ENDPOINT_UPDATES, self._endpoints),
        ):
            yield metric.samples((family(version), counts[version]) for version in self._versions)

    def describe(self) -> Iterable[Metric]:
        return ()
