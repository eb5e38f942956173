"""Follow a packet through a Service, to each endpoint that it can be balanced to.

A Pod or a Node is balanced on its own Node, unless it connects to another Node's NodePort. Then it arrives
there like an external client. agent/features/proxy/service_nat.py has the rules for source NAT.
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from apis.antrea.drops import DropReason
from apis.kubernetes.endpoints import entry_nodes
from computation.reachability.ends import Address, End
from computation.reachability.explaining import Side
from computation.reachability.rules import INGRESS
from controller.features.reachability import backends, places
from controller.features.reachability.arrival import Arrivals
from controller.features.reachability.backends import MAX_PATHS, Backend
from controller.features.reachability.forwarding import Forwarding
from controller.features.reachability.frontends import Frontend, Kind
from controller.features.reachability.paths import Drop, FixedCheck, Path, PathUnknown, PolicyCheck
from controller.features.reachability.places import Place
from controller.features.reachability.topology import NodeView, in_ranges, to_address, to_ip
from runtime.pace import Pace

VIRTUAL_IP: Final = {4: ip_address("169.254.0.253"), 6: ip_address("fc01::aabb:ccdd:eeff")}
EPHEMERAL_PORT: Final = 50000  # stands for the port to which a reply goes
NO_ENDPOINT: Final = Drop.of(INGRESS, "the Service has no ready endpoint", DropReason.NO_ENDPOINT)
NO_LOCAL_ENDPOINT: Final = Drop.of(
    INGRESS,
    "the Service's traffic policy is Local, and it has no ready endpoint on that Node",
    DropReason.NO_ENDPOINT,
)
OUT_OF_RANGE: Final = Drop.of(
    INGRESS, "the source is not in the loadBalancerSourceRanges of the Service", DropReason.SOURCE_RANGE
)
HAIRPIN: Final = FixedCheck(
    INGRESS, True, "ingress policies do not apply to a Pod that is balanced to itself"
)


class Balancing:
    """Models how traffic from one source to one Service address is load-balanced. Methods raise
    PathUnknown.
    """

    def __init__(self, forwarding: Forwarding, frontend: Frontend, endpoints: Sequence[Backend]) -> None:
        self._forwarding = forwarding
        self._topology = forwarding.topology
        self._source = forwarding.source
        self._frontend = frontend
        self._endpoints = endpoints
        self._pace = Pace()

    async def paths(self, path: Path, entry_node: str) -> list[Path]:
        """Extend a path that ends at a Service address into one path for each possible endpoint.

        ``entry_node`` receives the connection if the source's own Node does not balance it. If it is empty,
        any Node may.
        """
        source, frontend = self._source, self._frontend
        own = await self._topology.node(source.node) if source.in_cluster else None
        elsewhere = frontend.kind is Kind.NODE_PORT and entry_node != source.node
        if own is not None and not elsewhere and not self._is_proxied(own):
            return await self._from_own_node(path, own)
        path = await self._forwarding.guard_tunnels(await self._forwarding.leave(path))
        path, clients = await self._forwarding.translate(path)
        if not clients:
            return [path]
        if not self._admits(clients):
            return [path.step(frontend.text).check(OUT_OF_RANGE)]
        found: list[Path] = []
        for name in [entry_node] if entry_node else self._entry_nodes():
            node = await self._topology.node(name)
            if self._is_proxied(node):
                found += await self._from_proxy(path, node)
            else:
                found += await self._balance(path, node, clients, local_client=False)
            if len(found) > MAX_PATHS:
                raise PathUnknown(
                    f"there are more than {MAX_PATHS} paths: name the Node that receives the connection"
                )
        return found or [path.step(frontend.text).check(NO_ENDPOINT)]

    def _entry_nodes(self) -> list[str]:
        """Return the Nodes that may receive external traffic for the Service.

        With the traffic policy Local, a load balancer's health checks exclude Nodes without endpoints.
        """
        names = set(self._topology.inventory.nodes)
        if self._frontend.is_local:
            names &= entry_nodes(each.endpoint for each in self._endpoints)
        return sorted(names)

    def _is_proxied(self, node: NodeView) -> bool:
        ignored = node.settings.proxy_all and not node.settings.load_balancer_ips
        return self._frontend.kind is Kind.PROXY or (self._frontend.kind is Kind.LOAD_BALANCER and ignored)

    def _admits(self, clients: Arrivals) -> bool:
        ranges = self._frontend.source_ranges
        ips = (to_ip(address) for end in clients.values() for address in end.addresses)
        return not ranges or any(in_ranges(ip, ranges) for ip in ips)

    async def _from_proxy(self, path: Path, node: NodeView) -> list[Path]:
        frontend = self._frontend
        if not frontend.port.node_port:
            raise PathUnknown("it depends on an external load balancer that does not use a NodePort")
        node_port = frontend._replace(kind=Kind.NODE_PORT, address="")
        clients = {
            "an address that the load balancer chooses": End(addresses=(Address(frontend.version, 0),))
        }
        behind = Balancing(self._forwarding, node_port, self._endpoints)
        return await behind._balance(path.step(frontend.text), node, clients, local_client=False)

    async def _from_own_node(self, path: Path, node: NodeView) -> list[Path]:
        forwarding, frontend, source = self._forwarding, self._frontend, self._source
        by_antrea = frontend.is_balanced_by_antrea(node.settings, source.pod is not None)
        clients = admitted = forwarding.untranslated
        if source.is_node:
            clients = node.sending_from(node.gateway_ip(frontend.version))
            admitted = clients | node.sending_from(node.transport_ip(frontend.version))
        if source.pod and not by_antrea:  # the packet passes Open vSwitch before kube-proxy translates it
            path = await forwarding.leave(path)
        if source.is_node and by_antrea and frontend.kind is not Kind.NODE_PORT:
            path = await forwarding.leave(path)  # the Node's own NodePort counts as loopback traffic
            if frontend.is_external and source.side.policies and not frontend.is_tracked_by(node):
                peers = {frontend.address: path.destination.side.end}
                reply = path.traffic._replace(port=EPHEMERAL_PORT)
                remark = "this is the reply, which the Node does not track for external addresses"
                path = path.check(await forwarding.policies(INGRESS, source, peers, reply, remark))
        if not self._admits(admitted):
            return [path.step(frontend.text).check(OUT_OF_RANGE)]
        return await self._balance(path, node, clients, local_client=True)

    async def _balance(self, path: Path, node: NodeView, clients: Arrivals, local_client: bool) -> list[Path]:
        frontend = self._frontend
        by_antrea = frontend.is_balanced_by_antrea(node.settings, local_client and not self._source.is_node)
        if not by_antrea and not node.reported:
            raise PathUnknown(
                "it depends on AntreaProxy settings that an agent has not reported: "
                "check that the agents are running and up to date"
            )
        proxy = "AntreaProxy" if by_antrea else "kube-proxy (assumed to run with its defaults)"
        path = path.step(f"{proxy} on Node {node.name} balances {frontend.text}")
        local_only = frontend.is_local and not (local_client and frontend.is_external)
        service = await self._topology.ask(
            places.service(self._topology.graph, *frontend.service.key, node.name)
        )
        found = []
        for backend in backends.select(self._endpoints, node, local_only):
            place = backend.place
            if by_antrea:
                place = place.with_end(place.side.end._replace(service=frontend.service.key))
            onward = path.to(place, backend.port)
            if not by_antrea:
                found.append(await self._by_kube_proxy(onward, node, clients, local_client))
            elif local_client and self._source.pod:
                found.append(await self._from_pod(onward, node, service))
            else:
                found.append(await self._from_gateway(onward, node, service, clients, local_client))
            if self._pace.due():
                await self._pace.yield_to_loop()
        return found or [path.check(NO_LOCAL_ENDPOINT if local_only else NO_ENDPOINT)]

    async def _from_pod(self, path: Path, node: NodeView, service: Place) -> Path:
        forwarding = self._forwarding
        path = await forwarding.guard_tunnels(await forwarding.leave(path))
        if path.destination.text == self._source.text:
            return path.check(HAIRPIN)
        path = self._with_service_policies(path, node, service, forwarding.untranslated)
        return await forwarding.arrive(*await forwarding.translate(path))

    async def _from_gateway(
        self, path: Path, node: NodeView, service: Place, clients: Arrivals, from_node: bool
    ) -> Path:
        forwarding, endpoint = self._forwarding, path.destination
        same_node = endpoint.node == node.name
        if from_node and same_node and endpoint.pod:
            return forwarding.from_own_node(path)
        if not from_node:
            path = self._with_service_policies(path, node, service, clients)
        if same_node and endpoint.is_node:
            ip = VIRTUAL_IP[self._frontend.version]
            clients = {f"{ip} of AntreaProxy": End(addresses=(to_address(ip),))}
        elif not same_node:
            tunnelled = await forwarding.is_tunnelled(node, endpoint)
            if tunnelled and not from_node and self._frontend.uses_dsr(node.settings):
                path = _merge_policies(path, service)  # the endpoint's Node balances it again
            elif self._frontend.is_external or not tunnelled:
                clients = await forwarding.node_addresses(node, endpoint)
        return await forwarding.arrive(path, clients)

    def _with_service_policies(self, path: Path, node: NodeView, service: Place, clients: Arrivals) -> Path:
        """Add the policies that are applied to the Service. Only the balancing Node enforces them."""
        if not service.side.policies or not node.settings.proxy_all:
            return path
        if path.destination.pod and path.destination.node == node.name:
            return _merge_policies(path, service)
        if self._frontend.is_external:
            return path.check(PolicyCheck(INGRESS, service, clients, path.traffic))
        return path

    async def _by_kube_proxy(self, path: Path, node: NodeView, clients: Arrivals, local_client: bool) -> Path:
        forwarding, endpoint = self._forwarding, path.destination
        if local_client and self._source.is_node:
            return await forwarding.direct(path)
        if local_client:
            path = await forwarding.guard_tunnels(path)
        hairpin = local_client and endpoint.text == self._source.text
        masquerade = hairpin or (self._frontend.is_external and not self._frontend.is_local)
        same_node = endpoint.node == node.name
        if masquerade and not (same_node and endpoint.is_node):
            if same_node and node.settings.userspace_datapath and not node.settings.filters_masqueraded:
                reason = "the userspace datapath treats a masqueraded connection as the Node's own"
                return path.check(FixedCheck(INGRESS, True, reason))
            clients = await forwarding.node_addresses(node, endpoint)
        elif local_client:
            clients = await forwarding.source_addresses(endpoint, egresses=False)  # ClusterIPs bypass them
            if endpoint.pod and (same_node or await forwarding.is_tunnelled(node, endpoint)):
                path = await forwarding.leave(path)  # it passes Open vSwitch a second time
        return await forwarding.arrive(path, clients)


def _merge_policies(path: Path, service: Place) -> Path:
    """Return the path with the Service's policies added to those of the destination Pod.

    On the endpoint's Node, both are evaluated as one ordered list.
    """
    end, policies = path.destination.side
    side = Side(
        end._replace(targets=end.targets | service.side.end.targets), policies | service.side.policies
    )
    return path._replace(destination=path.destination._replace(side=side))
