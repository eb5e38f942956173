"""Resolve a review's destination, and list the paths to it."""

from __future__ import annotations

import re
from ipaddress import ip_address
from typing import Final, NamedTuple

from apis.kubernetes.services import Service, ServicePort
from apiserver.errors import bad_request
from computation.reachability.ends import Address, End
from computation.reachability.rules import EGRESS, INGRESS
from controller.features.reachability import backends, frontends, hostports, multicast, places
from controller.features.reachability.balancing import NO_ENDPOINT, Balancing
from controller.features.reachability.forwarding import Forwarding
from controller.features.reachability.frontends import Frontend, Kind
from controller.features.reachability.paths import FixedCheck, Path, PathUnknown
from controller.features.reachability.places import NotFound, Place
from controller.features.reachability.question import ConnectionEnd, Question
from controller.features.reachability.topology import Topology, in_ranges, parse_ips, to_address, to_ip
from runtime.pace import paced

_SERVICE_NAME: Final = re.compile(r"([^.]+)\.([^.]+)\.svc(\..*)?")
MAX_ALIASES: Final = 8  # ExternalName Services that point to one another


class Route(NamedTuple):
    """All paths (at least one) from a source to a destination, and the Services (Namespace, name) on them."""

    source: Place
    paths: list[Path]
    services: list[tuple[str, str]]


