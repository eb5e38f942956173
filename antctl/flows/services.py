"""Find the Service ports that a flow may have used, and all endpoints behind them.

A record names its Service only if a reporting Node balanced it. Otherwise, as with a headless Service or
another Node's NodePort, the Service is recognized by its addresses.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import cache, cached_property
from typing import NamedTuple

import msgspec

from antctl.flows.cluster import Cluster, Object
from apis.antrea.packetpath import PacketPath, of_agent
from apis.flow import words
from apis.flow.record import Flow
from apis.kubernetes.core import Node
from apis.kubernetes.services import SERVICE_NAME_LABEL, EndpointSlice, Service, ServicePort
from computation.nonpod_members import node_addresses


class Use(NamedTuple):
    """A Service port that a flow may have gone through.

    ``frontend`` is the Service's address and port if egress policies can see them, before balancing.
    ``external`` is true if the connection can enter a Node from outside Open vSwitch.
    """

    service: Service
    port: ServicePort
    frontend: tuple[str, int] | None = None
    external: bool = False


class Endpoint(NamedTuple):
    pod: Object | None
    address: str
    port: int


class Services:
    """Finds the Services that flows went through, and their endpoints. Methods raise CommandError."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._services = cache(self._list_services)
        self._slices = cache(self._list_slices)
        self._pods = cache(self._index_pods)
        self._members = cache(self._index_members)
        self.endpoints = cache(self._endpoints)
        self.node_addresses = cache(self._node_addresses)

    def uses(self, flow: Flow) -> Iterator[Use]:
        protocol, number = words.PROTOCOLS[flow.protocol_identifier], flow.destination_transport_port
        from_pod = bool(flow.source_pod_name)
        if flow.destination_service_port_name:
            yield from self._named(flow)
            return
        if not flow.destination_pod_name:
            frontend = flow.destination_ip, number
            found = self._frontends.get((*frontend, protocol))
            if not found and ("", number, protocol) in self._frontends and self._may_be_node(frontend[0]):
                found = self._frontends["", number, protocol]
            for service, port in found or ():
                yield Use(service, port, frontend, frontend[0] not in service.cluster_ips)
        members = self._members(flow.destination_pod_namespace or self._namespace)
        for service in members.get(flow.destination_pod_name or flow.destination_ip, ()):
            if service.spec.cluster_ip == "None":
                yield Use(service, ServicePort(protocol=protocol, port=number))
            elif not from_pod and (service.spec.type != "ClusterIP" or service.spec.external_ips):
                for port in service.spec.ports or ():
                    if port.protocol == protocol and any(
                        e.port == number for e in self.endpoints(service, port)
                    ):
                        yield Use(service, port, external=True)

    def is_node_port_local(self, flow: Flow) -> bool:
        """Return whether the flow used NodePortLocal, whose records name a Service but none of its ports."""
        namespace, _, name = flow.destination_service_port_name.partition("/")
        if "|" in name:
            return True
        service = self._services(namespace).get((namespace, name))
        return service is not None and all(port.name for port in service.spec.ports or ())

    def _named(self, flow: Flow) -> Iterator[Use]:
        key, _, port_name = flow.destination_service_port_name.partition(":")
        namespace, _, name = key.partition("/")
        service = self._services(namespace).get((namespace, name))
        if service is None:
            return
        address = flow.destination_service_ip or flow.destination_cluster_ip
        for port in service.spec.ports or ():
            if port.name != port_name:
                continue
            internal = address in service.cluster_ips
            if not flow.source_pod_name:
                yield Use(service, port, external=not internal)
            elif address and not self._is_balanced_at_source(service, port, address):
                yield Use(service, port, (address, flow.destination_service_port), external=not internal)
            else:
                yield Use(service, port)

    def _is_balanced_at_source(self, service: Service, port: ServicePort, address: str) -> bool:
        """Return whether every agent balances a Pod's connection before it evaluates egress policies."""
        load_balancers = [each.ip for each in service.status.load_balancer.ingress or ()]
        return all(
            settings.handles(service, port.protocol)
            and (
                address in service.cluster_ips
                or (settings.load_balancer_ips and address in load_balancers)
                or (settings.proxy_all and address in (service.spec.external_ips or ()))
            )
            for settings in self._settings
        )

    @cached_property
    def _settings(self) -> set[PacketPath]:
        """The agents' settings, or the defaults if the user may not read them."""
        agents = self._cluster.items("antreaagentinfos", "", "/apis/crd.antrea.io/v1beta1", optional=True)
        return set(filter(None, map(of_agent, agents))) or {PacketPath()}

    def _node_addresses(self, ipv6: bool) -> list[str]:
        """Return the addresses with which Nodes masquerade, in one IP family."""
        return [ip for node in self._nodes for ip in node_addresses(node) if (":" in ip) == ipv6]

    def _may_be_node(self, address: str) -> bool:
        listed = (each.address for node in self._nodes for each in node.status.addresses or ())
        return not self._nodes or address in listed

    @cached_property
    def _nodes(self) -> list[Node]:
        return msgspec.convert(self._cluster.items("nodes", "", optional=True), list[Node])

    @cached_property
    def _frontends(self) -> dict[tuple[str, int, str], list[tuple[Service, ServicePort]]]:
        """An index of Service ports by (address, port, protocol). The address of a NodePort is empty."""
        found = defaultdict(list)
        for service in (self._services("") or self._services(self._namespace)).values():
            addresses = [*service.cluster_ips, *(service.spec.external_ips or ())]
            addresses += [each.ip for each in service.status.load_balancer.ingress or () if each.ip]
            for port in service.spec.ports or ():
                for address, number in [*((each, port.port) for each in addresses), ("", port.node_port)]:
                    found[address, number, port.protocol].append((service, port))
        return dict(found)

    def _endpoints(self, service: Service, port: ServicePort) -> list[Endpoint]:
        """Return a Service port's endpoints, including unready ones and selected Pods that have no IP yet."""
        namespace, name = service.key
        headless = service.spec.cluster_ip == "None"  # DNS returns the endpoints, so the port stays the same
        selected = [] if headless else self._cluster.endpoints(f"{namespace}/{name}:{port.name}")
        found = [Endpoint(pod, "", number) for pod, number in selected]
        for part in self._slices(namespace).get(name, ()):
            numbers = {each.name or "": each.port for each in part.ports or ()}
            if number := port.port if headless else numbers.get(port.name):
                found += [Endpoint(pod, address, number) for pod, address in self._targets(part, namespace)]
        return found

    def _targets(self, part: EndpointSlice, namespace: str) -> Iterator[tuple[Object | None, str]]:
        for endpoint in part.endpoints or ():
            target = endpoint.target_ref
            pods = self._pods(target.namespace if target and target.namespace else namespace)
            for address in endpoint.addresses[:1]:
                yield pods.get(address) or self._pods(self._namespace).get(address), address

    def _list_services(self, namespace: str) -> dict[tuple[str, str], Service]:
        services = msgspec.convert(self._cluster.items("services", namespace), list[Service])
        return {each.key: each for each in services}

    def _list_slices(self, namespace: str) -> dict[str, list[EndpointSlice]]:
        found = defaultdict(list)
        for each in self._cluster.items(
            "endpointslices", namespace, "/apis/discovery.k8s.io/v1", optional=True
        ):
            name = (each["metadata"].get("labels") or {}).get(SERVICE_NAME_LABEL, "")
            found[name].append(msgspec.convert(each, EndpointSlice))
        return found

    def _index_pods(self, namespace: str) -> dict[str, Object]:
        """Return the Pods that have addresses of their own, by address."""
        return {
            entry["ip"]: pod
            for pod in self._cluster.named("pods", namespace).values()
            for entry in pod.get("status", {}).get("podIPs") or ()
            if not pod["spec"].get("hostNetwork")
            and pod["status"].get("phase") not in ("Succeeded", "Failed")
        }

    def _index_members(self, namespace: str) -> dict[str, set[Service]]:
        """Return the Services of each endpoint, by its Pod's name or else by its address."""
        found = defaultdict(set)
        for (_, name), service in self._services(namespace).items():
            for part in self._slices(namespace).get(name, ()):
                for pod, address in self._targets(part, namespace):
                    found[pod["metadata"]["name"] if pod else address].add(service)
        return found
