"""Attach Pods when chained after a primary CNI plugin (trafficEncapMode networkPolicyOnly).

The primary creates the veth pair, addresses and routes, and reports them in ``prevResult``. ADD moves the
host end into br-int and routes the Node's traffic to the Pod through the gateway. DEL undoes that and leaves
the veth pair to the primary, whose DEL the runtime calls next.

A Pod that started without Antrea's plugin can be *adopted*: attached in the same way while it runs. Its
container ID is unknown, so no DEL matches it. It is detached when the primary plugin has deleted its veth.
"""

from __future__ import annotations

import socket
from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property

import msgspec

from agent.core.cni import primary
from agent.core.cni.attach import PodAttacher
from agent.core.cni.dependencies import listed
from agent.core.cni.errors import CHECK_INTERFACE_FAILURE, INVALID_NETWORK_CONFIG, UNSUPPORTED_FIELD, CNIError
from agent.core.cni.locks import KeyedLocks
from agent.core.cni.previous import previous_result
from agent.core.cni.requests import NetworkConfig, Request
from agent.core.cni.results import Attachment
from agent.core.nodes.podmtu import set_route_mtu
from agent.host import veth
from agent.host.netlink import NetworkNamespaceGone
from agent.net.model import IPAddress, IPInterface, PodInterface

IFNAME = "eth0"  # container runtimes give every Pod's first interface this name
_ADOPTED = "adopted-"  # precedes the Pod's UID, in place of a container ID


def is_adopted(container_id: str) -> bool:
    return container_id.startswith(_ADOPTED)


@dataclass(frozen=True, slots=True)
class RunningSandbox:
    netns: str
    host_end: str
    pod_end: primary.PodEnd
    ips: frozenset[IPAddress]


