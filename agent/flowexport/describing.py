"""What the records of a connection say about it, by the rules of Antrea v2.7.

Only this node's pods are named: the aggregator joins that with what the other node says.
"""

from __future__ import annotations

import functools
import socket
from collections.abc import Callable

from msgspec.structs import replace

from agent.egress.model import UsedEgress
from agent.flowexport.connection import Connection, Way, reverse
from agent.flowexport.history import Decision, Pod, Pods
from agent.flowexport.places import Place, Places
from apis.flow.record import Flow, FlowType, RuleAction

# Finds a connection by one of its directions, and gives both.
Lookup = Callable[[Way], tuple[Way, Way] | None]

SIMILAR = 8192  # descriptions that are kept for the next connection


class Describer:
    def __init__(
        self,
        node: str,
        pods: Pods,
        places: Places,
        host: Lookup = lambda _: None,
        egress: Callable[[bytes, bytes], UsedEgress | None] = lambda *_: None,
    ) -> None:
        """``host``: in the host's own conntrack zone. ``egress``: from a pod to somebody outside."""
        self._node = node
        self._pods = pods
        self._places = places
        self._host = host
        self._egress = egress
        self._shared = functools.lru_cache(SIMILAR)(self._names)

    def refresh(self) -> None:
        """Services, nodes or Egresses may have changed."""
        self._shared.cache_clear()

    def describe(
        self,
        connection: Connection,
        ingress: Decision | None,
        egress: Decision | None,
        from_host: bool = False,
        masked: Way | None = None,
    ) -> Flow | None:
        """None: it is not exported. ``from_host``: it came by the gateway. ``masked``: its replies, where
        the bridge has given it another source. The source port is left out unless the host has changed it."""
        asked = first = connection.asked
        endpoint, port = connection.endpoint, connection.port
        if from_host:
            if found := self._host(reverse(asked)):  # NodePorts, NodePortLocal, kube-proxy
                first = found[0]
        elif endpoint == asked[3] and self._places.service(asked[0], endpoint, port):
            found = self._host(asked)
            if found is not None:
                _, endpoint, port, _, _ = found[1]
                if self._places.of(endpoint) is Place.POD:
                    return None  # kube-proxy sends it through the bridge again, and then it counts
        protocol, source, source_port, frontend, frontend_port = first
        names = self._shared(
            protocol, source, frontend, frontend_port, endpoint, port, ingress, egress,
            self._pods.at(source, connection.start), self._pods.at(endpoint, connection.start),
        )  # fmt: skip
        if from_host and names is not None:
            seen_as = masked[3:] if masked else asked[1:3]
            if seen_as != (source, source_port):
                names = replace(names, source_transport_port=source_port)
                names.proxy_snat_ip, names.proxy_snat_port = _text(seen_as[0]), seen_as[1]
        return names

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
    ) -> Flow | None:
        origin = Place.POD if client else self._places.of(source)
        target = Place.POD if server else self._places.of(endpoint)
        kind = _kind(origin, target, bool(client), bool(server), bool(ingress or egress))
        if kind is None:
            return None
        flow = Flow(0, 0, 0, kind.value, _text(source), _text(endpoint), 0, port, protocol)
        if client:
            flow.source_pod_namespace, flow.source_pod_name, flow.source_pod_uid = client
            flow.source_node_name = self._node
        if server:
            flow.destination_pod_namespace, flow.destination_pod_name, flow.destination_pod_uid = server
            flow.destination_node_name = self._node
        service = self._places.service(protocol, frontend, frontend_port)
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
        leaves = target is Place.OUTSIDE and (egress is None or egress.action == RuleAction.ALLOW)
        if leaves and (used := self._egress(source, endpoint)):
            flow.egress_name, flow.egress_ip, flow.egress_node_name = used.name, used.ip, used.node
        return flow


def _kind(origin: Place, target: Place, from_here: bool, to_here: bool, decided: bool) -> FlowType | None:
    if target is not Place.POD:
        return FlowType.TO_EXTERNAL if from_here and (decided or target is not Place.GATEWAY) else None
    if origin in (Place.NODE, Place.OUTSIDE):
        return FlowType.FROM_EXTERNAL
    if from_here and to_here:
        return FlowType.INTRA_NODE
    return FlowType.INTER_NODE if from_here or to_here else None


@functools.lru_cache(SIMILAR)
def _text(address: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(address) == 4 else socket.AF_INET6, address)
