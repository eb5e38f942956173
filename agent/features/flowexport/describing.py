"""Add Pod, Service, policy and Egress metadata to flow records, as Antrea v2.7 does.

Only local Pods are named; the aggregator merges in the other Node's record.
"""

from __future__ import annotations

import functools
import socket
from collections.abc import Callable

from msgspec.structs import replace

from agent.core.providers import UsedEgress
from agent.datapath.pipeline.registers import EGRESS_NUMBER_MARK
from agent.features.flowexport.connection import Connection, Way, reverse
from agent.features.flowexport.history import Decision, Pod, Pods
from agent.features.flowexport.places import AddressClassifier, AddressKind
from apis.antrea.drops import DropReason
from apis.flow.record import Flow, FlowType, RuleAction

# Looks up a connection by its tuple in either direction, and returns both tuples.
Lookup = Callable[[Way], tuple[Way, Way] | None]

SIMILAR = 8192  # descriptions that are kept for the next connection


class Describer:
    def __init__(
        self,
        node: str,
        pods: Pods,
        places: AddressClassifier,
        host: Lookup = lambda _: None,
        egress: Callable[[bytes, bytes], UsedEgress | None] = lambda *_: None,
        node_port_local: Callable[[int, bytes, int], str] = lambda *_: "",
        domain_name: Callable[[Pod, bytes, float], str] = lambda *_: "",
        egress_by_number: Callable[[int], UsedEgress | None] = lambda _: None,
    ) -> None:
        """Set the sources of flow record metadata.

        ``host`` looks up a connection in the host's conntrack zone. ``egress`` returns the Egress for a
        source and destination. ``node_port_local`` returns the Service for a protocol, Pod IP and Node port.
        ``domain_name`` returns the name that a Pod had resolved to an address at a given time.
        """
        self._domain_name = domain_name
        self._node_port_local = node_port_local
        self._node = node
        self._pods = pods
        self._places = places
        self._host = host
        self._egress = egress
        self._egress_by_number = egress_by_number
        self._shared = functools.lru_cache(SIMILAR)(self._names)

    def refresh(self) -> None:
        """Clear the metadata cache, because Services, Nodes or Egresses may have changed."""
        self._shared.cache_clear()

    def describe(
        self,
        connection: Connection,
        ingress: Decision | None,
        egress: Decision | None,
        from_host: bool = False,
        masked: Way | None = None,
        mark: int = 0,
    ) -> Flow | None:
        """Return a connection's record template, or None if it is not exported.

        ``from_host`` means that it entered through the gateway. ``masked`` is its reply tuple if OVS SNATed
        it. ``mark`` is its ct_mark. The template omits the source port unless the source was translated.
        """
        asked = first = connection.asked
        endpoint, port = connection.endpoint, connection.port
        if from_host:
            if found := self._host(reverse(asked)):  # NodePorts, NodePortLocal, kube-proxy
                first = found[0]
        elif endpoint == asked[3] and self._places.service(asked[0], endpoint, port):
            found = self._host(asked)
            if found is not None:
                _, endpoint, port, _, _ = found[1]
                if self._places.of(endpoint) is AddressKind.POD:
                    return None  # kube-proxy sends it through the bridge again, and then it counts
        protocol, source, source_port, frontend, frontend_port = first
        client = self._pods.at(source, connection.start)
        names = self._shared(
            protocol, source, frontend, frontend_port, endpoint, port, ingress, egress,
            client, self._pods.at(endpoint, connection.start),
            self._domain_name(client, frontend, connection.start) if client else "", mark,
        )  # fmt: skip
        if from_host and names is not None:
            seen_as = masked[3:] if masked else asked[1:3]
            if seen_as != (source, source_port):
                names = replace(names, source_transport_port=source_port)
                names.proxy_snat_ip, names.proxy_snat_port = _text(seen_as[0]), seen_as[1]
        return names

    def update_domain_name(self, connection: Connection) -> None:
        """Look up the name again, for a connection that was described before its DNS response was read."""
        _, source, _, destination, _ = connection.asked
        if connection.names is not None and (client := self._pods.at(source, connection.start)):
            name = self._domain_name(client, destination, connection.start)
            if name and name != connection.names.destination_domain_name:
                connection.names = replace(connection.names, destination_domain_name=name)

    def _names(
        self,
        protocol: int,
        source: bytes,
        frontend: bytes,
        frontend_port: int,
        endpoint: bytes,
        port: int,
        ingress: Decision | None,
        egress: Decision | None,
        client: Pod | None,
        server: Pod | None,
        domain_name: str,
        mark: int,
    ) -> Flow | None:
        origin = AddressKind.POD if client else self._places.of(source)
        target = AddressKind.POD if server else self._places.of(endpoint)
        kind = _kind(origin, target, bool(client), bool(server), bool(ingress or egress))
        if kind is None:
            return None
        flow = Flow(0, 0, 0, kind.value, _text(source), _text(endpoint), 0, port, protocol)
        if client:
            flow.source_pod_namespace, flow.source_pod_name, flow.source_pod_uid = client
            flow.source_node_name, flow.destination_domain_name = self._node, domain_name
        if server:
            flow.destination_pod_namespace, flow.destination_pod_name, flow.destination_pod_uid = server
            flow.destination_node_name = self._node
        service = self._places.service(protocol, frontend, frontend_port)
        if not service and server and frontend != endpoint:
            service = self._node_port_local(protocol, endpoint, frontend_port)
        if service or frontend != endpoint:
            flow.destination_service_ip = flow.destination_cluster_ip = _text(frontend)
            flow.destination_service_port, flow.destination_service_port_name = frontend_port, service
        if ingress:
            (
                flow.ingress_network_policy_type,
                flow.ingress_network_policy_namespace,
                flow.ingress_network_policy_name,
                flow.ingress_network_policy_rule_name,
                flow.ingress_network_policy_rule_action,
                flow.ingress_network_policy_uid,
            ) = ingress
        if egress:
            (
                flow.egress_network_policy_type,
                flow.egress_network_policy_namespace,
                flow.egress_network_policy_name,
                flow.egress_network_policy_rule_name,
                flow.egress_network_policy_rule_action,
                flow.egress_network_policy_uid,
            ) = egress
        leaves = target in (AddressKind.OUTSIDE, AddressKind.NODE) and (
            egress is None or egress.action == RuleAction.ALLOW
        )
        is_strict_drop = egress is not None and not egress.policy and egress.rule == DropReason.STRICT_EGRESS
        if (leaves or is_strict_drop) and (
            used := self._egress_by_number(EGRESS_NUMBER_MARK.extract(mark)) or self._egress(source, endpoint)
        ):
            flow.egress_name, flow.egress_ip, flow.egress_node_name = used.name, used.ip, used.node
            flow.egress_uid = used.uid
        return flow


def _kind(
    origin: AddressKind, target: AddressKind, from_here: bool, to_here: bool, decided: bool
) -> FlowType | None:
    if target is not AddressKind.POD:
        return FlowType.TO_EXTERNAL if from_here and (decided or target is not AddressKind.GATEWAY) else None
    if origin in (AddressKind.NODE, AddressKind.OUTSIDE):
        return FlowType.FROM_EXTERNAL
    if from_here and to_here:
        return FlowType.INTRA_NODE
    return FlowType.INTER_NODE if from_here or to_here else None


@functools.lru_cache(SIMILAR)
def _text(address: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(address) == 4 else socket.AF_INET6, address)
