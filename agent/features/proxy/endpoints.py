"""Select the endpoints that this Node uses for a Service port, by the rule in apis.kubernetes.endpoints."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

import msgspec

from agent.core.services.objects import Port
from agent.core.services.slices import Slice, SliceEndpoint
from agent.features.proxy.model import Endpoint, Frontend
from agent.net.model import IPAddress
from apis.kubernetes.endpoints import deduplicate, select_cluster, select_local


class NodeTopology(msgspec.Struct, frozen=True):
    """This Node's name and zone, and the IPs of all Nodes."""

    node: str
    zone: str = ""  # empty if unlabeled
    node_ips: frozenset[IPAddress] = msgspec.field(default_factory=frozenset)
    same_node: bool = False  # whether hints for nodes count


Found = Mapping[tuple[IPAddress, int], SliceEndpoint]  # by address and port


def chosen(
    port: Port, version: int, frontends: Iterable[Frontend], slices: Collection[Slice], place: NodeTopology
) -> tuple[tuple[Endpoint, ...] | None, tuple[Endpoint, ...] | None]:
    """Return a port's cluster-wide and local endpoints, each None if unused.

    External frontends always need the former, because local clients ignore externalTrafficPolicy. DSR needs
    the latter, because the endpoint's Node sends the replies.
    """
    frontends = tuple(frontends)
    found = deduplicate(_entries(port, version, slices), place.node)
    cluster = local = None
    if any(each.external or not each.local_only for each in frontends):
        cluster = _endpoints(select_cluster(found, place.node, place.zone, place.same_node), place)
    if any(each.local_only or each.direct_return for each in frontends):
        local = _endpoints(select_local(found, place.node), place)
    return cluster, local


def _entries(
    port: Port, version: int, slices: Collection[Slice]
) -> Iterator[tuple[tuple[IPAddress, int], SliceEndpoint]]:
    """Yield a port's endpoints in one IP family, each with its address and target port."""
    name = port.name, port.protocol
    for part in slices:
        if part.version == version:
            for number in {each.port for each in part.ports if (each.name, each.protocol) == name}:
                for endpoint in part.endpoints:
                    yield (endpoint.ip, number), endpoint


def _endpoints(found: Found, place: NodeTopology) -> tuple[Endpoint, ...]:
    """Convert slice endpoints to ``Endpoint``s, sorted by IP and port."""
    return tuple(
        Endpoint(
            ip,
            port,
            local=each.node == place.node,
            remote=each.node not in ("", place.node) and ip not in place.node_ips,
            leaving=not each.ready,
        )
        for (ip, port), each in sorted(found.items(), key=lambda item: (int(item[0][0]), item[0][1]))
    )
