"""Look up the Nodes, agent settings and other objects that one review needs, each at most once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from typing import Final, NamedTuple, TypeVar

import msgspec

from apis.antrea.packetpath import PacketPath, of_agent
from apis.kubernetes.core import Node
from apis.labels import ZONE_LABEL
from apiserver.resources import Object
from client.errors import ApiError, ConnectionFailed
from client.resources import AGENT_INFOS, Resource
from client.rest import RestClient
from computation.graph import Graph
from computation.nonpod_members import TRANSPORT_ANNOTATION
from computation.reachability.ends import Address, End
from controller.core.informers.batch_processor import Ask
from controller.features.reachability import places, source_ips
from controller.features.reachability.arrival import Arrivals
from controller.features.reachability.inventory import Inventory
from controller.features.reachability.paths import PathUnknown
from controller.features.reachability.places import Place
from controller.features.reachability.question import ConnectionEnd
from controller.features.reachability.source_ips import IPAddress
from runtime.pace import paced

MAX_AGENTS: Final = 16  # fetched for one review; further agents are assumed to share their configuration

T = TypeVar("T")


def to_ip(address: Address) -> IPAddress:
    return IPv4Address(address.number) if address.version == 4 else IPv6Address(address.number)


def to_address(ip: IPAddress) -> Address:
    return Address(ip.version, int(ip))


def parse_ips(texts: Iterable[str], version: int) -> Iterator[IPAddress]:
    """Yield the valid addresses of one family. A prefix length is ignored."""
    for text in texts:
        with suppress(ValueError):
            if (ip := ip_address(text.strip().partition("/")[0])).version == version:
                yield ip


def in_ranges(ip: IPAddress, cidrs: Iterable[str]) -> bool:
    for text in cidrs:
        with suppress(ValueError):
            if ip in ip_interface(text.strip()).network:
                return True
    return False


def _zone(node: Node) -> str:
    return (node.metadata.labels or {}).get(ZONE_LABEL, "")


class NodeView(NamedTuple):
    """A Node with its agent's datapath settings. ``reported`` is false if the defaults had to be assumed."""

    place: Place
    node: Node
    agent: Object
    settings: PacketPath
    reported: bool

    @property
    def name(self) -> str:
        return self.place.node

    @property
    def zone(self) -> str:
        return _zone(self.node)

    def primary_ip(self, version: int) -> IPAddress | None:
        addresses = sorted(self.node.status.addresses or (), key=lambda each: each.type != "InternalIP")
        return next(parse_ips((each.address for each in addresses), version), None)

    def transport_ip(self, version: int) -> IPAddress | None:
        annotation = (self.node.metadata.annotations or {}).get(TRANSPORT_ANNOTATION, "")
        return next(parse_ips(annotation.split(","), version), None) or self.primary_ip(version)

    def gateway_ip(self, version: int) -> IPAddress | None:
        if self.settings.traffic_mode == "networkPolicyOnly":
            return self.transport_ip(version)
        network = next(parse_ips(self.node.spec.pod_cidrs or [self.node.spec.pod_cidr], version), None)
        return network + 1 if network else None

    def is_on_link(self, ip: IPAddress) -> bool:
        return in_ranges(ip, self.agent.get("networkInfo", {}).get("transportInterfaceIPs") or ())

    def tunnels_to(self, other: NodeView, version: int) -> bool:
        if self.settings.traffic_mode != "hybrid":
            return self.settings.traffic_mode == "encap"
        if "networkInfo" not in self.agent:
            raise PathUnknown("it depends on the subnet of the Node that receives the connection: name it")
        ip = other.transport_ip(version)
        return ip is None or not self.is_on_link(ip)

    def end_at(self, ip: IPAddress | None) -> End:
        """Return the Node as a policy peer that uses the given IP.

        It is in no address group if that IP is not one of those that node selectors match.
        """
        end = self.place.side.end
        if ip is None:
            return end
        address = to_address(ip)
        groups = end.groups if address in end.addresses else frozenset()
        return end._replace(addresses=(address,), groups=groups)

    def sending_from(self, ip: IPAddress | None) -> Arrivals:
        return {f"{ip or 'an address'} of Node {self.name}": self.end_at(ip)}


class _List(msgspec.Struct):
    items: list[msgspec.Raw] | None = None


class Topology:
    def __init__(self, graph: Graph, ask: Ask, kube: RestClient, inventory: Inventory) -> None:
        self.graph = graph
        self.ask = ask
        self.kube = kube
        self.inventory = inventory
        self._nodes: dict[str, NodeView] = {}

    async def place(self, end: ConnectionEnd, field: str = "spec.destination") -> Place:
        """Resolve a source or destination. Raises NotFound."""
        if end.ip and not end.cluster and (name := self.inventory.node_at(str(ip := ip_address(end.ip)))):
            node = await self.node(name)
            seen = node.end_at(ip)
            if to_address(ip) not in node.place.side.end.addresses:  # a secondary address has its own groups
                secondary = await self.ask(places.find(self.graph, end, field))
                seen = seen._replace(groups=secondary.side.end.groups)
            return node.place.with_end(seen)
        return await self.ask(places.find(self.graph, end, field))

    async def node(self, name: str) -> NodeView:
        """Look up and cache a Node and its agent's settings. A Node that does not exist has no addresses."""
        if name not in self._nodes:
            try:
                place = await self.place(ConnectionEnd(node=name))
            except places.NotFound:
                place = places.outside(End(), f"Node {name}")._replace(node=name, is_node=True)
            if len(self._nodes) < MAX_AGENTS:
                agent = await source_ips.fetch(self.kube, AGENT_INFOS.path(), name)
            else:
                agent = {"metadata": next(iter(self._nodes.values())).agent.get("metadata", {})}
            settings = of_agent(agent)
            node = self.inventory.nodes.get(name) or Node()
            self._nodes[name] = NodeView(place, node, agent, settings or PacketPath(), settings is not None)
        return self._nodes[name]

    def zone_of(self, name: str) -> str:
        return _zone(self.inventory.nodes.get(name) or Node())

    async def fetch(self, resource: Resource, shape: type[T], namespace: str = "", **query: str) -> list[T]:
        """List objects from the Kubernetes API's cache. Raises PathUnknown."""
        path, query["resourceVersion"] = resource.path(namespace=namespace), "0"
        try:
            response = await self.kube.request("GET", path, query=query, timeout=source_ips.TIMEOUT)
            items = msgspec.json.decode(response.body, type=_List).items or ()
            return [msgspec.json.decode(item, type=shape) async for item in paced(items)]
        except (ApiError, ConnectionFailed, msgspec.DecodeError) as error:
            raise PathUnknown(
                f"antrea-controller cannot list {resource.plural}: check its ClusterRole, and try again"
            ) from error
