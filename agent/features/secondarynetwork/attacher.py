"""Create and delete the secondary interfaces of a Pod's sandbox."""

from __future__ import annotations

import asyncio
import errno
import itertools
import secrets
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_interface, ip_network

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.core.cni.announce import announce
from agent.core.cni.naming import host_interface_name
from agent.core.context import Agent
from agent.core.ippools import Owner, PoolAddress, PoolAllocator, PoolError
from agent.datapath.ovs.bridge import random_mac
from agent.features.secondarynetwork.networks import (
    IPAM,
    Network,
    NetworkError,
    Route,
    Selection,
    describe_ignored,
    fetch_network,
)
from agent.features.secondarynetwork.nodeconfig import BRIDGE_ERRORS, BridgeController
from agent.features.secondarynetwork.sriov import VirtualFunctions
from agent.features.secondarynetwork.store import Interface, Store
from agent.host import veth
from agent.host.gateway import FAMILY, link_index
from agent.host.netlink import NetworkNamespaceGone
from agent.host.offload import Offloads
from agent.net.model import IPAddress, PodInterface
from client.errors import ApiError, ConnectionFailed
from runtime import log

logger = log.get(__name__)

ERRORS = (*BRIDGE_ERRORS, PoolError, ApiError, ConnectionFailed, NetworkNamespaceGone, LookupError)
DEFAULT_MTU = 1500
RELEASE_TIMEOUT = (
    5.0  # seconds for which an unreachable Kubernetes API delays the deletion of an ordinary Pod
)


def plan(
    existing: Sequence[Interface], selections: Sequence[Selection]
) -> tuple[list[Interface], dict[str, Selection]]:
    """Return the interfaces to delete, and those to create by name. Unchanged entries keep theirs."""
    missing, obsolete = list(selections), []
    taken = {selection.interface for selection in selections}
    for interface in existing:
        displaced = not interface.selection.interface and interface.ifname in taken
        if interface.ready and interface.selection in missing and not displaced:
            missing.remove(interface.selection)
            taken.add(interface.ifname)
        else:
            obsolete.append(interface)
    free = (name for number in itertools.count(1) if (name := f"eth{number}") not in taken)
    return obsolete, {selection.interface or next(free): selection for selection in missing}


