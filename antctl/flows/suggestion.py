"""Generate NetworkPolicies for one Namespace that allow only the observed flows.

One policy isolates all its Pods, and one for each workload allows its peers and ports. Policies see a packet
after load balancing, and the next connection may go to another endpoint. So a flow through a Service allows
all of its endpoints, including any source NAT on the path to each.
"""

from __future__ import annotations

import ipaddress
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cache

from msgspec.structs import replace

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.flows.cluster import Cluster, Labels, Object, labels_of
from antctl.flows.excess import excess
from antctl.flows.labels import NAMING
from antctl.flows.policies import SUGGESTED, Domain, Peer, Port, WholeNamespace, manifests, replacement_notes
from antctl.flows.printing import note
from antctl.flows.query import ask
from antctl.flows.replay import Replay, decode_policy, read_surroundings
from antctl.flows.screening import objections
from antctl.flows.services import Services, Use
from antctl.flows.staged import StagedMarker
from antctl.flows.workloads import Workload, Workloads
from apis.flow import words
from apis.flow.domains import is_domain_name
from apis.flow.outcome import NOT_ESTABLISHED
from apis.flow.query import HIDDEN, MAX_LIMIT, FlowQuery
from apis.flow.record import Flow, FlowType
from computation.reachability.sets import TooComplex
from runtime.yamlwriting import dump

__all__ = ["SUGGESTED", "Peer", "Port", "Suggestion", "WholeNamespace", "suggest"]

_DNS_PORT = 53
_CLUSTER_NAME = re.compile(r"\.(svc|pod)(\.|$)")


def suggest(
    session: Session, query: FlowQuery, audit: bool, fqdn: bool = False, include_would_drop: bool = False
) -> str:
    """Return policy manifests that allow the observed flows. Notes go to stderr. Raises CommandError."""
    found = ask(session, replace(query, allowed=True, top="packets", limit=MAX_LIMIT))
    if found.more:
        raise CommandError(
            f"{query.namespace} has more than {len(found.items)} pairs of ends, and policies for a part of "
            "them would stop the others: take a shorter time (--since)"
        )
    cluster = Cluster(session)
    suggestion = Suggestion(cluster, query.namespace, found.items, fqdn)
    used = [each for each in found.items if each.outcome not in NOT_ESTABLISHED]
    for text in _unused_notes(found.items, used):
        note(text)
    try:
        if used:
            notes = _build(session, cluster, suggestion, used, include_would_drop)
            for text in dict.fromkeys(notes):
                note(text)
    except TooComplex as error:
        raise CommandError(
            f"the flows of {query.namespace} cannot be checked: {error}; simplify the policies"
        ) from None
    policies = suggestion.policies(audit)
    if len(policies) == 1:
        raise CommandError(
            f"no flow of {query.namespace} is known that a policy could allow, so it would stop everything: "
            f"see `antctl flows --namespace {query.namespace}`"
        )
    for text in replacement_notes(Cluster(session), query.namespace, policies):
        note(text)
    return dump(*policies)


def _unused_notes(flows: Sequence[Flow], used: Sequence[Flow]) -> list[str]:
    """Return a note for each pair of ends and port that has no established connection."""
    outcomes = defaultdict(set)
    for flow in flows:
        outcomes[_title(flow)].add(words.outcome(flow))
    return [
        f"{title} is left out: it was {' or '.join(sorted(outcomes[title]))}"
        for title in sorted(outcomes.keys() - set(map(_title, used)))
    ]


