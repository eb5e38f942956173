"""Read collector settings from antrea-agent.conf and FlowExporterDestinations, and connect to collectors."""

from __future__ import annotations

import base64
import random

import msgspec

from agent.config.flowexport import PROTOCOLS, FlowExporter, split_address
from agent.core.services.watches import ServiceWatches
from client import flowsenders
from client.errors import ApiError, ConnectionFailed
from client.flowsenders import ClientTLS, CollectorError, Sender
from client.resources import CONFIG_MAPS, SECRETS, Resource
from client.rest import RestClient
from runtime import tls


class Reference(msgspec.Struct, frozen=True):
    namespace: str
    name: str


class TLSConfig(msgspec.Struct, frozen=True, rename="camel"):
    ca_config_map: Reference
    client_secret: Reference | None = None
    server_name: str = ""
    minimum: str = msgspec.field(default="", name="minTLSVersion")


class Target(msgspec.Struct, frozen=True):
    host: str  # or namespace/service
    port: int
    protocol: str
    active: float
    idle: float
    protocols: frozenset[int] = frozenset()  # none: all
    tls: TLSConfig | None = None


class _Spec(msgspec.Struct, rename="camel"):
    address: str
    protocol: dict[str, dict[str, str]]
    filter: dict[str, list[str]] = {}
    active_flow_export_timeout_seconds: int = 5
    idle_flow_export_timeout_seconds: int = 15
    tls_config: TLSConfig | None = None


class _Destination(msgspec.Struct):
    spec: _Spec


def configured(section: FlowExporter) -> Target:
    """Return the target from antrea-agent.conf, using the certificates in the aggregator's Namespace."""
    host, port, protocol = split_address(section.flow_collector_addr)
    namespace = host.rpartition("/")[0] or "flow-aggregator"
    secured = TLSConfig(
        Reference(namespace, "flow-aggregator-ca"), Reference(namespace, "flow-aggregator-client-tls")
    )
    return Target(
        host, port, protocol, section.active, section.idle, _numbers(section.protocol_filter), secured
    )


def read_destination(raw: bytes | msgspec.Raw) -> Target:
    """Decode a FlowExporterDestination. Raises ValueError or DecodeError."""
    spec = msgspec.json.decode(raw, type=_Destination).spec
    host, port, _ = split_address(spec.address)
    protocol = spec.protocol["ipfix"].get("transport", "tls") if "ipfix" in spec.protocol else "grpc"
    timeouts = spec.active_flow_export_timeout_seconds, spec.idle_flow_export_timeout_seconds
    return Target(host, port, protocol, *timeouts, _numbers(spec.filter.get("protocols")), spec.tls_config)


def _numbers(names: list[str] | None) -> frozenset[int]:
    return frozenset(PROTOCOLS.get(name.lower(), -1) for name in names or ())


def observation_domain(node: str) -> int:
    """Return the IPFIX observation domain ID: the FNV-1 hash of the Node name."""
    value = 0x811C9DC5
    for byte in node.encode():
        value = (value * 0x01000193 & 0xFFFFFFFF) ^ byte
    return value


class Dialer:
    def __init__(self, kube: RestClient, services: ServiceWatches, node: str) -> None:
        self._kube = kube
        self._services = services
        self._domain = observation_domain(node)

    async def connect(self, target: Target) -> Sender:
        """Connect to a collector, looking up its address and certificates again. Raises CollectorError."""
        host, port = target.host, target.port
        if "/" in host:
            host, port = random.choice(self._addresses(target))
        secured = await self._tls(target) if target.protocol in ("tls", "grpc") else None
        return await flowsenders.connect(
            host, port, target.protocol, observation_domain=self._domain, tls=secured
        )

    def has_moved(self, target: Target, sender: Sender) -> bool:
        """Return whether a Service no longer has the address of a UDP sender, which gets no error then."""
        if target.protocol != "udp" or "/" not in target.host:
            return False
        return (sender.address.host, sender.address.port) not in self._addresses(target)

    def _addresses(self, target: Target) -> list[tuple[str, int]]:
        """Resolve a Service to its ready endpoints, because the host needs kube-proxy or proxyAll for
        ClusterIPs. Raises CollectorError.
        """
        service, slices = self._services.services.objects.get(target.host), self._services.endpoints
        if service is None:
            raise CollectorError(f"there is no Service {target.host}; create it, or correct the address")
        transport = "UDP" if target.protocol == "udp" else "TCP"
        names = [
            port.name for port in service.ports if (port.port, port.protocol) == (target.port, transport)
        ]
        if not names:
            raise CollectorError(f"the Service {target.host} has no port {target.port}/{transport}")
        endpoints = [
            (str(endpoint.ip), port.port)
            for part in slices.of(target.host)
            for port in part.ports
            for endpoint in part.endpoints
            if port.name in names and endpoint.ready
        ]
        if endpoints:
            return endpoints
        if not service.cluster_ips or (transport == "UDP" and slices.watches(target.host)):
            raise CollectorError(f"the Service {target.host} has no ready endpoint")
        return [(str(service.cluster_ips[0]), target.port)]  # without AntreaProxy, kube-proxy runs

    async def _tls(self, target: Target) -> ClientTLS:
        config = target.tls
        if config is None:
            raise CollectorError(f"{target.protocol} needs spec.tlsConfig with a caConfigMap; add it")
        namespace, _, name = target.host.rpartition("/")
        (ca,) = await self._read(CONFIG_MAPS, config.ca_config_map, "ca.crt")
        certificate = key = b""
        if config.client_secret is not None:
            pair = await self._read(SECRETS, config.client_secret, "tls.crt", "tls.key")
            certificate, key = map(base64.b64decode, pair)
        server = config.server_name or (f"{name}.{namespace}.svc" if namespace else name)
        return ClientTLS(ca.encode(), server, certificate, key, tls.VERSIONS.get(config.minimum))

    async def _read(self, kind: Resource, where: Reference, *keys: str) -> list[str]:
        what = f"{kind.plural}/{where.name} of the namespace {where.namespace}"
        try:
            answer = await self._kube.request("GET", kind.path(where.name, where.namespace))
        except (ApiError, ConnectionFailed) as error:
            raise CollectorError(
                f"{what} has to exist, and antrea-agent be allowed to get it: {error}"
            ) from None
        data = answer.json().get("data") or {}
        if missing := [key for key in keys if not data.get(key)]:
            raise CollectorError(f"{what} lacks {' and '.join(missing)}")
        return [data[key] for key in keys]
