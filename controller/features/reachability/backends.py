"""The endpoints of a Service port, and those among them that a Node's proxy uses."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from typing import Final, NamedTuple

from apis.kubernetes.endpoints import can_serve, deduplicate, select_cluster, select_local
from apis.kubernetes.services import SERVICE_NAME_LABEL, EndpointSlice, Service, ServicePort, SliceEndpoint
from client.resources import ENDPOINT_SLICES
from computation.graph import Graph
from controller.features.reachability import places
from controller.features.reachability.paths import PathUnknown
from controller.features.reachability.places import Place
from controller.features.reachability.question import ConnectionEnd, ObjectName
from controller.features.reachability.source_ips import IPAddress
from controller.features.reachability.topology import NodeView, Topology, parse_ips, to_address
from runtime.pace import paced

MAX_PATHS: Final = 5000
MAX_SEARCHES: Final = 32  # endpoints that name no Pod or Node: each needs a search of all Pods


class Backend(NamedTuple):
    place: Place
    port: int
    endpoint: SliceEndpoint


async def fetch(
    topology: Topology, service: Service, port: ServicePort | None, version: int
) -> list[Backend]:
    """Return a Service port's endpoints that can serve, sorted by IP.

    An endpoint that the slices put on several Nodes is returned for each, because each prefers its own entry.
    Without ``port``, their port is 0. Raises PathUnknown.
    """
    namespace, name = service.key
    selector = f"{SERVICE_NAME_LABEL}={name}"
    entries: dict[tuple[IPAddress, int], list[SliceEndpoint]] = {}
    found: set[tuple[IPAddress, int]] = set()
    for part in await topology.fetch(ENDPOINT_SLICES, EndpointSlice, namespace, labelSelector=selector):
        numbers = {(each.name or "", each.protocol or "TCP"): each.port for each in part.ports or ()}
        number = numbers.get((port.name, port.protocol)) if port else 0
        async for endpoint in paced(part.endpoints or ()):
            for ip in parse_ips(endpoint.addresses[:1], version):
                if number is not None:
                    entries.setdefault((ip, number), []).append(endpoint)
                    if can_serve(endpoint):
                        found.add((ip, number))
        if len(found) > MAX_PATHS:
            raise PathUnknown(f"the Service has more than {MAX_PATHS} endpoints: ask about one of them")
    backends, searches = [], 0
    async for ip, number in paced(sorted(found, key=lambda key: (int(key[0]), key[1]))):
        by_node = deduplicate((each.node, each) for each in entries[ip, number])
        [endpoint] = deduplicate((ip, each) for each in by_node.values()).values()
        place = await topology.ask(_referenced_pod(topology.graph, endpoint, namespace, ip))
        place = place or places.remote(topology.graph, str(ip))
        if place is None:
            searches += not topology.inventory.node_at(str(ip))
            if searches > MAX_SEARCHES:
                raise PathUnknown(
                    f"more than {MAX_SEARCHES} endpoints of the Service name no Pod: ask about one of them"
                )
            place = await topology.place(ConnectionEnd(ip=str(ip)))
        backends += [Backend(place, number, each) for each in by_node.values()]
    return backends


def _referenced_pod(
    graph: Graph, endpoint: SliceEndpoint, namespace: str, ip: IPAddress
) -> Generator[None, None, Place | None]:
    target = endpoint.target_ref
    if target is None or target.kind != "Pod":
        return None
    pod = ObjectName(target.name, target.namespace or namespace)
    try:
        place = yield from places.find(graph, ConnectionEnd(pod=pod), "")
    except places.NotFound:
        return None
    return place.in_family(ip.version) if to_address(ip) in place.side.end.addresses else None


def ready(backends: Sequence[Backend]) -> list[Backend]:
    return [each for each in backends if each.endpoint.ready]


def select(backends: Sequence[Backend], node: NodeView, local_only: bool) -> Sequence[Backend]:
    """Apply the traffic policy and topology hints. Terminating endpoints are used if none is ready."""
    keyed = [((each.endpoint.addresses[0], each.port), each) for each in backends]
    found = deduplicate(((key, each.endpoint) for key, each in keyed), node.name)
    if local_only:
        used = select_local(found, node.name)
    else:
        used = select_cluster(found, node.name, node.zone, node.settings.node_hints)
    return [each for key, each in keyed if used.get(key) is each.endpoint]
