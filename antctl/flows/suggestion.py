"""Generate NetworkPolicies for one Namespace that allow only the observed flows.

One policy isolates all its Pods, and one for each workload allows its peers and ports. Policies see a packet
after load balancing, and the next connection may go to another endpoint. So a flow through a Service allows
all of its endpoints, including any source NAT on the path to each.
"""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from copy import deepcopy
from dataclasses import dataclass
from functools import cache

from msgspec.structs import replace

from antctl.errors import CommandError
from antctl.flows.cluster import Cluster, Object, labels_of
from antctl.flows.isolation import STAGED
from antctl.flows.printing import note
from antctl.flows.query import ask
from antctl.flows.services import Services, Use
from antctl.flows.workloads import Workload
from antctl.session import Session
from apis.flow import words
from apis.flow.query import HIDDEN, MAX_LIMIT, FlowQuery
from apis.flow.record import Flow, FlowType
from runtime.yamlwriting import dump


@dataclass(frozen=True)
class WholeNamespace:
    """A peer that covers an entire Namespace, used when the user may not read its Pods."""

    name: str


Peer = Workload | WholeNamespace | str  # or a CIDR
Port = tuple[str, int]
SUGGESTED = {"flow.antrea.io/suggested": "true"}


def suggest(session: Session, query: FlowQuery, audit: bool) -> str:
    """Return policy manifests that allow the observed flows. Notes go to stderr. Raises CommandError."""
    found = ask(session, replace(query, allowed=True, top="packets", limit=MAX_LIMIT))
    if found.more:
        raise CommandError(
            f"{query.namespace} has more than {len(found.items)} pairs of ends, and policies for a part of "
            "them would stop the others: take a shorter time (--since)"
        )
    suggestion = Suggestion(Cluster(session), query.namespace)
    for flow in found.items:
        suggestion.add(flow)
    policies = suggestion.policies(audit)
    for text in suggestion.notes() if found.items else ():
        note(text)
    if len(policies) == 1:
        raise CommandError(
            f"no flow of {query.namespace} is known that a policy could allow, so it would stop everything: "
            f"see `antctl flows --namespace {query.namespace}`"
        )
    return dump(*policies)


