"""Attach Pods to br-int and detach them: the steps of CNI ADD, DEL and CHECK.

    ADD:  address → veth → OVS port → interface store → policies → addresses claimed → own flows → conntrack
    DEL:  link down → interface store → the Pod's own flows → conntrack → OVS port → veth → address

A Pod has no connectivity without its own flows (Classifier, SpoofGuard, L2Forwarding), so policies apply from
its first packet. An ofport or address is released only when no flow refers to it.

Each step is idempotent. An interrupted request is finished or undone by the container's next request.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import TypeVar

from agent.core.cni.allocations import AllocationQueue
from agent.core.cni.announce import announce
from agent.core.cni.check import check
from agent.core.cni.dependencies import AddressConnections, CNIDependencies, Committer, PodFlows, PoolIPAM
from agent.core.cni.detach import Detacher
from agent.core.cni.errors import CONFIG_INTERFACE_FAILURE, IPAM_FAILURE, TRY_AGAIN_LATER, CNIError
from agent.core.cni.ipam import HostLocalIPAM, NoFreeAddress, Owner
from agent.core.cni.locks import KeyedLocks
from agent.core.cni.mirrorpods import MirrorPods
from agent.core.cni.naming import host_interface_name
from agent.core.cni.offline import OfflineGate
from agent.core.cni.pods import LocalPod
from agent.core.cni.readiness import AddressClaims, PolicyWait
from agent.core.cni.recovery import InterfaceRecovery
from agent.core.cni.requests import Request
from agent.core.cni.results import Attachment, add_result
from agent.core.interfaces import InterfaceStore
from agent.core.policies.readiness import Readiness
from agent.datapath.ovs.bridge import OVSBridge, random_mac
from agent.datapath.pipeline.results import ProgrammerError
from agent.host import veth
from agent.host.netlink import Netlink, NetworkNamespaceGone
from agent.host.offload import Offloads
from agent.net.model import IPAddress, IPInterface, NodeConfig, PodInterface, PoolSubnet
from agent.net.wellknown import POOL_MAC_PREFIX
from runtime import log

logger = log.get(__name__)

T = TypeVar("T")


class PodAttacher:
    """Carries out CNI commands. ``CNIServer`` serializes the calls for each container."""

    def __init__(
        self,
        *,
        node: NodeConfig,
        bridge: OVSBridge,
        interfaces: InterfaceStore,
        ipam: HostLocalIPAM,
        netlink: Netlink,
        connectivity: PodFlows,
        programmer: Committer,
        readiness: PolicyWait,
        mirrors: MirrorPods | None = None,
        offline: OfflineGate | None = None,
        policy_wait_timeout: float = 5.0,
        disable_tx_checksum_offload: bool = False,
        pools: PoolIPAM | None = None,
        claims: AddressClaims | None = None,
        wait_enforced: Callable[[], Awaitable[None]] | None = None,
        connections: AddressConnections | None = None,
    ) -> None:
        self._claims = claims
        self._wait_enforced = wait_enforced
        self._parts = CNIDependencies(
            node, bridge, interfaces, ipam, netlink, connectivity, programmer, pools, connections
        )
        self._allocations = AllocationQueue(ipam, lambda: claims.preferred() if claims else ())
        self._detacher = Detacher(self._parts)
        self._inheritance = InterfaceRecovery(self._parts, self._detacher)
        self._readiness = readiness
        self._mirrors = mirrors
        self._offline = offline
        self._policy_wait_timeout = policy_wait_timeout
        self._offloads = Offloads.of_pods(node, disabled=disable_tx_checksum_offload)
        self._announcements: set[asyncio.Task[None]] = set()

    @property
    def chained(self) -> bool:
        """Whether Antrea is chained after a primary CNI plugin, which creates the Pod's interface."""
        return self._parts.node.traffic_mode.chained

    def result(self, request: Request, attachment: Attachment) -> bytes:
        """Return the JSON result of ADD."""
        return add_result(request, attachment, self._mtu(request))

    def _mtu(self, request: Request) -> int:
        return request.config.mtu or self._parts.node.mtu

    async def attach(self, request: Request) -> Attachment:
        """Attach a Pod. On failure, roll back and raise CNIError; DEL cleans up if the rollback fails."""
        existing = self._parts.existing(request)
        if existing is not None:
            attachment = await self._intact(request, existing)
            if attachment is not None:
                await self._admit(request, existing)
                return attachment
            logger.info(
                "The interface %s of %s/%s is incomplete, recreating it", existing.name, *existing.key
            )
            await self.detach(request)
        if self._parts.pools and (
            found := await self._or_undone(request, self._parts.pools.allocate(request))
        ):
            ip, subnet = found
            return await self._or_undone(request, self._connect(request, (ip,), subnet))
        try:
            addresses = await self._allocations.allocate(Owner(request.container_id, request.ifname))
        except (NoFreeAddress, OSError) as error:
            raise CNIError(
                IPAM_FAILURE, f"No address for {request.namespace}/{request.pod}: {error}"
            ) from error
        return await self._or_undone(request, self._connect(request, addresses))

    async def _or_undone(self, request: Request, attaching: Awaitable[T]) -> T:
        """Await ``attaching``. If it fails, roll back and raise CNIError."""
        try:
            return await attaching
        except BaseException as error:
            await self._undo(request)
            if isinstance(error, CNIError) or not isinstance(error, Exception):
                raise
            raise CNIError(
                CONFIG_INTERFACE_FAILURE, f"{request.namespace}/{request.pod} cannot be attached: {error}"
            ) from error

    async def _connect(
        self, request: Request, ips: tuple[IPAddress, ...], subnet: PoolSubnet | None = None
    ) -> Attachment:
        name = host_interface_name(request.pod, request.container_id, request.ifname)
        # A pool address keeps its MAC, so neighbor caches stay valid when it moves to another Pod.
        mac = (POOL_MAC_PREFIX + ips[0].packed).hex(":") if subnet else random_mac()
        mtu = self._mtu(request)
        addresses, gateways = self._parts.addressing(ips, subnet)
        if subnet:
            await self._detach_previous_owner(ips)
        if (port := self._parts.bridge.port(name)) is not None:
            if port.leads_elsewhere(request.container_id, request.ifname):
                raise CNIError(
                    CONFIG_INTERFACE_FAILURE,
                    f"The name {name} for {request.namespace}/{request.pod} is taken by the container "
                    f"{port.external_ids['container-id']}: the pod's next sandbox gets another one",
                )
            # Left by an interrupted attempt, so its ofport cannot be trusted.
            await self._parts.bridge.delete_port(name)
        pod_end = veth.PodEndConfig(request.ifname, addresses, gateways, self._offloads)
        host_mac = await self._parts.netlink.call(
            lambda: veth.connect(name, request.netns, mac, mtu, pod_end)
        )
        interface = PodInterface(
            name=name,
            namespace=request.namespace,
            pod=request.pod,
            container_id=request.container_id,
            mac=mac,
            ips=tuple(address.ip for address in addresses),
            ofport=0,
            pod_uid=request.pod_uid,
            ifname=request.ifname,
            subnet=subnet,
        )
        await self._plug(request, interface)
        await self._announce(request, mac, addresses)
        return Attachment(name, host_mac, mac, addresses, gateways)

    async def _detach_previous_owner(self, ips: tuple[IPAddress, ...]) -> None:
        """Detach a sandbox whose pool address the controller released because its Pod is gone."""
        for other in [*self._parts.interfaces, *self.stale.values()]:
            if other.subnet and other.ips == ips:
                await self._detacher.remove(other.container_id, [other.name])

    async def _plug(self, request: Request, interface: PodInterface) -> None:
        """Add the host veth to the bridge, wait for the Pod's policies, and install the Pod's flows."""
        self._detacher.stale.pop(interface.name, None)  # the name has a pod again
        with ExitStack() as undo:
            if self._claims is not None:
                self._claims.announce(interface)
                undo.callback(self._claims.withdraw, interface)
            interface = await self._add_port(request, interface)
            undo.pop_all()
        self._parts.interfaces.add(interface)
        await self._admit(request, interface)
        # Last, because until the Pod has its flows, packets for it create entries that no rule has checked.
        if self._parts.connections is not None:
            await self._parts.connections.flush(interface.ips)

    async def _add_port(self, request: Request, interface: PodInterface) -> PodInterface:
        """Add the host veth to the bridge, and return the interface with its port number."""
        ofport = await self._parts.bridge.add_pod_port(interface, request.netns)
        # A restarted vswitchd can assign the number of a removed port, which flows still refer to.
        if (owner := self._parts.interfaces.by_ofport(ofport)) and owner.name != interface.name:
            raise CNIError(
                TRY_AGAIN_LATER, f"The port number {ofport} belongs to another Pod, please retry later"
            )
        return replace(interface, ofport=ofport, netns=request.netns)

    async def _admit(self, request: Request, interface: PodInterface) -> None:
        readiness = await self._await_policies(request, interface)
        if self._claims is not None:
            await self._claims.admit(interface, offline=readiness is Readiness.FROM_DISK)
        self._parts.connectivity.install_pod(interface)
        await self._commit(interface.name)
        if self._wait_enforced is not None:
            try:  # a cached flow could create unchecked conntrack entries even after they are flushed
                await self._wait_enforced()
            except ProgrammerError as error:
                raise CNIError(
                    TRY_AGAIN_LATER,
                    f"The policies for {request.namespace}/{request.pod} are not enforced yet, "
                    f"please retry later. {error}",
                ) from error

    async def _await_policies(self, request: Request, interface: PodInterface) -> Readiness:
        deadline = time.monotonic() + self._policy_wait_timeout
        uid = request.pod_uid
        if self._mirrors is not None:
            uid = await self._mirrors.uid(request, self._policy_wait_timeout)
        readiness = await self._readiness.wait(uid, max(0.0, deadline - time.monotonic()))
        if readiness is Readiness.FROM_DISK and self._offline is not None:
            fresh = self._claims is None or self._claims.is_fresh(interface)
            await self._offline.check(request.namespace, request.pod, uid, fresh)
        if readiness is Readiness.TIMED_OUT:
            raise CNIError(
                TRY_AGAIN_LATER,
                f"The policies for {request.namespace}/{request.pod} were not realized within "
                f"{self._policy_wait_timeout:g} s, please retry later",
            )
        return readiness

    async def _intact(self, request: Request, interface: PodInterface) -> Attachment | None:
        """Return the attachment from an earlier ADD if it is intact, or None."""
        addresses, gateways = self._parts.addressing(interface.ips, interface.subnet)
        port = self._parts.bridge.port(interface.name)
        if port is None or port.ofport != interface.ofport:
            return None
        try:
            await self._parts.netlink.run(
                lambda ipr: veth.check(ipr, request.ifname, interface.mac, addresses, gateways), request.netns
            )
            host_mac = await self._parts.netlink.run(lambda ipr: veth.mac_address(ipr, interface.name))
        except (veth.WrongInterface, NetworkNamespaceGone, OSError):
            return None
        if host_mac is None:
            return None
        return Attachment(interface.name, host_mac, interface.mac, addresses, gateways)

    async def _commit(self, name: str) -> None:
        """Commit the desired flows. Raises CNIError if OVS rejects a flow of this Pod."""
        result = await self._parts.programmer.commit()
        for failure in getattr(result, "failures", ()):
            if any(name in owner for owner in failure.owners):
                raise CNIError(CONFIG_INTERFACE_FAILURE, str(failure))

    async def _undo(self, request: Request) -> None:
        """Roll back a failed ADD. The runtime's DEL cleans up anything that remains."""
        try:
            await self.detach(request)
        except Exception as error:
            logger.warning("Undoing a failed ADD of %s/%s: %s", request.namespace, request.pod, error)

    async def _announce(self, request: Request, mac: str, addresses: tuple[IPInterface, ...]) -> None:
        """Update neighbors that have the MAC of the addresses' last owner. Only the first turn delays ADD."""
        sent = asyncio.Event()

        async def quietly() -> None:
            with suppress(OSError, NetworkNamespaceGone, TimeoutError):
                await announce(self._parts.netlink, request.netns, request.ifname, mac, addresses, sent.set)

        task = asyncio.create_task(quietly(), name=f"announce {request.namespace}/{request.pod}")
        self._announcements.add(task)
        task.add_done_callback(self._announcements.discard)
        task.add_done_callback(lambda _: sent.set())
        await sent.wait()

    # The other commands are implemented in their own modules.

    @property
    def stale(self) -> dict[str, PodInterface]:
        """The interfaces found at startup whose Pods are gone, by port name."""
        return self._detacher.stale

    @property
    def port_locks(self) -> KeyedLocks:
        """Locks by port name. An interface is not detached while another task holds its lock."""
        return self._detacher.locks

    @property
    def disconnected(self) -> Collection[PodInterface]:
        """The interfaces of running Pods whose addresses are no longer in the Node's Pod CIDRs."""
        return self._detacher.disconnected.values()

    async def detach(self, request: Request) -> None:
        """Handle CNI DEL: detach the container if it is attached. Raises CNIError."""
        await self._detacher.detach(request)

    async def check(self, request: Request, previous: Collection[IPInterface], mac: str) -> None:
        """Handle CNI CHECK: raise CNIError unless the Pod's network is as ADD set it up."""
        await check(self._parts, request, previous, mac)

    async def restore(self, pods: Collection[LocalPod] | None) -> None:
        """Adopt the Pod interfaces that the previous agent attached. See ``InterfaceRecovery.restore``."""
        await self._inheritance.restore(pods)

    async def discard(self, interface: PodInterface) -> None:
        """Detach an interface whose Pod was gone at startup, if it is still stale. Raises CNIError."""
        await self._inheritance.discard(interface)

    async def owners(self) -> list[tuple[str, str]]:
        """Return (container ID, interface name) for every address reservation and OVS port."""
        return await self._inheritance.owners()

    async def close(self) -> None:
        for task in list(self._announcements):
            task.cancel()
        await asyncio.gather(*self._announcements, return_exceptions=True)
