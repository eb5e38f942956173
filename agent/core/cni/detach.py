"""CNI DEL. The order ensures that no flow refers to a port or address that has been released:

    link down → interface store → the Pod's own flows → conntrack → OVS port → veth → address

The link goes down first, because the datapath's cache outlives the flows: a cached flow could admit the Pod's
packet to tables that no longer have its rules.

Most of the time is the kernel's grace period for deleting a veth pair. In chained mode, the primary plugin
deletes the pair.
"""

from __future__ import annotations

import asyncio
from functools import partial

from agent.core.cni.dependencies import CNIDependencies, listed
from agent.core.cni.errors import CONFIG_INTERFACE_FAILURE, IPAM_FAILURE, CNIError
from agent.core.cni.locks import KeyedLocks
from agent.core.cni.naming import suffix
from agent.core.cni.requests import Request
from agent.host import links, veth
from agent.net.model import IPAddress, PodInterface
from runtime import log
from runtime.pace import paced

logger = log.get(__name__)


class Detacher:
    def __init__(self, parts: CNIDependencies) -> None:
        self._parts = parts
        self.stale: dict[str, PodInterface] = {}  # by port name; found at startup without a Pod
        self.disconnected: dict[str, PodInterface] = {}  # by port name; outside the Node's Pod CIDRs
        self.locks = KeyedLocks()  # by port name; a repair holds one, so that it cannot undo a removal

    async def detach(self, request: Request) -> None:
        """Detach the container if it is attached. Raises CNIError on failure, and the runtime retries."""
        names = await self._names(request)
        await self.remove(request.container_id, names)
        await self.release(request.container_id, request.ifname)

    async def remove(self, container_id: str, names: list[str]) -> None:
        known = (self._parts.interfaces.get(name) or self.stale.get(name) for name in names)
        ips = [ip for interface in known if interface is not None for ip in interface.ips]
        try:
            for name in names:
                async with self.locks.hold(name):
                    await self._parts.netlink.call(partial(links.set_state, name, "down"))
                    self._parts.interfaces.remove(name)
                self._parts.connectivity.uninstall_pod(name)
            # Commit even if there are no names: an earlier attempt may have stopped here.
            await self._parts.programmer.commit()
            await self._end_connections([ip for ip in ips if self._parts.interfaces.by_ip(ip) is None])
            for name in names:
                await self._parts.bridge.delete_port(name)
                if not self._parts.node.traffic_mode.chained:
                    await self._parts.netlink.call(partial(links.delete, name))
                self.stale.pop(name, None)
                self.disconnected.pop(name, None)
            await self._parts.route_pods()
        except Exception as error:
            raise CNIError(
                CONFIG_INTERFACE_FAILURE, f"The container {container_id} cannot be detached: {error}"
            ) from error

    async def _end_connections(self, ips: list[IPAddress]) -> None:
        try:
            if self._parts.connections is not None:
                await self._parts.connections.end(ips)
        except OSError as error:  # the next ADD with these addresses deletes the entries
            logger.warning("Failed to reset the connections of %s, so peers may hang: %s", listed(ips), error)

    async def release(self, container_id: str, ifname: str) -> None:
        try:
            released = await asyncio.to_thread(self._parts.ipam.release, container_id, ifname)
        except OSError as error:
            raise CNIError(
                IPAM_FAILURE, f"The address of container {container_id} cannot be released: {error}"
            ) from error
        if self._parts.pools and not released and not self._parts.interfaces.by_container(container_id):
            await self._parts.pools.release(container_id)

    async def _names(self, request: Request) -> list[str]:
        """Find the container interface's host-side names in the store, the kernel and OVSDB."""
        end = suffix(request.container_id, request.ifname)
        names = dict.fromkeys(
            interface.name
            for interface in self._parts.interfaces.by_container(request.container_id)
            if interface.ifname == request.ifname
        )
        try:
            names.update(
                dict.fromkeys(await self._parts.netlink.call(lambda: veth.find_by_suffix(None, end)))
            )
        except (OSError, TimeoutError) as error:
            raise CNIError(
                CONFIG_INTERFACE_FAILURE, f"The network devices cannot be listed: {error}"
            ) from error
        async for port in paced(self._parts.bridge.ports()):  # with IPsec there is one for each node
            if port.leads_to(request.container_id, request.ifname):
                names[port.name] = None
            elif port.name in names and port.leads_elsewhere(request.container_id, request.ifname):
                del names[port.name]  # the suffix has 24 bits: another pod may have the same
        return list(names)
