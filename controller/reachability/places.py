"""Who is meant by an end of a connection, as the computation knows it."""

from __future__ import annotations

from collections.abc import Generator
from typing import NamedTuple

from apis.controlplane.v1beta2_pb2 import AddressGroup
from apiserver.errors import bad_request
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability.ends import Address, End
from computation.reachability.explaining import OUTSIDE, Side, side
from controller.reachability.question import ConnectionEnd, address_of


class Place(NamedTuple):
    """``text`` names it in sentences. ``node`` enforces what applies to it ("": no Node does)."""

    side: Side
    text: str
    node: str = ""
    is_node: bool = False
    pod: Endpoint | None = None
    entity: str = ""  # NAMESPACE/NAME of an ExternalEntity


def find(graph: Graph, end: ConnectionEnd, field: str) -> Generator[None, None, Place]:
    """A question to the graph. Raises BadRequest for somebody whom policies do not know."""
    if end.pod is not None:
        namespace, name = end.pod.namespace or "default", end.pod.name
        endpoint = graph.pod(namespace, name)
        if endpoint is None:
            raise bad_request(f"{field}: there is no Pod {namespace}/{name}")
        if endpoint.address is None:
            raise bad_request(
                f"{field}: the Pod {namespace}/{name} has no address of its own: it has ended or not started "
                "yet, or uses the network of its Node (then ask about the Node)"
            )
        return Place((yield from side(endpoint)), f"Pod {namespace}/{name}", endpoint.node, pod=endpoint)
    if end.node:
        endpoint = graph.node(end.node)
        if endpoint is None:
            raise bad_request(f"{field}: there is no Node {end.node}")
        return Place((yield from side(endpoint)), f"Node {end.node}", end.node, is_node=True)
    if end.fqdn:
        return Place(Side(End(name=end.fqdn.lower().rstrip(".")), OUTSIDE), end.fqdn)
    address = address_of(end.ip, f"{field}.ip")
    return (yield from _with_address(graph, address, end.ip))


def _with_address(graph: Graph, address: bytes, text: str) -> Generator[None, None, Place]:
    only = (Address.of(address),)
    owners = yield from graph.with_address(address)
    if not owners:
        return Place(Side(End(addresses=only), OUTSIDE), text)
    found = yield from side(owners[0])
    kind, name = _name(owners[0])
    where = Side(found.end._replace(addresses=only), found.policies)
    pod, entity = owners[0] if kind == "Pod" else None, name if kind == "ExternalEntity" else ""
    return Place(where, f"{kind} {name}", owners[0].node, kind == "Node", pod, entity)


def _name(endpoint: Endpoint) -> tuple[str, str]:
    (member,) = AddressGroup.FromString(endpoint.address or b"").groupMembers
    if member.HasField("node"):
        return "Node", member.node.name
    if member.HasField("pod"):
        return "Pod", f"{member.pod.namespace}/{member.pod.name}"
    return "ExternalEntity", f"{member.externalEntity.namespace}/{member.externalEntity.name}"
