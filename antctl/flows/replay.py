"""Evaluate recorded flows in the exact model, including those of Pods that no longer exist."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cache
from ipaddress import ip_address
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from antctl.api.session import Session
from antctl.flows.cluster import Cluster, Object
from antctl.repository.cluster import Forbidden, disabled_gates, list_objects
from antctl.repository.kinds import BY_NAME, KINDS, PODS
from apis.flow import words
from apis.flow.domains import is_domain_name
from apis.flow.query import HIDDEN
from apis.flow.record import Flow
from apis.flow.workloads import workload_name
from apis.kubernetes.core import Pod, PodIP, PodSpec, PodStatus
from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.meta import ObjectMeta
from computation.pods import ENDED
from computation.reachability import dimensions
from computation.reachability.building import build
from computation.reachability.dimensions import DESTINATION, SOURCE
from computation.reachability.members import NODE, OTHER_ADDRESSES, POD, Member
from computation.reachability.rules import INGRESS, Net
from computation.reachability.sets import ALL, NONE, ConnectionSet
from computation.reachability.snapshot import Snapshot
from computation.reachability.words import reason

_ENDS: Final = (SOURCE, DESTINATION)


class Surroundings(NamedTuple):
    """The objects that decide about a Namespace's flows, as far as the user may read them."""

    policies: list[Any]  # of the Namespace and of the cluster
    others: list[Any]


def read_surroundings(
    session: Session, cluster: Cluster, namespace: str, flows: Sequence[Flow]
) -> Surroundings:
    """Read the objects, and add the Pods that only the flows show. Raises CommandError."""
    found = Surroundings([], list(_pods(cluster, namespace, flows)))
    disabled = disabled_gates(session, [])
    for kind in KINDS:
        if kind is not PODS and kind.gate not in disabled:
            with suppress(Forbidden):
                for each in list_objects(session, kind, [], namespace if kind.namespaced else ""):
                    (found.policies if isinstance(each.metadata, PolicyMeta) else found.others).append(each)
    return found


def decode_policy(manifest: Object) -> Any:
    kind = BY_NAME[manifest["apiVersion"].partition("/")[0], manifest["kind"]]
    return kind.codec.object(msgspec.json.encode(manifest))


class Replay:
    """A model in which all ``policies`` are enforced, also the staged ones. May raise TooComplex."""

    def __init__(self, policies: Iterable[Any], others: Iterable[Any]) -> None:
        enforced = [replace(each, metadata=replace(each.metadata, annotations=None)) for each in policies]
        snapshot = Snapshot([*others, *enforced])
        self.pods = snapshot.pods
        (self.model,) = build([snapshot])
        self._allowed = cache(self.model.allowed)
        self._machines = {each.address: each for each in self.model.class_of if each.address}

    def ends(self, flow: Flow) -> tuple[Member, Member] | None:
        """Return the flow's source and destination, or None if it has no port or a Pod is not known."""
        source, destination = (
            Member(POD, getattr(flow, f"{end}_pod_namespace"), name)
            if (name := getattr(flow, f"{end}_pod_name"))
            else self._machines.get(getattr(flow, f"{end}_ip"), OTHER_ADDRESSES)
            for end in _ENDS
        )
        known = source in self.model.class_of and destination in self.model.class_of
        return (source, destination) if known and traffic_of(flow) else None

    def allows(self, flow: Flow) -> bool | None:
        """Return whether the flow is allowed, or None if that depends on something that was not recorded."""
        if not (located := self._locate(flow)):
            return None
        source, destination, connections = located
        allowed = dimensions.without_requests(self._allowed(destination)[source])
        return True if connections <= allowed else None if connections & allowed else False

    def denial(self, flow: Flow) -> str:
        """Return why the flow is certainly denied, or ""."""
        if self.allows(flow) is not False or not (located := self._locate(flow)):
            return ""
        witness = self.model.witness(*located)
        if witness.egress.allowed:
            return reason(witness.ingress, "the destination")
        return reason(witness.egress, "the source")

    def _locate(self, flow: Flow) -> tuple[int, int, ConnectionSet] | None:
        ends = self.ends(flow)
        if ends is None or ends[0] == ends[1]:  # policies stop no connection of a Pod to itself
            return None
        if ends[0].kind == NODE and ends[0].name == flow.destination_node_name:  # nor from its Node
            return None
        connections = traffic_of(flow) & dimensions.FROM_CLIENT_PORTS & (domain_of(flow) or ALL)
        connections &= address_of(flow, SOURCE) & address_of(flow, DESTINATION)
        source, destination = (self.model.class_of[each] for each in ends)
        connections &= self.model.possible(destination, INGRESS)[source]
        return (source, destination, connections) if connections else None


def traffic_of(flow: Flow) -> ConnectionSet:
    if flow.protocol_identifier not in words.WITH_PORTS or not flow.destination_transport_port:
        return NONE
    return dimensions.traffic(words.PROTOCOLS[flow.protocol_identifier], flow.destination_transport_port)


def address_of(flow: Flow, end: str) -> ConnectionSet:
    return with_address(end, getattr(flow, f"{end}_ip"))


def with_address(end: str, text: str) -> ConnectionSet:
    try:
        address = ip_address(text)
    except ValueError:
        return NONE
    return dimensions.in_networks(end, [Net(address.version, int(address), int(address))])


def domain_of(flow: Flow) -> ConnectionSet:
    name = flow.destination_domain_name
    return dimensions.to_domain(name) if is_domain_name(name) else NONE


def _pods(cluster: Cluster, namespace: str, flows: Sequence[Flow]) -> Iterable[Pod]:
    """Return the Pods of the flows' Namespaces. In each, one Pod without labels stands for hidden ones."""
    addresses: dict[tuple[str, str], dict[bool, PodIP]] = defaultdict(dict)  # one of each family
    recorded = {}
    for flow in flows:
        for end in _ENDS:
            home, name, ip = (getattr(flow, f"{end}_{key}") for key in ("pod_namespace", "pod_name", "ip"))
            if name:
                addresses[home, name][":" in ip] = PodIP(ip)
                if (labels := {} if name == HIDDEN else cluster.labels(flow, end)) is not None:
                    recorded[home, name] = ObjectMeta(name, home, labels=labels)
    pods = {
        (home, name): msgspec.convert(pod, Pod)
        for home in {namespace, *(home for home, _ in addresses)}
        for name, pod in cluster.named("pods", home).items()
    }
    specs = {(home, workload_name(name)): pod.spec for (home, name), pod in pods.items()}
    for (home, name), metadata in recorded.items():
        pod = pods.get((home, name)) or Pod(metadata, specs.get((home, workload_name(name)), PodSpec()))
        if not pod.status.pod_ips or pod.status.phase in ENDED:
            pods[home, name] = replace(pod, status=PodStatus(pod_ips=tuple(addresses[home, name].values())))
    return pods.values()