def _build(
    session: Session,
    cluster: Cluster,
    suggestion: Suggestion,
    flows: Sequence[Flow],
    include_would_drop: bool,
) -> list[str]:
    """Add the flows to the suggestion, check the result in the model, and return the notes."""
    namespace = suggestion.namespace
    existing, others = read_surroundings(session, cluster, namespace, flows)
    reasons = objections(StagedMarker(session, namespace), Replay(existing, others), flows)
    disputed = [(flow, reason) for flow, reason in zip(flows, reasons, strict=True) if reason]
    accepted = [flow for flow, reason in zip(flows, reasons, strict=True) if include_would_drop or not reason]
    for flow in accepted:
        suggestion.add(flow)
    policies = [decode_policy(each) for each in suggestion.policies(audit=False)]
    alone = Replay(policies, others)

    notes = []
    for flow, reason in disputed:
        if include_would_drop:
            notes.append(f"{_title(flow)} is included as requested, though it {reason}")
        elif alone.allows(flow):
            notes.append(f"{_title(flow)} is allowed by the rule for another flow, though it {reason}")
        else:
            notes.append(f"{_title(flow)} is left out: it {reason}")
    notes.sort()
    if disputed and not include_would_drop:
        notes.append("to allow all the flows above, add --include-would-drop")
    notes += suggestion.notes()
    if existing:  # an earlier Drop rule wins, and a Pass rule skips the fqdn rules
        together = Replay([*existing, *policies], others)
        for flow in accepted:
            if alone.allows(flow) and (denial := together.denial(flow)):
                notes.append(
                    f"{_title(flow)} has a rule, but a Drop, Reject or Pass rule comes first: {denial}"
                )
    unseen = excess(alone, namespace, accepted, suggestion.owner_name)
    return notes + [f"allowed, but not seen: {each}" for each in unseen]