class ChainedAttacher(PodAttacher):
    """Attaches Pods whose interfaces and addresses the primary CNI plugin has already created."""

    @cached_property
    def _host_ends(self) -> KeyedLocks:
        """Locks by device name, because ADD and `adopt` can meet at one veth with different container IDs."""
        return KeyedLocks()

    def result(self, request: Request, attachment: Attachment) -> bytes:
        """Return the primary plugin's result with the requested CNI version."""
        previous = msgspec.json.decode(request.config.prev_result)
        return msgspec.json.encode({**previous, "cniVersion": request.version})

    async def attach(self, request: Request) -> Attachment:
        """Attach the primary plugin's veth. On CNIError, the veth is left for the primary's DEL."""
        if bytes(request.config.prev_result) in (b"", b"null"):
            raise CNIError(
                UNSUPPORTED_FIELD,
                "Network configuration does not support prevResult=null: trafficEncapMode is "
                "networkPolicyOnly, and the plugin antrea has to come behind the one that gives pods "
                "their network",
            )
        addresses, _ = previous_result(request)
        if not addresses:
            raise CNIError(INVALID_NETWORK_CONFIG, f"prevResult has no address for {request.ifname}")
        ordered = tuple(sorted(addresses, key=lambda address: address.version))
        return await self._or_undone(request, self._take_over(request, ordered))

    async def _take_over(self, request: Request, addresses: tuple[IPInterface, ...]) -> Attachment:
        parts = self._parts
        pod_end = await parts.netlink.run(
            lambda ipr: primary.find_pod_end(ipr, request.ifname), request.netns
        )
        name, host_mac = await parts.netlink.run(lambda ipr: primary.find_host_end(ipr, pod_end))
        async with self._host_ends.hold(name):
            await self._move(request, name, pod_end, tuple(address.ip for address in addresses))
        return Attachment(name, host_mac, pod_end.mac, addresses, ())

    async def adopt(
        self, namespace: str, pod: str, uid: str, ips: tuple[IPAddress, ...], sandbox: RunningSandbox
    ) -> bool:
        """Attach a running Pod. Return False, with nothing changed, if the sandbox is not that Pod's.

        On CNIError, the Pod may have no network until a later call succeeds.
        """
        parts, name = self._parts, sandbox.host_end
        request = Request(
            "ADD", _ADOPTED + uid, sandbox.netns, IFNAME, NetworkConfig(), b"", "", pod, namespace, uid
        )
        async with self._host_ends.hold(name):
            try:
                pod_end = await parts.netlink.run(
                    lambda ipr: primary.find_pod_end(ipr, IFNAME), sandbox.netns
                )
            except (veth.WrongInterface, NetworkNamespaceGone):
                return False
            owners = (parts.interfaces.get(name), *map(parts.interfaces.by_ip, ips))
            if pod_end != sandbox.pod_end or any(
                each and not is_adopted(each.container_id) for each in owners
            ):
                return False
            await self.detach(request)  # from an earlier sandbox of the Pod
            await self._or_undone(request, self._move(request, name, pod_end, ips))
        return True

    async def remove_vanished(self) -> None:
        """Detach the interfaces whose veth pairs were deleted without a DEL. Raises CNIError and OSError."""
        interfaces = list(self._parts.interfaces)
        devices = {name for _, name in await self._parts.netlink.call(socket.if_nameindex)}
        for interface in (each for each in interfaces if each.name not in devices):
            async with self._host_ends.hold(interface.name):
                if self._parts.interfaces.get(interface.name) is interface:
                    await self._detacher.remove(interface.container_id, [interface.name])

    async def owners(self) -> list[tuple[str, str]]:
        """Omit adopted Pods, which CNI GC would detach because the runtime knows them by other IDs."""
        return [owner for owner in await super().owners() if not is_adopted(owner[0])]

    async def _move(
        self, request: Request, name: str, pod_end: primary.PodEnd, ips: tuple[IPAddress, ...]
    ) -> None:
        """Move the host end ``name`` from the host's network stack into the bridge."""
        parts = self._parts
        interface = PodInterface(
            name=name,
            namespace=request.namespace,
            pod=request.pod,
            container_id=request.container_id,
            mac=pod_end.mac,
            ips=ips,
            ofport=0,
            pod_uid=request.pod_uid,
            ifname=request.ifname,
        )
        await self._forget_earlier_owners(interface)
        await parts.netlink.run(lambda ipr: primary.take_host_end(ipr, name))
        await parts.netlink.run(
            lambda ipr: primary.configure_pod_end(
                ipr,
                request.ifname,
                with_ipv6=any(ip.version == 6 for ip in ips),
                offloads=self._offloads,
            ),
            request.netns,
        )
        if parts.node.tunnel_ofport:  # the primary plugin leaves no room for the tunnels to other clusters
            await parts.netlink.run(lambda ipr: set_route_mtu(interface, parts.node.mtu, ipr), request.netns)
        await (self._plug_running if is_adopted(request.container_id) else self._plug)(request, interface)
        await parts.route_pods()

    async def _plug_running(self, request: Request, interface: PodInterface) -> None:
        """Like ``_plug``, but do not wait for other Nodes, which have the addresses from the Pod's status."""
        self._detacher.stale.pop(interface.name, None)
        interface = await self._add_port(request, interface)
        self._parts.interfaces.add(interface)
        await self._await_policies(request, interface)
        self._parts.connectivity.install_pod(interface)
        await self._commit(interface.name)

    async def _forget_earlier_owners(self, interface: PodInterface) -> None:
        """Detach other containers with the same IP or host end: the primary may reuse both without a DEL."""
        for other in list(self._parts.bridge.pod_interfaces()):
            collides = other.name == interface.name or set(other.ips) & set(interface.ips)
            if collides and other.container_id != interface.container_id:
                await self._detacher.remove(other.container_id, [other.name])

    async def check(self, request: Request, previous: Collection[IPInterface], mac: str) -> None:
        """Verify the attachment. Raises CNIError (103) for the first difference from what ADD set up."""
        parts = self._parts
        interface = parts.existing(request)
        problem = ""
        if interface is None:
            problem = f"The container {request.container_id} has no interface {request.ifname} here"
        elif {address.ip for address in previous} != set(interface.ips):
            problem = f"prevResult has the addresses {listed(previous)}, ADD found {listed(interface.ips)}"
        elif (port := parts.bridge.port(interface.name)) is None or port.ofport != interface.ofport:
            problem = f"The OVS port {interface.name} is missing or was renumbered"
        if problem or interface is None:
            raise CNIError(CHECK_INTERFACE_FAILURE, problem)
        try:
            await parts.netlink.run(
                lambda ipr: veth.check(ipr, request.ifname, interface.mac, tuple(previous), ()), request.netns
            )
            pod_end = await parts.netlink.run(
                lambda ipr: primary.find_pod_end(ipr, request.ifname), request.netns
            )
            name, _ = await parts.netlink.run(lambda ipr: primary.find_host_end(ipr, pod_end))
            if name != interface.name:
                raise veth.WrongInterface(f"the pod's veth pair ends in {name}, not in {interface.name}")
        except (veth.WrongInterface, NetworkNamespaceGone, OSError, TimeoutError) as error:
            raise CNIError(CHECK_INTERFACE_FAILURE, f"Not as ADD left it: {error}") from error
