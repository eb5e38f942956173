"""Attach Pods when chained after a primary CNI plugin (trafficEncapMode networkPolicyOnly).

The primary creates the veth pair, addresses and routes, and reports them in ``prevResult``. ADD moves the
host end into br-int and routes the Node's traffic to the Pod through the gateway. DEL undoes that and leaves
the veth pair to the primary, whose DEL the runtime calls next.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from agent.core.cni import primary
from agent.core.cni.attach import PodAttacher
from agent.core.cni.dependencies import listed
from agent.core.cni.errors import CHECK_INTERFACE_FAILURE, INVALID_NETWORK_CONFIG, UNSUPPORTED_FIELD, CNIError
from agent.core.cni.previous import previous_result
from agent.core.cni.requests import Request
from agent.core.cni.results import Attachment
from agent.core.nodes.podmtu import set_route_mtu
from agent.host import veth
from agent.host.netlink import NetworkNamespaceGone
from agent.net.model import IPInterface, PodInterface


class ChainedAttacher(PodAttacher):
    """Attaches Pods whose interfaces and addresses the primary CNI plugin has already created."""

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
        interface = PodInterface(
            name=name,
            namespace=request.namespace,
            pod=request.pod,
            container_id=request.container_id,
            mac=pod_end.mac,
            ips=tuple(address.ip for address in addresses),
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
                with_ipv6=any(address.version == 6 for address in addresses),
                checksum_offload=self._checksum_offload,
            ),
            request.netns,
        )
        if parts.node.tunnel_ofport:  # the primary plugin leaves no room for the tunnels to other clusters
            await parts.netlink.run(lambda ipr: set_route_mtu(interface, parts.node.mtu, ipr), request.netns)
        await self._plug(request, interface)
        await parts.route_pods()
        return Attachment(name, host_mac, pod_end.mac, addresses, ())

    async def _forget_earlier_owners(self, interface: PodInterface) -> None:
        """Detach other containers with the same IP: the primary may reuse an address without a DEL."""
        for other in list(self._parts.bridge.pod_interfaces()):
            if other.container_id != interface.container_id and set(other.ips) & set(interface.ips):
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