class Router:
    """Finds the network paths for one ConnectionReview. Methods raise BadRequest or its subclass NotFound."""

    def __init__(self, topology: Topology, asked: Question, source: Place) -> None:
        self._topology = topology
        self._asked = asked
        self._source = source
        self._table = topology.inventory.services
        self._services: list[tuple[str, str]] = []

    async def route(self) -> Route:
        asked = self._asked
        try:
            if asked.service is not None and asked.frontend is not None:
                key = asked.service.namespace or "default", asked.service.name
                paths = await self._to_service(key, asked.frontend.port or asked.frontend.port_name)
            else:
                paths = await self._to_end(asked.destination, asked.traffic.port)
        except PathUnknown as error:
            checks = tuple(FixedCheck(direction, None, str(error)) for direction in (EGRESS, INGRESS))
            paths = [self._path(places.outside(End(), ""), None)._replace(checks=checks)]
        return Route(self._source, paths, self._services)

    def _path(self, destination: Place, port: int | None) -> Path:
        return Path(destination, self._asked.traffic._replace(port=port))

    def _forwarding(self, version: int) -> Forwarding:
        return Forwarding(self._topology, self._source.in_family(version))

    def _family(self, versions: list[int], text: str, namespace: str = "") -> int:
        """Return the destination's first IP family that the source has. ``text`` names the destination, an
        object of ``namespace``."""
        own = {each.version for each in self._source.side.end.addresses}
        for version in versions:
            if version in own:
                return version
        source = self._asked.source.ip or self._source.text
        raise NotFound(f"{source} and {text} have no addresses of one family", namespace)

    async def _to_end(self, end: ConnectionEnd, port: int | None) -> list[Path]:
        place = await self._topology.place(end)
        if name := place.side.end.name:
            return await self._to_name(self._path(place, port), name)
        version = self._family([each.version for each in place.side.end.addresses], end.ip or place.text)
        place = place.in_family(version)
        if end.node and (ip := (node := await self._topology.node(end.node)).primary_ip(version)):
            place = place.with_end(node.end_at(ip))
        path, forwarding = self._path(place, port), self._forwarding(version)
        if to_ip(place.side.end.addresses[0]).is_multicast:
            return [await multicast.to_group(forwarding, path, version)]
        if (service := self._asked.service) is not None:  # the caller has chosen the endpoint
            key = service.namespace or "default", service.name
            path = path.to(place.with_end(place.side.end._replace(service=key)), port)
        elif place.is_node and port:
            return await self._to_node(path, forwarding)
        elif not place.in_cluster:
            address = str(to_ip(place.side.end.addresses[0]))
            if frontend := frontends.at_address(self._table, address, path.traffic):
                return await self._to_frontend(frontend, place, self._asked.entry_node)
            if host := await self._own_host_at(address):
                path = path.step(f"{address} is an address of {host.text}")
                return await self._to_node(path.to(host, port), forwarding)
            if any(address in each.cluster_ips for each in self._table.at(address)):
                return [path.check(FixedCheck(INGRESS, False, "no Service has this port at this address"))]
        return [await forwarding.direct(path)]

    async def _own_host_at(self, address: str) -> Place | None:
        """Return the source's Node if its agent reports that the host has the address."""
        if not self._source.in_cluster:
            return None
        node = await self._topology.node(self._source.node)
        if address not in node.settings.host_addresses:
            return None
        return node.place.with_end(node.end_at(ip_address(address)))

    async def _to_name(self, path: Path, name: str) -> list[Path]:
        if (match := _SERVICE_NAME.fullmatch(name)) and (match[2], match[1]) in self._table.objects:
            return await self._to_service((match[2], match[1]), path.traffic.port or "")
        if frontend := frontends.at_address(self._table, name, path.traffic):
            self._family([frontend.version], name)
            return await self._to_frontend(frontend, path.destination, self._asked.entry_node)
        return [await Forwarding(self._topology, self._source).direct(path)]

    async def _to_node(self, path: Path, forwarding: Forwarding) -> list[Path]:
        place, source = path.destination, self._source
        node, ip = await self._topology.node(place.node), to_ip(place.side.end.addresses[0])
        frontend = frontends.at_node_port(self._table, path.traffic, ip.version)
        if node.settings.proxy_all:
            ranges = node.settings.node_port_addresses
            is_gateway = ip == node.gateway_ip(ip.version) != node.transport_ip(ip.version)
            if is_gateway or (ranges and not in_ranges(ip, ranges)):
                frontend = None
        else:  # kube-proxy lets a Service use a Node's address
            frontend = frontend or frontends.at_address(self._table, str(ip), path.traffic)
        if frontend is not None:
            return await self._to_frontend(frontend, place, node.name)
        forwarded = await hostports.find(self._topology, node.name, str(ip), path.traffic)
        if forwarded is None or not forwarded[0].in_family(ip.version).side.end.addresses:
            return [await forwarding.direct(path)]
        if source.text != place.text:
            path = await forwarding.leave(path)
        if source.node != node.name:
            path = await forwarding.guard_tunnels(path)
        path = path.step(f"{place.text} forwards port {path.traffic.port} (hostPort or NodePortLocal)")
        path = path.to(forwarded[0].in_family(ip.version), forwarded[1])
        if source.text == place.text:
            return [forwarding.from_own_node(path)]
        if source.pod and source.node == node.name:
            path = await forwarding.leave(path)  # it passes Open vSwitch a second time
        return [await forwarding.arrive(path, await forwarding.source_addresses(place))]

    async def _to_service(self, key: tuple[str, str], port: int | str) -> list[Path]:
        service = self._table.objects.get(key)
        if service is None:
            raise NotFound(f"spec.service: there is no Service {'/'.join(key)}")
        self._services.append(key)
        if service.spec.type == "ExternalName":
            if len(self._services) > MAX_ALIASES:
                raise bad_request(f"spec.service: more than {MAX_ALIASES} ExternalName Services form a chain")
            number = port if isinstance(port, int) else self._port(service, port).port if port else None
            return await self._to_end(ConnectionEnd(fqdn=service.spec.external_name), number)
        if not service.cluster_ips:
            return await self._to_headless(service, port)
        address = self._asked.frontend.ip if self._asked.frontend else ""
        families = [6 if ":" in ip else 4 for ip in service.cluster_ips if address in ("", ip)]
        if not families:
            raise NotFound(f"spec.frontend.ip: {address} is not a ClusterIP of the Service", key[0])
        version = self._family(families, frontends.describe(service), key[0])
        frontend, *external = frontends.of_port(service, self._port(service, port), version)
        if external and not address and not self._source.in_cluster:
            frontend = external[0]
        ip = next(parse_ips([frontend.address], version), None)
        end = End(addresses=(to_address(ip) if ip else Address(version, 0),))
        place = places.outside(end, frontends.describe(service))
        return await self._to_frontend(frontend, place, self._asked.entry_node)

    async def _to_frontend(self, frontend: Frontend, place: Place, entry_node: str) -> list[Path]:
        self._services.append(frontend.service.key)
        port = frontend.port
        path = self._path(place, port.node_port if frontend.kind is Kind.NODE_PORT else port.port)
        if not frontend.is_external and not self._source.in_cluster:
            path = path.step("the source is assumed to have a route to ClusterIPs")
        if not frontend.is_external and (host := await self._own_host_at(frontend.address)):
            settings = (await self._topology.node(host.node)).settings
            if not frontend.is_balanced_by_antrea(settings, self._source.pod is not None):
                path = path.step(
                    "the host has this ClusterIP, and is assumed to serve it, as a DNS cache does"
                )
                return [await self._forwarding(frontend.version).direct(path.to(host, port.port))]
        endpoints = await backends.fetch(self._topology, frontend.service, port, frontend.version)
        balancing = Balancing(self._forwarding(frontend.version), frontend, endpoints)
        return await balancing.paths(path, entry_node)

    async def _to_headless(self, service: Service, port: int | str) -> list[Path]:
        """Return a direct path to each ready endpoint of a headless Service.

        DNS returns the endpoints' addresses, so a port number is not translated.
        """
        named = self._port(service, port) if isinstance(port, str) and (port or service.spec.ports) else None
        number = port if isinstance(port, int) else None
        start = self._path(places.outside(End(), frontends.describe(service)), number)
        start = start.step(f"{frontends.describe(service)} is headless: clients connect to its endpoints")
        for version in sorted({each.version for each in self._source.side.end.addresses}):
            if found := backends.ready(await backends.fetch(self._topology, service, named, version)):
                forwarding = self._forwarding(version)
                return [
                    await forwarding.direct(start.to(each.place, each.port or number))
                    async for each in paced(found)
                ]
        return [start.check(NO_ENDPOINT)]

    def _port(self, service: Service, port: int | str) -> ServicePort:
        protocol, ports = self._asked.traffic.protocol, service.spec.ports or ()
        found = [each for each in ports if each.protocol == protocol and port in ("", each.port, each.name)]
        if len(found) == 1:
            return found[0]
        listed = ", ".join(f"{each.port}/{each.protocol.lower()}" for each in ports) or "none"
        missing = f"port {port}" if port else "single port"
        raise NotFound(
            f"{frontends.describe(service)} has no {missing} for {protocol}: its ports are {listed}",
            service.key[0],
        )
