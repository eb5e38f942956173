"""Compute the frontend addresses of Service ports (as Antrea v2.7) and their allowed sources (as kube-proxy).

``loadBalancerSourceRanges`` apply only to load balancer IPs. An IP family without a range is unrestricted.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from agent.core.services.objects import Port, Service
from agent.features.proxy.model import Frontend, FrontendType, PortKey
from agent.features.proxy.options import Options
from agent.net.model import IPAddress


class DesiredFrontends(NamedTuple):
    """A Service port and its desired frontends."""

    port: Port
    frontends: tuple[Frontend, ...]


def desired_frontends(service: Service, options: Options) -> dict[PortKey, DesiredFrontends]:
    """Return a Service's frontends by port and IP family; empty if this proxy does not handle it."""
    wanted: dict[PortKey, DesiredFrontends] = {}
    if not options.handles(service):
        return wanted
    for ip in service.cluster_ips:
        if ip.version not in options.versions:
            continue
        for port in service.ports:
            found: dict[tuple[IPAddress | None, int], Frontend] = {}
            for each in _of_port(service, port, ip, options):
                found.setdefault((each.ip, each.port), each)  # an address may be there in two roles
            key = PortKey(service.namespace, service.name, port.name, ip.version)
            wanted[key] = DesiredFrontends(port, tuple(found.values()))
    return wanted


def _of_port(service: Service, port: Port, cluster_ip: IPAddress, options: Options) -> Iterator[Frontend]:
    version, local = cluster_ip.version, service.external_local
    yield Frontend(FrontendType.CLUSTER_IP, cluster_ip, port.port, local_only=service.internal_local)
    if options.proxy_all and port.node_port:
        yield Frontend(FrontendType.NODE_PORT, None, port.node_port, local_only=local)
    direct = version == 4 and options.direct_return(service)
    sources = tuple(network for network in service.source_ranges if network.version == version)
    for entrance, wanted, ips, only in (
        (FrontendType.EXTERNAL_IP, options.proxy_all, service.external_ips, ()),
        (FrontendType.LOAD_BALANCER, options.load_balancer_ips, service.virtual_ips, sources),
    ):
        for ip in ips if wanted else ():
            if ip.version == version:
                announced = entrance is FrontendType.LOAD_BALANCER and bool(service.pool)
                yield Frontend(entrance, ip, port.port, local, direct, sources=only, announced=announced)
