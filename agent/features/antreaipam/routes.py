"""Route the Node's own traffic for local pool Pods, such as kubelet's probes, through the gateway port."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_network

from pyroute2 import IPRoute

from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange
from agent.host.dump import MAIN, read_table
from agent.host.gateway import link_index
from agent.host.hostwatch import HostSubscription
from agent.host.route_batch import Route
from agent.host.routes import change_route
from agent.net.model import IPAddress
from runtime.workqueue import ReconcileLoop

PROTOCOL = 96  # next to those of the routes to other Nodes and to Services


class PodRoutes:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self.loop = ReconcileLoop(
            "bridging-routes", self._reconcile, expected=(LookupError, OSError), resync=60
        )
        self._watched = agent.host.watch.follow(HostSubscription(self.loop.trigger_now, routes=PROTOCOL))
        agent.interfaces.subscribe(self._on_interface)

    def _on_interface(self, change: InterfaceChange) -> None:
        if change.interface.subnet is not None:
            self.loop.trigger_now()

    async def _reconcile(self) -> None:
        agent = self._agent
        ips = [pod.ips[0] for pod in agent.interfaces if pod.subnet is not None]
        gateway = await agent.host.run(lambda ipr: set_routes(ipr, agent.node.gateway_name, ips))
        self._watched.links = frozenset({gateway})


def set_routes(ipr: IPRoute, gateway_name: str, ips: Collection[IPAddress]) -> int:
    """Keep exactly the host routes to ``ips``, and return the gateway's link index."""
    gateway = link_index(ipr, gateway_name)
    desired = {ip_network(ip) for ip in ips}
    present = {route.destination for route in read_table(4, MAIN, PROTOCOL) if route.device == gateway}
    for command, destinations in (("del", present - desired), ("replace", desired - present)):
        for destination in destinations:
            change_route(ipr, command, Route(destination, None, gateway), gateway, PROTOCOL)
    return gateway
