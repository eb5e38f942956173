"""Recover the interfaces that the previous agent attached, and remove those whose Pods are gone.

A DEL that arrives before stale flows are pruned frees its ofport early. This is safe: OVS reuses an ofport
only after an hour or when no other is left, and a restarted vswitchd has only this agent's flows.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import Literal

from agent.core.cni.dependencies import CNIDependencies, listed
from agent.core.cni.detach import Detacher
from agent.core.cni.mirrorpods import is_static
from agent.core.cni.pods import LocalPod
from agent.host.gateway import LinkNotFound
from agent.host.hostrules import HOST_ENDS
from agent.host.veth import reserve_for_ovs, set_state
from agent.net.model import PodInterface
from runtime import log

logger = log.get(__name__)


def gone(interface: PodInterface, pod: LocalPod | None) -> bool:
    """Return whether the interface's Pod has ended. ``pod`` is the API's Pod of that name, if any."""
    if pod is None or pod.ended:
        return not is_static(interface.pod_uid)  # a static Pod outlives its mirror Pod
    return bool(interface.pod_uid and pod.uid and interface.pod_uid not in (pod.uid, pod.config_hash))


class InterfaceRecovery:
    """Adopts existing interfaces at startup, and later detaches the stale ones."""

    def __init__(self, parts: CNIDependencies, detacher: Detacher) -> None:
        self._parts = parts
        self._detacher = detacher

    async def restore(self, pods: Collection[LocalPod] | None) -> None:
        """Adopt the previous agent's interfaces and note stale ones for ``discard``. Sends nothing to OVS.

        An interface is kept if its Pod is in ``pods`` and its host veth exists. If ``pods`` is None (the API
        is unavailable), all that have a veth are kept and no address is released. Stale interfaces keep their
        ports and addresses until their flows are gone.
        """
        known = None if pods is None else {(pod.namespace, pod.name): pod for pod in pods}
        devices = await self._parts.netlink.run(
            lambda ipr: {link.get("ifname"): link for link in ipr.get_links(kind="veth")}
        )
        for interface in self._parts.bridge.pod_interfaces():
            ended = known is not None and gone(interface, known.get(interface.key))
            if ended or interface.name not in devices:
                self._detacher.stale[interface.name] = interface
                if interface.name in devices:  # its containers may still run, and no policy selects it
                    await self._set_link(interface.name, "down")
            elif self._is_outside_pod_cidrs(interface):
                # Another Node may own the address now. The port stays as a record until CNI DEL.
                self._detacher.disconnected[interface.name] = interface
                await self._set_link(interface.name, "down")
                continue
            else:
                if devices[interface.name]["state"] != "up":  # the Node has its earlier Pod CIDR again
                    await self._set_link(interface.name, "up")
                if devices[interface.name].get("group") != HOST_ENDS:  # upstream's agent has created it
                    with suppress(LinkNotFound, OSError):
                        await self._parts.netlink.run(partial(reserve_for_ovs, host_name=interface.name))
                self._parts.interfaces.add(interface)
            if interface.ofport > 0:  # claim stale flows too, to remove them later
                self._parts.connectivity.install_pod(interface)
        if known is None:
            return
        keep = {
            ip
            for interface in [*self._parts.interfaces, *self._detacher.stale.values()]
            for ip in interface.ips
        }
        keep.update(ip for pod in known.values() for ip in pod.ips)
        try:
            leaked = await asyncio.to_thread(self._parts.ipam.collect, keep)
        except OSError as error:
            logger.error("Failed to release leaked addresses: %s", error)
            return
        if leaked:
            logger.info("Freed %d addresses that no pod of this node has: %s", len(leaked), listed(leaked))

    def _is_outside_pod_cidrs(self, interface: PodInterface) -> bool:
        cidrs = self._parts.node.pod_cidrs
        if interface.subnet or not cidrs:
            return False
        return not all(any(ip in cidr for cidr in cidrs) for ip in interface.ips)

    async def _set_link(self, name: str, state: Literal["up", "down"]) -> None:
        await self._parts.netlink.run(lambda ipr: set_state(ipr, name, state))

    async def discard(self, interface: PodInterface) -> None:
        """Detach an interface if it is still stale. Raises CNIError."""
        if self._detacher.stale.get(interface.name) is not interface:
            return
        logger.info("Detaching %s of %s/%s, which does not run here any more", interface.name, *interface.key)
        await self._detacher.remove(interface.container_id, [interface.name])
        if interface.subnet:
            await self._detacher.release(interface.container_id, interface.ifname)
        for container_id, ifname in await self.owners():
            if container_id == interface.container_id:
                await self._detacher.release(container_id, ifname)

    async def owners(self) -> list[tuple[str, str]]:
        """Return (container ID, interface name) for every address reservation and port."""
        reservations = await asyncio.to_thread(lambda: self._parts.ipam.reservations)
        return sorted(
            {(owner.container_id, owner.ifname) for owner in reservations.values()}
            | {(interface.container_id, interface.ifname) for interface in self._parts.interfaces}
        )
