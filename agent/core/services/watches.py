"""The agent's watches of Services, EndpointSlices and ServiceCIDRs."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address
from urllib.parse import urlsplit

from agent.core.services.clusterips import ClusterIPs
from agent.core.services.endpoints import EndpointSlices
from agent.core.services.objects import Service, read_service
from agent.net.model import IPAddress, IPNetwork
from client.controller import SERVICE as CONTROLLER
from client.informer import Informer
from client.reflector import Reflector
from client.resources import SERVICE_CIDRS, SERVICES
from client.rest import RestClient
from client.sharedwatch import SharedWatch
from runtime.tasks import Supervisor


class ServiceWatches:
    """The Service, EndpointSlice and ServiceCIDR watches that features share.

    A feature that needs other fields of Services adds an informer to ``service_watch`` in its constructor.
    """

    def __init__(
        self, client: RestClient, *, all_endpoints: bool, service_cidrs: Iterable[IPNetwork] = ()
    ) -> None:
        """Create the watches. ``all_endpoints`` watches the EndpointSlices of every Service.

        ``service_cidrs`` are the configured Service CIDRs.
        """
        self._client = client
        self.services: Informer[Service] = Informer("Service", read_service)
        self.service_watch = SharedWatch(client, SERVICES.path())
        self.service_watch.add(self.services)
        self.cluster_ips = ClusterIPs(service_cidrs)
        self.cluster_ips.follow(self.services)
        self.endpoints = EndpointSlices(client, everything=all_endpoints)

    def control_plane(self, namespace: str) -> list[IPAddress]:
        """Return the IPs of the Kubernetes API and of the antrea-controller in ``namespace``."""
        server = self.api_server()
        return ([server[0]] if server else []) + self.control_plane_endpoints(namespace)

    def api_server(self) -> tuple[IPAddress, int] | None:
        """Return the IP and port at which the agent reaches Kubernetes, or None if it uses a host name."""
        url = urlsplit(self._client.endpoint.url)
        try:
            return ip_address(url.hostname or ""), url.port or (80 if url.scheme == "http" else 443)
        except ValueError:
            return None

    def control_plane_endpoints(self, namespace: str) -> list[IPAddress]:
        """Return the IPs of each kube-apiserver and of each antrea-controller in ``namespace``."""
        found: list[IPAddress] = []
        for service in ("default/kubernetes", f"{namespace}/{CONTROLLER}"):
            found += {endpoint.ip for part in self.endpoints.of(service) for endpoint in part.endpoints}
        return found

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("services", self.service_watch.run)
        supervisor.start("endpoints", self.endpoints.run)
        ranges = Reflector(self._client, SERVICE_CIDRS.path(), self.cluster_ips.ranges, optional=True)
        supervisor.start("service-cidrs", ranges.run)
