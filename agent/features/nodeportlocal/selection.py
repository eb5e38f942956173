"""Select the Pod ports that NodePortLocal should expose."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from agent.features.nodeportlocal.objects import PROTOCOLS, Pod, Service, Target
from agent.net.model import IPAddress


class Endpoint(NamedTuple):
    pod: str  # namespace/name
    ip: IPAddress
    protocol: str  # tcp or udp
    port: int


class Selection:
    """An index of Services by selector, for finding the Services that select a Pod."""

    def __init__(self, services: Iterable[Service]) -> None:
        # Index each Service by one of its selector's labels, so that a Pod has few candidates.
        self._by_label: dict[tuple[str, tuple[str, str]], list[Service]] = defaultdict(list)
        for service in services:
            self._by_label[service.namespace, min(service.selector)].append(service)

    def of(self, pod: Pod) -> Iterator[Service]:
        """Yield the Services that select the Pod."""
        for label in pod.labels:
            for service in self._by_label.get((pod.namespace, label), ()):
                if service.selector <= pod.labels:
                    yield service


def endpoints(pods: Iterable[Pod], services: Iterable[Service]) -> dict[Endpoint, int]:
    """Return the endpoints to expose, each with its hostPort, or 0 if it needs a port allocated."""
    selection = Selection(services)
    found: dict[Endpoint, int] = {}
    for pod in pods:
        if not pod.ips:
            continue
        host_ports = {
            (PROTOCOLS.get(port.protocol), port.container_port): port.host_port
            for port in pod.ports
            if port.host_port
        }
        for service in selection.of(pod):
            for target in service.targets:
                for number in _numbers(pod, target):
                    for ip in pod.ips:
                        if ip.version in service.versions:
                            endpoint = Endpoint(pod.key, ip, target.protocol, number)
                            found[endpoint] = host_ports.get((target.protocol, number), 0)
    return found


def service_names(endpoint: Endpoint, pod: Pod, services: Mapping[str, Service]) -> list[str]:
    """Return the sorted keys of the Services that target this endpoint of the Pod."""
    return sorted(
        key
        for key, service in services.items()
        if service.selector <= pod.labels and endpoint in endpoints([pod], [service])
    )


def _numbers(pod: Pod, target: Target) -> Iterable[int]:
    """Resolve a target port to numbers. A named port may differ between containers."""
    if isinstance(target.port, int):
        return (target.port,)
    return [
        port.container_port
        for port in pod.ports
        if port.name == target.port and PROTOCOLS.get(port.protocol) == target.protocol
    ]


def by_pod(numbers: Mapping[Endpoint, int]) -> dict[str, dict[Endpoint, int]]:
    found: dict[str, dict[Endpoint, int]] = defaultdict(dict)
    for endpoint, number in numbers.items():
        found[endpoint.pod][endpoint] = number
    return found
