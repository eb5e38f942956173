"""Move the SR-IOV virtual functions that a device plugin has assigned into Pods, and back."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from pyroute2 import IPRoute

from agent.config.secondarynetwork import SecondaryNetwork
from agent.features.secondarynetwork.networks import NetworkError
from agent.features.secondarynetwork.podresources_pb2 import ListPodResourcesResponse
from agent.features.secondarynetwork.store import Interface, VirtualFunction
from agent.host.gateway import link_index
from agent.host.netlink import Netlink, NetworkNamespaceGone, open_namespace

_PCI_ADDRESS = re.compile(r"[0-9a-f]{4,8}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_TIMEOUT = 10.0


class VirtualFunctions:
    """Methods raise NetworkError, LookupError and the errors of ``Netlink.run``."""

    def __init__(self, config: SecondaryNetwork, host: Netlink) -> None:
        self._config, self._host = config, host

    async def find(self, namespace: str, pod: str, resource: str, used: Collection[str]) -> VirtualFunction:
        """Return a device that kubelet has assigned to the Pod, and whose PCI address is not ``used``."""
        assigned = await asyncio.to_thread(self._query_kubelet, namespace, pod, resource)
        address = next((each for each in assigned if each not in used and _PCI_ADDRESS.fullmatch(each)), None)
        if address is None:
            raise NetworkError(
                f"the Pod has no unused SR-IOV device of the resource {resource}: "
                "request one for each interface in resources.limits"
            )

        def describe(ipr: IPRoute) -> VirtualFunction:
            for path in Path(self._config.pci_devices_dir, address, "net").glob("*"):
                (link,) = ipr.get_links(link_index(ipr, path.name))
                return VirtualFunction(address, path.name, link.get("address"), link.get("mtu"))
            raise NetworkError(f"the device {address} has no network interface: bind it to a kernel driver")

        return await self._host.run(describe)

    def _query_kubelet(self, namespace: str, pod: str, resource: str) -> list[str]:
        import grpc  # large, and VLAN networks do not need it

        path = self._config.pod_resources_socket
        try:
            with grpc.insecure_channel(f"unix:{path}", [("grpc.default_authority", "localhost")]) as channel:
                reply: bytes = channel.unary_unary("/v1.PodResourcesLister/List")(b"", timeout=_TIMEOUT)
        except grpc.RpcError as error:
            raise NetworkError(f"failed to query kubelet at {path}: {error.details()}") from error
        return [
            address
            for each in ListPodResourcesResponse.FromString(reply).pod_resources
            if (each.namespace, each.name) == (namespace, pod)
            for container in each.containers
            for devices in container.devices
            if devices.resource_name == resource
            for address in devices.device_ids
        ]

    async def move_to_pod(self, device: VirtualFunction, interface: Interface, mtu: int) -> None:
        def move(ipr: IPRoute) -> None:
            index = link_index(ipr, device.name)
            ipr.link("set", index=index, state="down", ifalias=_alias(device), mtu=mtu)
            if interface.mac != device.mac:
                ipr.link("set", index=index, address=interface.mac)
            fd = open_namespace(interface.netns)
            try:
                ipr.link("set", index=index, net_ns_fd=fd, ifname=interface.ifname)
            finally:
                os.close(fd)

        await self._host.run(move)

    async def move_to_host(self, device: VirtualFunction, netns: str) -> None:
        """Restore the device, also if the kernel has already returned it from a deleted namespace."""

        def move(ipr: IPRoute) -> None:
            for index in _find_by_alias(ipr, device):
                ipr.link("set", index=index, state="down")
                ipr.link("set", index=index, net_ns_pid=os.getpid(), ifname=device.name)

        def restore(ipr: IPRoute) -> None:
            for index in _find_by_alias(ipr, device):
                if ipr.get_links(index)[0].get("address") != device.mac:
                    ipr.link("set", index=index, address=device.mac)
                ipr.link("set", index=index, ifname=device.name, mtu=device.mtu, ifalias="")

        with suppress(NetworkNamespaceGone):
            await self._host.run(move, netns)
        await self._host.run(restore)


def _alias(device: VirtualFunction) -> str:
    """Return the link alias that identifies the device while its name and index change."""
    return f"antrea:{device.pci_address}"


def _find_by_alias(ipr: IPRoute, device: VirtualFunction) -> list[int]:
    return [link["index"] for link in ipr.get_links() if link.get("ifalias") == _alias(device)]