class Suggestion:
    """Collects rules. Selectors also take the Pods of ``recorded`` into account, which may be gone."""

    def __init__(
        self, cluster: Cluster, namespace: str, recorded: Iterable[Flow] = (), fqdn: bool = False
    ) -> None:
        self._fqdn = fqdn
        self._recorded: dict[str, dict[str, Labels]] = defaultdict(dict)
        for flow in recorded:
            for end in ("source", "destination"):
                name = getattr(flow, f"{end}_pod_name")
                if name not in ("", HIDDEN) and (labels := cluster.labels(flow, end)) is not None:
                    self._recorded[getattr(flow, f"{end}_pod_namespace")][name] = labels
        self._cluster = cluster
        self.namespace = namespace
        self._rules: dict[tuple[Workload, str], dict[Peer, set[Port]]] = defaultdict(lambda: defaultdict(set))
        self._seen: set[Workload] = set()
        self._resolving: set[Workload] = set()  # those that were seen to query DNS
        self._notes: set[str] = set()
        self._services = Services(cluster, namespace)
        self._behind = cache(self._endpoints)
        self._workloads = cache(self._list_workloads)

    def add(self, flow: Flow) -> None:
        if flow.protocol_identifier not in words.WITH_PORTS or not flow.destination_transport_port:
            self._notes.add(
                f"{words.port(flow)} was seen and will be stopped: NetworkPolicies cannot name it"
            )
            return
        if _unconfirmed(flow):
            self._notes.add(
                f"{_title(flow)} is left out: "
                "nothing came back, and the other node has not said whether it let it in"
            )
            return
        source = self._peer(flow, "source")
        if source is None:
            return
        if _unheard(flow):
            self._notes.add(
                f"{_title(flow)} is allowed, though "
                "no server seems to listen there: remove it if that was a scan or a mistake"
            )
        is_dns = _DNS_PORT in (flow.destination_transport_port, flow.destination_service_port)
        if is_dns and isinstance(source, Workload) and source.namespace == self.namespace:
            self._resolving.add(source)
        protocol = words.PROTOCOLS[flow.protocol_identifier]
        sources = {source, *filter(None, [_cidr(flow.proxy_snat_ip)])}  # behind another node's NodePort
        uses = list(self._services.uses(flow))
        domain = None if uses else self._domain(flow)
        targets = {(domain or self._peer(flow, "destination"), flow.destination_transport_port)}
        for use in uses:
            targets |= self._behind(use)
            if use.frontend is not None:
                targets.add((_cidr(use.frontend[0]), use.frontend[1]))
            if use.external and use.service.metadata.namespace == self.namespace:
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
            if flow.destination_pod_namespace not in ("", self.namespace):
                targets.add((self._whole(flow.destination_pod_namespace), flow.destination_transport_port))
        for target, number in targets:
            if target is not None:
                port = protocol, number
                self._allow(source, "egress", target, port)
                for each in sources:
                    self._allow(target, "ingress", each, port)

    def policies(self, audit: bool) -> list[Object]:
        return manifests(self.namespace, self._rules, audit)

    def notes(self) -> list[str]:
        talking = {own for own, _ in self._rules}
        pods = self._cluster.named("pods", self.namespace)
        by_workload = {self._of(pod): pod for pod in pods.values()}
        said = set(self._notes)
        for workload, pod in by_workload.items():
            if isinstance(workload, Workload) and not any(own.selects(labels_of(pod)) for own in talking):
                name = pod["metadata"]["name"]
                said.add(f"no allowed flow of {self.namespace}/{name} was seen: it will be cut off")
        for workload in self._seen:
            if dict(workload.labels).keys().isdisjoint(NAMING):
                said.add(f"{workload} has no label such as {NAMING[0]}: check that it selects one workload")
        outward = {own: peers for (own, direction), peers in self._rules.items() if direction == "egress"}
        if not self._resolving:
            said.add("nothing was seen on port 53, so DNS there is not allowed")
        for own in outward.keys() - self._resolving:
            if any(isinstance(peer, Domain) for peer in outward[own]):
                said.add(f"{own} has fqdn rules, but its DNS queries were not seen: allow its DNS server")
        if self._cluster.forbidden:
            what = ", ".join(sorted(self._cluster.forbidden, key=lambda each: ("pods " not in each, each)))
            said.add(f"you may not list {what}: peers there are as the records have them")
        return sorted(said)

    def owner_name(self, namespace: str, pod: str, labels: Labels) -> str:
        return self._workloads(namespace).owner_name(pod, labels)

    def _allow(self, own: Peer, direction: str, peer: Peer, port: Port) -> None:
        if isinstance(own, Workload) and own.namespace == self.namespace:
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
        return self._workload(namespace, name, labels)

    def _workload(self, namespace: str, pod: str, labels: Labels) -> Workload | None:
        workloads = self._workloads(namespace)
        found = workloads.find(pod, labels)
        if found is None:
            self._notes.add(
                f"{namespace}/{workloads.owner_name(pod, labels)} is left out and its flows will be stopped: "
                f"no stable label identifies its Pods; give them one such as {NAMING[0]}"
            )
        return found

    def _domain(self, flow: Flow) -> Domain | None:
        """Return the name to allow instead of an external address. The Pod chose it, so it is untrusted."""
        name = flow.destination_domain_name
        if (
            flow.flow_type != FlowType.TO_EXTERNAL
            or flow.destination_pod_name
            or words.service(flow)
            or flow.destination_transport_port == _DNS_PORT  # must be reachable before any name is resolved
            or _CLUSTER_NAME.search(name)
        ):
            return None
        usable = is_domain_name(name) and "_" not in name  # the API rejects underscores
        if usable and self._fqdn:
            return Domain(name)
        if usable:
            self._notes.add("some addresses have domain names: add --fqdn to allow the names instead")
        elif self._fqdn:
            reason = "its name is not valid in a rule" if name else "no domain name was recorded"
            self._notes.add(f"{_title(flow)} is allowed by address: {reason}")
        return None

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

    def _of(self, pod: Object) -> Peer | None:
        if pod["spec"].get("hostNetwork"):  # no selector finds it
            return _cidr(pod.get("status", {}).get("podIP", ""))
        return self._workload(pod["metadata"]["namespace"], pod["metadata"]["name"], labels_of(pod))

    def _list_workloads(self, namespace: str) -> Workloads:
        pods = self._cluster.named("pods", namespace)
        present = {name: labels_of(pod) for name, pod in pods.items() if not pod["spec"].get("hostNetwork")}
        return Workloads(
            namespace, (self._recorded[namespace] | present).items(), self._cluster.owners(namespace)
        )


def _title(flow: Flow) -> str:
    return f"{words.source(flow)} → {words.destination_with_domain(flow)} {words.port(flow)}"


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