class Suggestion:
    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._rules: dict[tuple[Workload, str], dict[Peer, set[Port]]] = defaultdict(lambda: defaultdict(set))
        self._seen: set[Workload] = set()
        self._notes: set[str] = set()
        self._services = Services(cluster, namespace)
        self._behind = cache(self._endpoints)
        self._neighbours = cache(self._workloads)

    def add(self, flow: Flow) -> None:
        if flow.protocol_identifier not in words.WITH_PORTS or not flow.destination_transport_port:
            self._notes.add(
                f"{words.port(flow)} was seen and will be stopped: NetworkPolicies cannot name it"
            )
            return
        if _unconfirmed(flow):
            self._notes.add(
                f"{words.source(flow)} → {words.destination(flow)} {words.port(flow)} is left out: "
                "nothing came back, and the other node has not said whether it let it in"
            )
            return
        source = self._peer(flow, "source")
        if source is None:
            return
        if _unheard(flow):
            self._notes.add(
                f"{words.source(flow)} → {words.destination(flow)} {words.port(flow)} is allowed, though "
                "no server seems to listen there: remove it if that was a scan or a mistake"
            )
        protocol = words.PROTOCOLS[flow.protocol_identifier]
        sources = {source, *filter(None, [_cidr(flow.proxy_snat_ip)])}  # behind another node's NodePort
        targets = {(self._peer(flow, "destination"), flow.destination_transport_port)}
        uses = list(self._services.uses(flow))
        for use in uses:
            targets |= self._behind(use)
            if use.frontend is not None:
                targets.add((_cidr(use.frontend[0]), use.frontend[1]))
            if use.external and use.service.metadata.namespace == self._namespace:
                sources |= self._translated_sources(flow, use)
        service = words.service(flow)
        if flow.destination_service_ip and (not service or self._services.is_node_port_local(flow)):
            # Egress policies see the Node's address and port of a hostPort or NodePortLocal.
            targets.add((_cidr(flow.destination_service_ip), flow.destination_service_port))
        if service and not uses and f"services in {service.partition('/')[0]}" in self._cluster.forbidden:
            self._notes.add(
                f"you may not read the Service {service}: if it has endpoints on other ports, or ones that "
                "are not Pods, add those that were not seen"
            )
            if flow.destination_pod_namespace not in ("", self._namespace):
                targets.add((self._whole(flow.destination_pod_namespace), flow.destination_transport_port))
        for target, number in targets:
            if target is not None:
                port = protocol, number
                self._allow(source, "egress", target, port)
                for each in sources:
                    self._allow(target, "ingress", each, port)

    def policies(self, audit: bool) -> list[Object]:
        specs: dict[str, Object] = {}
        for (own, direction), peers in sorted(self._rules.items()):
            by_ports = defaultdict(list)
            for peer in sorted(peers, key=str):
                by_ports[tuple(sorted(peers[peer]))].append(self._written(peer))
            specs.setdefault(own.name, self._written(own))[direction] = [
                {
                    "from" if direction == "ingress" else "to": written,
                    "ports": [{"protocol": protocol, "port": number} for protocol, number in ports],
                }
                for ports, written in sorted(by_ports.items())
            ]
        specs["default-deny"] = {"podSelector": {}}  # last, or it stops everything while the rest is applied
        metadata = {"namespace": self._namespace, "labels": SUGGESTED}
        if audit:
            metadata["annotations"] = STAGED
        return [
            {
                "apiVersion": "networking.k8s.io/v1",
                "kind": "NetworkPolicy",
                "metadata": {"name": f"suggested-{name}", **deepcopy(metadata)},
                "spec": {**spec, "policyTypes": ["Ingress", "Egress"]},
            }
            for name, spec in specs.items()
        ]

    def notes(self) -> list[str]:
        said = set(self._notes)
        talking = {own for own, _ in self._rules}
        pods = self._cluster.named("pods", self._namespace)
        by_workload = {self._of(pod): name for name, pod in pods.items()}
        for workload, name in by_workload.items():
            if isinstance(workload, Workload) and workload not in talking:
                said.add(f"no allowed flow of {self._namespace}/{name} was seen: it will be cut off")
        for workload in self._seen:
            if not workload.labels:
                said.add(f"Pods without labels in {workload.namespace} cannot be told apart: label them")
        outward = [peers for (_, direction), peers in self._rules.items() if direction == "egress"]
        if not any(number == 53 for peers in outward for ports in peers.values() for _, number in ports):
            said.add("nothing was seen on port 53, so DNS there is not allowed")
        if self._cluster.forbidden:
            what = ", ".join(sorted(self._cluster.forbidden, key=lambda each: ("pods " not in each, each)))
            said.add(f"you may not list {what}: peers there are as the records have them")
        return sorted(said)

    def _allow(self, own: Peer, direction: str, peer: Peer, port: Port) -> None:
        if isinstance(own, Workload) and own.namespace == self._namespace:
            self._rules[own, direction][peer].add(port)
            self._seen.update(each for each in (own, peer) if isinstance(each, Workload))

    def _peer(self, flow: Flow, end: str) -> Peer | None:
        namespace, name = getattr(flow, f"{end}_pod_namespace"), getattr(flow, f"{end}_pod_name")
        if not name:
            return _cidr(getattr(flow, f"{end}_ip"))
        if name == HIDDEN:
            return self._whole(namespace)
        labels = self._cluster.labels(flow, end)
        if labels is None:
            self._notes.add(
                f"flows of {namespace}/{name} are left out: its labels are not known; "
                "the aggregator keeps them with recordContents.podLabels"
            )
            return None
        return Workload.of(namespace, labels)

    def _whole(self, namespace: str) -> WholeNamespace:
        self._notes.add(f"you may not see the Pods of {namespace}: all of them are allowed on the ports seen")
        return WholeNamespace(namespace)

    def _endpoints(self, use: Use) -> set[tuple[Peer | None, int]]:
        return {
            (self._of(each.pod) if each.pod else _cidr(each.address), each.port)
            for each in self._services.endpoints(use.service, use.port)
        }

    def _translated_sources(self, flow: Flow, use: Use) -> set[str]:
        """Return the Node addresses with which a client of an external address can reach the endpoints."""
        nodes = self._services.node_addresses(":" in flow.source_ip)
        in_cluster = flow.source_pod_name or flow.source_ip in nodes
        if use.service.spec.external_traffic_policy == "Local" and not in_cluster:
            return set()
        subject = f"clients of the Service {'/'.join(use.service.key)} can arrive with any Node's address"
        if nodes:
            self._notes.add(f"{subject}, so these are allowed: suggest again after adding a Node")
        else:
            self._notes.add(
                f"{subject}, and you may not list Nodes: add an ipBlock for their addresses and gateways, "
                "or some connections will be dropped"
            )
        return set(filter(None, map(_cidr, nodes)))

    @staticmethod
    def _of(pod: Object) -> Peer | None:
        if pod["spec"].get("hostNetwork"):  # no selector finds it
            return _cidr(pod.get("status", {}).get("podIP", ""))
        return Workload.of(pod["metadata"]["namespace"], labels_of(pod))

    def _workloads(self, namespace: str) -> set[Workload]:
        present = {
            Workload.of(namespace, labels_of(p)) for p in self._cluster.named("pods", namespace).values()
        }
        return present | {each for each in self._seen if each.namespace == namespace}

    def _written(self, peer: Peer) -> Object:
        if isinstance(peer, str):
            return {"ipBlock": {"cidr": peer}}
        if isinstance(peer, WholeNamespace):
            return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": peer.name}}}
        pods = {"podSelector": peer.selector(self._neighbours(peer.namespace))}
        if peer.namespace == self._namespace:
            return pods
        return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": peer.namespace}}, **pods}


def _unconfirmed(flow: Flow) -> bool:
    answered = flow.flow_end_seconds_from_destination_node or flow.reverse_packet_total_count
    return flow.flow_type == FlowType.INTER_NODE and not answered


def _unheard(flow: Flow) -> bool:
    """Return whether the flow got no reply, or only one as short as a TCP reset."""
    reset = 60 if ":" in flow.source_ip else 40
    short = flow.reverse_octet_total_count == reset * flow.reverse_packet_total_count
    return short and flow.packet_total_count > 0 and words.PROTOCOLS[flow.protocol_identifier] == "TCP"


def _cidr(address: str) -> str | None:
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return None
    return None if parsed.is_unspecified else f"{parsed}/{parsed.max_prefixlen}"
