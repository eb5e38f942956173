"""Resolve a connection's source or destination against the policy graph."""

from __future__ import annotations

from collections.abc import Generator
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from apis.controlplane.v1beta2_pb2 import AddressGroup
from apiserver.errors import StatusError
from apiserver.resources import Object
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability.ends import Address, End
from computation.reachability.explaining import OUTSIDE, Side, side
from controller.features.reachability.question import ConnectionEnd, address_of


class NotFound(StatusError):
    """The source or destination of a review does not exist; returned to the client as BadRequest.

    ``namespace`` is set if the message describes an object of that Namespace.
    """

    def __init__(self, message: str, namespace: str = "") -> None:
        super().__init__(400, "BadRequest", message)
        self.namespace = namespace


class Place(NamedTuple):
    """A resolved source or destination. ``text`` describes it; ``node``, if any, enforces its policies."""

    side: Side
    text: str
    node: str = ""
    is_node: bool = False
    pod: Endpoint | None = None
    entity: str = ""  # NAMESPACE/NAME of an ExternalEntity
    endpoint: Endpoint | None = None  # of any kind
    cluster: str = ""  # the ID of the other cluster in which it is

    @property
    def in_cluster(self) -> bool:
        return self.is_node or self.pod is not None

    @property
    def namespace(self) -> str:
        """The Namespace of a Pod or an ExternalEntity, otherwise empty."""
        return self.pod.label_set.namespace.name if self.pod else self.entity.partition("/")[0]

    @property
    def reference(self) -> Object:
        """This Pod, Node, FQDN or IP in the API's ConnectionEnd format; empty if its address is unknown."""
        if self.pod is not None:
            return {"pod": {"namespace": self.namespace, "name": self.text.partition("/")[2]}}
        if self.is_node:
            return {"node": self.node}
        if self.side.end.name:
            return {"fqdn": self.side.end.name}
        version, number = self.side.end.addresses[0]
        return {"ip": str(IPv4Address(number) if version == 4 else IPv6Address(number))} if number else {}

    def with_end(self, end: End) -> Place:
        return self._replace(side=self.side._replace(end=end))

    def in_family(self, version: int) -> Place:
        addresses = tuple(each for each in self.side.end.addresses if each.version == version)
        return self.with_end(self.side.end._replace(addresses=addresses))


def outside(end: End, text: str) -> Place:
    """Return a source or destination to which no policy applies."""
    return Place(Side(end, OUTSIDE), text)


def service(graph: Graph, namespace: str, name: str, node: str) -> Generator[None, None, Place]:
    """Query the graph for the policies that are applied to a Service on a Node."""
    targets: set[str] = set()
    policies: dict[bytes, None] = {}
    endpoint = graph.applied_service(namespace, name, node)
    for selection in endpoint.label_set.selections if endpoint is not None else ():
        if selection.applied_to is not None:
            targets.add(selection.name)
            policies.update((each.body, None) for each in selection.applied_to.policies if not each.barred_by)
        yield
    return Place(
        Side(End(frozenset(targets)), policies), f"Service {namespace}/{name}", node, endpoint=endpoint
    )


def find(graph: Graph, end: ConnectionEnd, field: str) -> Generator[None, None, Place]:
    """Query the graph for a source or destination. Raises NotFound."""
    if end.pod is not None:
        namespace, name = end.pod.namespace or "default", end.pod.name
        endpoint = graph.pod(namespace, name)
        if endpoint is None:
            raise NotFound(f"{field}: there is no Pod {namespace}/{name}")
        if endpoint.address is None:
            raise NotFound(
                f"{field}: the Pod {namespace}/{name} has no address of its own: it has ended or not started "
                "yet, or uses the network of its Node (then ask about the Node)"
            )
        return Place(
            (yield from side(endpoint)),
            f"Pod {namespace}/{name}",
            endpoint.node,
            pod=endpoint,
            endpoint=endpoint,
        )
    if end.node:
        endpoint = graph.node(end.node)
        if endpoint is None:
            raise NotFound(f"{field}: there is no Node {end.node}")
        return Place(
            (yield from side(endpoint)), f"Node {end.node}", end.node, is_node=True, endpoint=endpoint
        )
    if end.fqdn:
        return Place(Side(End(name=end.fqdn.lower().rstrip(".")), OUTSIDE), end.fqdn)
    if end.cluster:
        return _remote_source(graph, end, field)
    address = address_of(end.ip, f"{field}.ip")
    return (yield from _with_address(graph, address, end.ip))


def _remote_source(graph: Graph, end: ConnectionEnd, field: str) -> Place:
    """Return a source in another cluster, with the address and label identity that its packets have here."""
    peer = graph.cluster_set.cluster(end.cluster)
    if peer is None:
        raise NotFound(f"{field}.cluster: {end.cluster} is not connected; see `antctl mc status`")
    address = Address.of(address_of(peer.nat_address or end.ip, f"{field}.ip"))
    identity = graph.cluster_set.id_of(end.label_identity) if end.label_identity else None
    text = f"{end.ip} of cluster {end.cluster}"
    return outside(End(addresses=(address,), identity=identity), text)._replace(cluster=end.cluster)


def remote(graph: Graph, ip: str) -> Place | None:
    """Return the place of an IP that is routed to another cluster, or None."""
    peer = graph.cluster_set.cluster_at(ip)
    if peer is None:
        return None
    end = End(addresses=(Address.of(address_of(ip, "ip")),), inside=True, identity=None)
    return outside(end, ip)._replace(cluster=peer.id)


def _with_address(graph: Graph, address: bytes, text: str) -> Generator[None, None, Place]:
    only = (Address.of(address),)
    owners = yield from graph.with_address(address)
    if not owners:
        return remote(graph, text) or Place(Side(End(addresses=only), OUTSIDE), text)
    found = yield from side(owners[0])
    kind, name = _name(owners[0])
    where = Side(found.end._replace(addresses=only), found.policies)
    pod, entity = owners[0] if kind == "Pod" else None, name if kind == "ExternalEntity" else ""
    return Place(where, f"{kind} {name}", owners[0].node, kind == "Node", pod, entity, owners[0])


def _name(endpoint: Endpoint) -> tuple[str, str]:
    (member,) = AddressGroup.FromString(endpoint.address or b"").groupMembers
    if member.HasField("node"):
        return "Node", member.node.name
    if member.HasField("pod"):
        return "Pod", f"{member.pod.namespace}/{member.pod.name}"
    return "ExternalEntity", f"{member.externalEntity.namespace}/{member.externalEntity.name}"
