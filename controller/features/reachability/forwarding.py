"""Follow a packet to an address that is not load-balanced: egress policies, source NAT, ingress policies."""

from __future__ import annotations

import asyncio

from apis.antrea.drops import DropReason
from apis.multicluster import guarded
from apiserver.resources import Object
from computation.reachability.ends import Traffic
from computation.reachability.rules import EGRESS, INGRESS
from controller.features.reachability import arrival, source_ips
from controller.features.reachability.arrival import Arrivals
from controller.features.reachability.paths import Drop, FixedCheck, Path, PolicyCheck
from controller.features.reachability.places import Place
from controller.features.reachability.topology import NodeView, Topology, in_ranges, to_ip
from runtime.pace import paced

OWN_ADDRESS = "its own address"
TUNNEL_PORT = Drop.of(
    EGRESS,
    "Nodes drop what Pods send to the port of their tunnels: "
    "use another port, or see allowTunnelPacketsFromPods in antrea-agent.conf",
    DropReason.TUNNEL_GUARD,
)
# Only the steps of a path name the Egress, because these reasons are never redacted.
STRICT_DROP = Drop.of(
    EGRESS,
    "the Pod's Egress has no working address, and drops the traffic (strictEnforcement)",
    DropReason.STRICT_EGRESS,
)
UNKNOWN_POD_RANGE = (
    "the Node takes the destination for an external host: add its range to podCIDRs in antrea-agent.conf"
)
STRANDED = FixedCheck(EGRESS, None, "the Pod's Egress has no working address, so the traffic may be lost")
UNREAD_EGRESS = FixedCheck(
    EGRESS,
    None,
    "it depends on an Egress that was not read: the request failed, "
    f"or more than {arrival.MOST_EGRESSES} select the Pod",
)