class Attacher:
    """The caller serializes the calls for each container. Methods raise ERRORS."""

    def __init__(self, agent: Agent, store: Store, bridge: BridgeController) -> None:
        self._agent, self._host, self._store, self._bridge = agent, agent.host, store, bridge
        self._config = agent.settings.config.secondary_network
        self._pools = PoolAllocator(
            agent.kube, agent.node.name, lambda owner: self._exists(owner.container_id)
        )
        self._devices = VirtualFunctions(self._config, agent.host)

    async def apply(self, primary: PodInterface, netns: str, selections: Sequence[Selection]) -> None:
        """Give the sandbox exactly the selected interfaces."""
        existing = self._store.of_container(primary.container_id)
        for interface in existing:
            if interface.ready and interface.port and not await self._has_link(interface.port):
                await self._host.call(lambda: None, netns)  # raises if the whole sandbox has ended
                logger.warning(
                    "Replacing the deleted interface %s of Pod %s/%s", interface.ifname, *primary.key
                )
                interface.ready = False
        obsolete, missing = plan(existing, selections)
        for interface in obsolete:
            await self.delete(interface)
        for ifname, selection in missing.items():
            interface = Interface(
                primary.namespace, primary.pod, primary.container_id, netns, selection, ifname
            )
            try:
                await self._add(interface)
            except ERRORS as error:
                reason = str(error) or type(error).__name__
                raise NetworkError(f"secondary network {selection.network}: {reason}") from error

    async def _add(self, interface: Interface) -> None:
        selection, isolated = interface.selection, self._config.namespace_isolation
        network = await fetch_network(self._agent.kube, selection, interface.namespace, isolated)
        if network is None:
            return
        interface.warnings = describe_ignored(network.ignored, "the NetworkAttachmentDefinition")
        if await self._has_link(interface.ifname, interface.netns):
            raise NetworkError(f"the Pod already has an interface {interface.ifname}: choose another name")
        if network.network_type == "sriov":
            used = {each.device.pci_address for each in self._store if each.device}
            interface.device = await self._devices.find(
                interface.namespace, interface.pod, network.resource_name, used
            )
            interface.mac = selection.mac or interface.device.mac
        else:
            interface.mac = selection.mac or random_mac()
            # A name is never reused, because vswitchd would keep reading the old link.
            while not interface.port or await self._has_link(interface.port):
                interface.port = host_interface_name(interface.pod, secrets.token_hex())
        try:
            await self._store.save(interface)
            await self._configure(interface, network)
            interface.ready = True
            await self._store.save(interface)
        except ERRORS:
            with suppress(*ERRORS):  # the record stays, and the next attempt deletes it
                await self.delete(interface)
            raise

    async def _has_link(self, name: str, netns: str | None = None) -> bool:
        return bool(await self._host.run(lambda ipr: ipr.link_lookup(ifname=name), netns))

    async def _configure(self, interface: Interface, network: Network) -> None:
        ipam, mtu = network.ipam or IPAM(), network.mtu or DEFAULT_MTU
        ifname, netns = interface.ifname, interface.netns

        async def probe(address: PoolAddress) -> bool:
            vlan = network.vlan or address.vlan
            return interface.device is None and await self._bridge.address_in_use(address.ip, vlan)

        pooled = await self._pools.allocate_per_family(ipam.ippools, _owner(interface), probe=probe)
        addresses = [each.interface for each in pooled] + [
            ip_interface(each.address) for each in ipam.addresses
        ]
        gateways = [each.gateway for each in pooled]
        gateways += [ip_address(each.gateway) for each in ipam.addresses if each.gateway]
        if interface.device is not None:
            offloads = Offloads.ALL
            await self._devices.move_to_pod(interface.device, interface, mtu)
        else:
            disabled = self._agent.settings.config.disable_tx_checksum_offload
            offloads = Offloads.of_secondary(self._agent.node, disabled=disabled)
            await self._connect(
                interface, network.vlan or max((each.vlan for each in pooled), default=0), mtu
            )

        def configure(ipr: IPRoute) -> list[str]:
            veth.configure(ipr, ifname, addresses, (), offloads=offloads)
            return [route.dst for route in ipam.routes if not _add_route(ipr, ifname, route, gateways)]

        if skipped := await self._host.run(configure, netns):
            interface.warnings.append(
                f"the Pod already has a route to {', '.join(skipped)}, so Antrea adds none: "
                "use more specific destinations in ipam.routes"
            )
        if addresses:
            await announce(self._host, netns, ifname, interface.mac, addresses)
        interface.ips, interface.dns = [str(address.ip) for address in addresses], ipam.dns

    async def _connect(self, interface: Interface, vlan: int, mtu: int) -> None:
        mac = interface.mac
        await self._host.run(
            lambda ipr: veth.create_pair(ipr, interface.port, interface.ifname, interface.netns, mac, mtu)
        )
        if any((other.mac, other.vlan) == (mac, vlan) for other in self._store):
            raise NetworkError(f"the MAC address {mac} is already in use in VLAN {vlan}: request another one")
        interface.vlan = vlan
        await self._bridge.connect(interface)

    async def delete(self, interface: Interface) -> None:
        """Delete an interface in any state. Its addresses are released only after its link is gone."""
        interface.ready, interface.vlan = False, None
        with suppress(OSError):  # a full disk must not prevent the deletion of Pods
            await self._store.save(interface)
        if interface.device is not None:
            await self._devices.move_to_host(interface.device, interface.netns)
        else:
            self._bridge.trigger()
            await self._host.run(lambda ipr: veth.delete(ipr, interface.port))
        await self._pools.release(_owner(interface))
        await self._store.delete(interface)

    async def release_unrecorded(self, container_id: str) -> None:
        """Release the addresses that the IPPools list for a deleted sandbox. A reboot erases its records.

        A failure is only logged, because the Pod's next sandbox or the controller releases them too.
        """
        if self._exists(container_id):
            return
        try:
            async with asyncio.timeout(RELEASE_TIMEOUT):
                await self._pools.release_sandbox(container_id)
        except (PoolError, TimeoutError) as error:
            reason = str(error) or "timed out"
            logger.warning(
                "Failed to check the IPPools for addresses of container %s: %s", container_id, reason
            )

    def _exists(self, container_id: str) -> bool:
        return bool(
            self._store.of_container(container_id) or self._agent.interfaces.by_container(container_id)
        )


def _owner(interface: Interface) -> Owner:
    return Owner(interface.namespace, interface.pod, interface.container_id, interface.ifname)


def _add_route(ipr: IPRoute, ifname: str, route: Route, gateways: Sequence[IPAddress]) -> bool:
    """Add a route, or return False if its destination has one. The next hop defaults to the gateway."""
    destination = ip_network(route.dst, strict=False)
    gateway = route.gw or next((str(each) for each in gateways if each.version == destination.version), "")
    via = {"gateway": gateway} if gateway else {}
    try:
        ipr.route(
            "add",
            family=FAMILY[destination.version],
            dst=str(destination),
            oif=link_index(ipr, ifname),
            **via,
        )
    except NetlinkError as error:
        if error.code != errno.EEXIST:
            raise NetworkError(f"failed to add the route to {destination}: {error}") from error
        return False
    return True
