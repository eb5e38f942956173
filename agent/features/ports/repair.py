"""Repair one port and its device.

A port gets its old number back. No flow changes, so a Pod's policies apply from its first packet.
"""

from __future__ import annotations

import re
from contextlib import suppress
from functools import partial

from pyroute2 import IPRoute

from agent.core.cni.dependencies import addressing
from agent.core.context import Agent
from agent.core.nodes.podmtu import set_route_mtu
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import GATEWAY, TUNNEL
from agent.datapath.ports import close_port
from agent.features.ports.desired import DesiredPort
from agent.host import veth
from agent.host.linkstates import link_states
from agent.host.netlink import NetworkNamespaceGone
from agent.host.offload import Offloads
from agent.net.model import PodInterface
from runtime import log

logger = log.get(__name__)

OPEN_TIMEOUT = 5.0  # seconds for vswitchd to open a port
_OF_PROCESS = re.compile(r"/proc/\d+/")


class RepairFailed(Exception):
    """The message gives the reason."""


class ChangedByPod(RepairFailed):
    """The Pod itself prevents the repair."""


class SandboxEnded(Exception):
    """The Pod's veth pair is gone because its sandbox has ended, which needs no repair."""


ERRORS = (RepairFailed, DatabaseError, LookupError, OSError)


def draft_name(name: str) -> str:
    """Return the name of a recreated host end until it is ready. CNI DEL finds it by the same suffix."""
    return f"_{name[1:]}"


class PortRepair:
    """Calls for one port must not overlap with each other or with its CNI DEL. Methods raise ERRORS."""

    def __init__(self, agent: Agent) -> None:
        self._agent, self._bridge, self._host = agent, agent.switch.bridge, agent.host

    async def restore(self, desired: DesiredPort) -> None:
        """Restore the device and the rows, without waiting for vswitchd. Also raises SandboxEnded."""
        name, bridge = desired.name, self._bridge
        if desired.pod is not None:
            await self._restore_veth(desired.pod)
        if await self._must_reopen(desired):
            await close_port(bridge, name)
        if not desired.is_realized(bridge, bridge.port(name)):
            await bridge.database.transact(desired.command(bridge))
            logger.info("Restoring the %s", desired.title)

    async def wait_open(self, desired: DesiredPort) -> None:
        """Wait until vswitchd has opened the port with the desired number."""
        bridge, name = self._bridge, desired.name
        with suppress(DatabaseError):
            await bridge.database.wait_for(
                name, lambda: desired.is_realized(bridge, bridge.port(name)), OPEN_TIMEOUT
            )
            return
        if desired.ofport <= 0:
            raise RepairFailed("it had no port number when the agent started")
        for port in bridge.ports():
            if port.name == name and port.error:
                raise RepairFailed(f"Open vSwitch cannot open it: {port.error}")
            if port.name != name and port.ofport == desired.ofport:
                raise RepairFailed(f"the port {port.name} has taken its number {port.ofport}")
        raise RepairFailed("Open vSwitch has not opened it")

    async def require_sandbox(self, pod: PodInterface) -> None:
        """Raise SandboxEnded if the Pod's network namespace is gone."""
        try:
            await self._host.call(lambda: None, pod.netns)
        except NetworkNamespaceGone:
            raise SandboxEnded from None

    async def _must_reopen(self, desired: DesiredPort) -> bool:
        """Return whether the port exists, and has a fault that vswitchd cannot correct in place."""
        if (port := self._bridge.port(desired.name)) is None:
            return False
        if port.ofport < 0:
            return True
        if desired.kind == TUNNEL:
            return not self._bridge.database.has_columns("Interface", desired.name, desired.columns)
        if desired.kind == GATEWAY and port.ofport and self._agent.switch.programmer.has_flows:
            return not await self._host.call(partial(link_states, [desired.name]))
        return False

    async def _restore_veth(self, pod: PodInterface) -> None:
        link = (await self._host.call(partial(link_states, [pod.name]))).get(pod.name)
        if link is None:
            await self._recreate_veth(pod)
            logger.warning("Recreated the deleted veth pair %s of Pod %s/%s", pod.name, *pod.key)
        elif not link.is_up:
            await self._host.run(partial(veth.set_state, host_name=pod.name, state="up"))
            logger.warning("The device %s of Pod %s/%s was down, and is up again", pod.name, *pod.key)

    async def _recreate_veth(self, pod: PodInterface) -> None:
        """The pair gets its name last, so that the next agent starts over if this one is killed."""
        node, draft = self._agent.node, draft_name(pod.name)
        if node.traffic_mode.chained:  # the primary plugin owns the pair
            raise SandboxEnded
        await self.require_sandbox(pod)
        if _OF_PROCESS.search(pod.netns):  # the process ID may have been reused
            raise RepairFailed("its veth pair is gone, and its network namespace cannot be identified")
        try:
            await self._host.run(
                lambda ipr: veth.create_pair(ipr, draft, pod.ifname, pod.netns, pod.mac, node.mtu)
            )
            await self._host.run(partial(self._configure, pod), pod.netns)
        except (NetworkNamespaceGone, LookupError, OSError) as error:
            await self._host.run(partial(veth.delete, host_name=draft))
            await self.require_sandbox(pod)
            problem = "its veth pair is gone and cannot be recreated"
            if isinstance(error, FileExistsError):
                raise ChangedByPod(f"{problem}: the Pod has another {pod.ifname}") from error
            raise RepairFailed(f"{problem}: {error}") from error
        await close_port(self._bridge, pod.name)  # it would keep reading the deleted device
        await self._host.run(partial(veth.rename, host_name=draft, new_name=pod.name))

    def _configure(self, pod: PodInterface, ipr: IPRoute) -> None:
        node = self._agent.node
        offloads = Offloads.of_pods(node, disabled=self._agent.settings.config.disable_tx_checksum_offload)
        veth.configure(ipr, pod.ifname, *addressing(node, pod.ips, pod.subnet), offloads=offloads)
        if node.egress_mtu and any(pod.key in group for group in self._agent.policies.egress_groups.values()):
            set_route_mtu(pod, node.egress_mtu, ipr)
