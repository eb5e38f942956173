"""Determine the CIDRs from which ClusterIPs are allocated.

ServiceCIDR objects are used if they exist. Before Kubernetes 1.33, the CIDRs are inferred from the ClusterIPs
in use. An inferred CIDR never grows beyond the largest that kube-apiserver accepts, so distant ranges stay
separate.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from ipaddress import ip_network

import msgspec

from agent.core.services import checks
from agent.core.services.objects import Service
from agent.net.model import IPAddress, IPNetwork
from client.informer import Informer

LARGEST = {4: 12, 6: 108}  # prefix lengths


class _Spec(msgspec.Struct):
    cidrs: list[str] | None = None


class _ServiceCIDR(msgspec.Struct):
    spec: _Spec = msgspec.field(default_factory=_Spec)


_decode = msgspec.json.Decoder(_ServiceCIDR).decode


def read_service_cidr(raw: bytes | msgspec.Raw) -> tuple[IPNetwork, ...]:
    """Return the CIDRs of a ServiceCIDR object. Raises ValueError."""
    return tuple(map(checks.network, _decode(raw).spec.cidrs or ()))


class ClusterIPs:
    """Determines the Service CIDRs, from ServiceCIDR objects or else from the observed ClusterIPs."""

    def __init__(self, configured: Iterable[IPNetwork] = ()) -> None:
        """Start with ``configured``, the Service CIDRs from the agent's configuration."""
        self.ranges: Informer[tuple[IPNetwork, ...]] = Informer("ServiceCIDR", read_service_cidr)
        self._configured = frozenset(configured)
        self._declared = self._configured
        self._guessed: frozenset[IPNetwork] = frozenset()
        self._services: Informer[Service] | None = None
        self._listeners: list[Callable[[], None]] = []
        self.ranges.on_change(self._declare)

    @property
    def networks(self) -> frozenset[IPNetwork]:
        return self._declared | self._guessed

    def on_change(self, listener: Callable[[], None]) -> None:
        self._listeners.append(listener)

    def follow(self, services: Informer[Service]) -> None:
        self._services = services
        services.on_object(lambda _, __, now: self.note(now.cluster_ips if now is not None else ()))

    def note(self, ips: Iterable[IPAddress]) -> None:
        """Extend the inferred CIDRs to cover a Service's ClusterIPs."""
        guessed = self._guessed
        self._guess(ips)
        if guessed != self._guessed:
            self._notify()

    def _declare(self) -> None:
        before = self.networks
        self._declared = self._configured.union(*self.ranges.objects.values())
        self._guessed = frozenset()
        for service in self._services.objects.values() if self._services is not None else ():
            self._guess(service.cluster_ips)
        if before != self.networks:
            self._notify()

    def _guess(self, ips: Iterable[IPAddress]) -> None:
        for ip in ips:
            if not any(_within(ip, known) for known in (self._declared, self._guessed)):
                self._guessed = frozenset(_grown(self._guessed, ip))

    def _notify(self) -> None:
        for listener in self._listeners:
            listener()


def _within(ip: IPAddress, networks: Collection[IPNetwork]) -> bool:
    return any(ip.version == network.version and ip in network for network in networks)


def _grown(networks: Collection[IPNetwork], ip: IPAddress) -> Iterable[IPNetwork]:
    """Return the networks with one widened to cover ``ip``, or with a new one if none is close enough."""
    own = ip_network(ip)
    for network in networks:
        if network.version == ip.version:
            common = _covering(network, own)
            if common.prefixlen >= LARGEST[ip.version]:
                return {common, *networks} - {network}
    return {own, *networks}


def _covering(first: IPNetwork, second: IPNetwork) -> IPNetwork:
    """Return the smallest network that contains both."""
    differing = int(first.network_address) ^ int(second.network_address)
    prefix = min(first.prefixlen, second.prefixlen, first.max_prefixlen - differing.bit_length())
    return first.supernet(new_prefix=prefix)