class Forwarding:
    """Models the policy checks and source NAT that traffic from one source meets, in one IP family."""

    def __init__(self, topology: Topology, source: Place) -> None:
        self.topology = topology
        self.source = source
        self.untranslated: Arrivals = {OWN_ADDRESS: source.side.end}
        self._egresses: dict[str, Object] | None = None  # those of the source, once they are fetched

    async def direct(self, path: Path) -> Path:
        if self.source.text == path.destination.text:
            reason = f"{self.source.text} always reaches itself"
            return path.check(FixedCheck(EGRESS, True, reason)).check(FixedCheck(INGRESS, True, reason))
        path = await self.guard_tunnels(await self.leave(path))
        if self.source.is_node and path.destination.pod and path.destination.node == self.source.node:
            return self.from_own_node(path)
        return await self.arrive(*await self.translate(path))

    def from_own_node(self, path: Path) -> Path:
        return path.check(FixedCheck(INGRESS, True, f"{self.source.text} always reaches its own Pods"))

    async def leave(self, path: Path) -> Path:
        """Append a check of the source's egress policies against the path's current destination."""
        peers = {path.destination.text: path.destination.side.end}
        return path.check(await self.policies(EGRESS, self.source, peers, path.traffic))

    async def guard_tunnels(self, path: Path) -> Path:
        """Deny a connection to a disconnected cluster, or a Pod's through the host to the tunnel port.

        Call it after any destination NAT on the Pod's own Node.
        """
        source, destination, traffic = self.source, path.destination, path.traffic
        if destination.cluster or (destination.pod and destination.node == source.node):
            return path
        to_api = traffic.protocol == "TCP" and traffic.port in guarded.API_PORTS
        is_guarded = (source.pod or (source.is_node and not to_api)) and not destination.pod
        for address in destination.side.end.addresses if is_guarded else ():
            if cluster := self.topology.graph.cluster_set.disconnected_at(str(to_ip(address))):
                reason = f"no tunnel leads to cluster {cluster}: run antctl mc status"
                return path.check(Drop.of(EGRESS, reason, DropReason.UNREACHABLE_CLUSTER))
        if not source.pod:
            return path
        node = await self.topology.node(source.node)
        if f"{traffic.port}/{traffic.protocol}" != node.settings.guarded_tunnel_port:
            return path
        if destination.pod and await self.is_tunnelled(node, destination):
            return path
        return path.check(TUNNEL_PORT)

    async def arrive(self, path: Path, sources: Arrivals) -> Path:
        """Append a check of the destination's ingress policies against the possible source addresses."""
        if cluster := path.destination.cluster:
            path = path.step(f"a gateway forwards the connection to cluster {cluster}")
            return path.check(FixedCheck(INGRESS, None, f"the policies of cluster {cluster} decide"))
        if not sources:  # an Egress has dropped the packet
            return path
        remark = ""
        if list(sources) != [OWN_ADDRESS]:
            remark = f"the {'Pod' if self.source.pod else 'connection'} arrives with {' or '.join(sources)}"
            path = path.step(f"the destination sees the source as {' or '.join(sources)}")
        return path.check(await self.policies(INGRESS, path.destination, sources, path.traffic, remark))

    async def policies(
        self, direction: str, subject: Place, peers: Arrivals, traffic: Traffic, remark: str = ""
    ) -> PolicyCheck | FixedCheck:
        if subject.is_node and subject.side.policies:
            settings = (await self.topology.node(subject.node)).settings
            if not settings.node_policies:
                reason = "policies for Nodes have no effect: the feature gate NodeNetworkPolicy is off"
                return FixedCheck(direction, True, reason)
            if f"{traffic.port}/{traffic.protocol}" in settings.exempt_ports:
                return FixedCheck(direction, True, "policies for Nodes never filter Antrea's own ports")
        return PolicyCheck(direction, subject, peers, traffic, remark)

    async def source_addresses(self, destination: Place, egresses: bool = True) -> Arrivals:
        """Return the source addresses that the destination may see after source NAT."""
        return (await self.translate(Path(destination, Traffic("TCP", None)), egresses))[1]

    async def translate(self, path: Path, egresses: bool = True) -> tuple[Path, Arrivals]:
        """Apply source NAT. Return the path, and the source addresses that its destination may see.

        There are none if an Egress drops the packet. Without ``egresses``, the packet bypasses them.
        """
        source, topology, destination = self.source, self.topology, path.destination
        end = destination.side.end
        if source.pod and destination.pod:
            if egresses and await self._takes_for_external(destination):
                dropped, sources = await self._leave_cluster(path, egresses)
                if not sources:
                    return dropped.step(UNKNOWN_POD_RANGE), sources
            return path, self.untranslated
        if not source.in_cluster or (source.is_node and end.name):
            return path, self.untranslated
        if source.is_node:
            return path, await self.node_addresses(await topology.node(source.node), destination)
        if destination.node == source.node or await self._in_pod_network(destination):
            return path, self.untranslated
        return await self._leave_cluster(path, egresses)

    async def _takes_for_external(self, pod: Place) -> bool:
        """Return whether the source's Node cannot tell from the Nodes' Pod CIDRs that this is a Pod."""
        node = await self.topology.node(self.source.node)
        if node.settings.traffic_mode != "networkPolicyOnly" or pod.node == node.name or pod.cluster:
            return False
        if not pod.side.end.addresses or (ip := to_ip(pod.side.end.addresses[0])).is_unspecified:
            return False
        async for each in paced(list(self.topology.inventory.nodes.values())):
            if in_ranges(ip, each.spec.pod_cidrs or [each.spec.pod_cidr]):
                return False
        return True

    async def _leave_cluster(self, path: Path, egresses: bool) -> tuple[Path, Arrivals]:
        """Like ``translate``, for a Pod's packet that its Node routes out of the Pod network."""
        source, topology, destination = self.source, self.topology, path.destination
        end = destination.side.end
        assert source.pod is not None
        origin = await topology.ask(arrival.origin(topology.graph, source.pod, source.side.end))
        names = origin.egresses if egresses and not (destination.is_node or destination.cluster) else []
        if end.name:
            note = "the Pod's Egresses are not evaluated for a domain name: ask about an address"
            return path.step(note) if names else path, self.untranslated
        node, ip = await topology.node(source.node), to_ip(end.addresses[0])
        if not names:
            return path, arrival.possible(origin, source_ips.ways(node.agent, {}, ip))
        if ip.is_unspecified:
            path = path.step("the address is not known, so Egresses with destinations are not evaluated")

        def in_zone(name: str) -> bool:
            return bool(node.zone) and topology.zone_of(name) == node.zone

        if self._egresses is None:
            self._egresses = await arrival.fetch_egresses(topology.kube, names)
        ways = await asyncio.to_thread(source_ips.ways, node.agent, self._egresses, ip, in_zone)
        if None in ways.egresses.values():
            path = path.check(UNREAD_EGRESS)
        elif name := ways.stranded:
            path = path.step(
                f"Egress {name} has no working IPv{ip.version} address: see `kubectl describe egress {name}`"
            ).check(STRICT_DROP if ways.dropped else STRANDED)
        return path, await topology.ask(arrival.with_owners(topology.graph, arrival.possible(origin, ways)))

    async def node_addresses(self, node: NodeView, destination: Place) -> Arrivals:
        """Return the source addresses that the Node's kernel may use for packets to the destination."""
        ip = to_ip(destination.side.end.addresses[0])
        gateway = node.sending_from(node.gateway_ip(ip.version))
        transport = node.sending_from(node.transport_ip(ip.version))
        if not await self._in_pod_network(destination):
            primary = node.sending_from(node.primary_ip(ip.version))
            return transport if node.is_on_link(ip) else primary | transport
        if not node.reported:
            return gateway | transport
        local = destination.node == node.name
        return gateway if local or await self.is_tunnelled(node, destination) else transport

    async def is_tunnelled(self, node: NodeView, destination: Place) -> bool:
        if destination.node == node.name or not await self._in_pod_network(destination):
            return False
        if node.settings.traffic_mode == "encap":
            return True
        version = destination.side.end.addresses[0].version
        return node.tunnels_to(await self.topology.node(destination.node), version)

    async def _in_pod_network(self, place: Place) -> bool:
        if not place.is_node:
            return place.pod is not None
        ip = to_ip(place.side.end.addresses[0])
        node = await self.topology.node(place.node)
        return ip == node.gateway_ip(ip.version) != node.transport_ip(ip.version)
