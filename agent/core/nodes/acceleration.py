"""Put Open vSwitch and the running Pods into the mode that ``ovsAcceleration`` selects.

A Pod with offloads loses TCP and UDP unless ovs-vswitchd runs with segmentation offload. So Pods get offloads
after ovs-vswitchd has restarted with it, and lose them before it restarts without. If the mode cannot work,
the Node runs without acceleration.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from pyroute2 import IPRoute

from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import pod_interface
from agent.datapath.pipeline import unixctl
from agent.host.gateway import LinkNotFound, link_index
from agent.host.netlink import Netlink, NetworkNamespaceGone
from agent.host.offload import enable_tcp_offloads, undo_tcp_offloads
from agent.host.vswitchd import TSO_KEY, OffloadFiles
from agent.net.model import Acceleration, PodInterface
from runtime import log
from runtime.text import abbreviate

logger = log.get(__name__)

RESTART_TIMEOUT = 30.0  # seconds
_POLL = 0.05  # seconds
_MIN_FREE_BYTES, _MIN_FREE_FILES = 1 << 20, 32  # for ovs-vswitchd's PID file, sockets and OVSDB transactions
OLDEST_OVS = (3, 5, 0)  # earlier versions cannot segment the packets of their own tunnels
OLDEST_OVS_FOR_IPV6 = (3, 5, 1)  # 3.5.0 gives UDP datagrams that leave through the gateway a wrong checksum


class Outcome(NamedTuple):
    mode: Acceleration  # what the Node runs with
    problem: str = ""  # why that is not the configured mode; a second sentence has the remedy


def version_problem(version: str, *, ipv6: bool) -> str:
    """Return why this version of Open vSwitch cannot run segmentation offload, or an empty string."""
    found = re.search(r"(\d+)\.(\d+)\.(\d+)", version)
    oldest = OLDEST_OVS_FOR_IPV6 if ipv6 else OLDEST_OVS
    if found is not None and tuple(map(int, found.groups())) >= oldest:
        return ""
    return (
        f"ovsAcceleration: segmentationOffload{' with IPv6 Pods' if ipv6 else ''} needs Open vSwitch "
        f"{'.'.join(map(str, oldest))} or newer, and the Node runs "
        f"{found[0] if found else 'an unknown version'}. Upgrade Open vSwitch, or choose another mode."
    )


def space_problem(run_dir: Path) -> str:
    """Return why ovs-vswitchd might not start again after an exit, or an empty string. Blocks."""
    usage = os.statvfs(run_dir)  # a total of 0 means that there is no limit
    lacks_bytes = usage.f_blocks and usage.f_bfree * usage.f_frsize < _MIN_FREE_BYTES
    if not lacks_bytes and not (usage.f_files and usage.f_ffree < _MIN_FREE_FILES):
        return ""
    return (
        f"ovs-vswitchd must restart to change ovsAcceleration, but the file system of {run_dir} is full. "
        "Free some space."
    )


class AccelerationSwitch:
    """Changes the mode while the agent starts. Its methods raise OSError or TimeoutError."""

    def __init__(self, configured: Acceleration, bridge: OVSBridge, netlink: Netlink, *, ipv6: bool) -> None:
        self._configured, self._bridge, self._netlink, self._ipv6 = configured, bridge, netlink, ipv6
        self._database = bridge.database
        self._files = OffloadFiles(bridge.database.run_dir)

    async def apply(self) -> Outcome:
        """Enter the configured mode if it can work, and otherwise leave any other."""
        refusal = await self._refusal()
        if self._configured is Acceleration.SEGMENTATION_OFFLOAD and not refusal:
            await self._turn_offload_on()
        elif await asyncio.to_thread(lambda: self._files.requested.exists() or self._files.enabled.exists()):
            await self._turn_offload_off()
        outcome = self._outcome(refusal)
        if outcome.problem:
            logger.error("The Node is not accelerated: %s", outcome.problem)
        return outcome

    async def check(self) -> Outcome:
        """Return the outcome for the running ovs-vswitchd, without changing anything."""
        return self._outcome(await self._refusal())

    async def _refusal(self) -> str:
        """Return why the Node cannot enter the configured mode, or an empty string."""
        mode = self._configured
        if (problem := await self._version_problem()) or mode is Acceleration.NONE:
            return problem
        needs_restart = self._has_offload() != (mode is Acceleration.SEGMENTATION_OFFLOAD)
        return await asyncio.to_thread(space_problem, self._database.run_dir) if needs_restart else ""

    def _outcome(self, refusal: str) -> Outcome:
        mode = self._configured
        if refusal:
            return Outcome(Acceleration.NONE, refusal)
        if mode is Acceleration.SEGMENTATION_OFFLOAD and not self._has_offload():
            return Outcome(
                Acceleration.NONE,
                "ovsAcceleration is segmentationOffload, but ovs-vswitchd has not restarted with it. "
                "Update the DaemonSet antrea-ovs to the agent's image.",
            )
        if mode is Acceleration.AF_XDP and self._has_offload():
            return Outcome(
                Acceleration.NONE,
                f"ovsAcceleration: afxdp does not work with other_config:{TSO_KEY}. "
                "If the agent's log names Pods that keep their offloads, delete them and restart the agent. "
                "Otherwise remove that key from Open vSwitch, and restart ovs-vswitchd.",
            )
        return Outcome(mode)

    def _has_offload(self) -> bool:
        roots = self._database.rows("Open_vSwitch")
        return any(row["other_config"].get(TSO_KEY, "").lower() == "true" for row in roots)

    async def _version_problem(self) -> str:
        """Query the process, because the version in OVSDB can be that of the previous one."""
        if self._configured is not Acceleration.SEGMENTATION_OFFLOAD:
            return ""
        return version_problem(await self._call("version"), ipv6=self._ipv6)

    async def _call(self, command: str) -> str:
        try:
            return await unixctl.call(unixctl.control_socket(self._database.run_dir), command)
        except unixctl.UnixctlError as error:
            raise OSError(f"ovs-vswitchd does not respond: {error}") from error

    async def _turn_offload_on(self) -> None:
        await asyncio.to_thread(self._files.requested.touch)
        await self._restart(with_offload=True)
        if not self._has_offload():
            await self._change_pods(undo_tcp_offloads)  # an earlier ovs-vswitchd may have had it

    async def offload_pods(self) -> bool:
        """Give the running Pods their offloads, and return whether all have them."""
        return not await self._change_pods(enable_tcp_offloads)

    async def _turn_offload_off(self) -> None:
        if failed := await self._change_pods(undo_tcp_offloads):
            logger.error(
                "Open vSwitch keeps segmentation offload, because these Pods keep their offloads: %s. "
                "Delete them, and restart the agent",
                abbreviate(failed),
            )
            return
        await asyncio.to_thread(self._files.requested.unlink, missing_ok=True)
        if self._has_offload() and (full := await asyncio.to_thread(space_problem, self._database.run_dir)):
            logger.error("Open vSwitch keeps segmentation offload: %s Then restart the agent", full)
            return
        await self._restart(with_offload=False)

    async def _restart(self, *, with_offload: bool) -> None:
        """Make ovs-vswitchd exit if it runs in the other mode, provided that it will be started again."""
        if self._has_offload() == with_offload or not await asyncio.to_thread(self._files.supervised.exists):
            return
        logger.info(
            "Restarting ovs-vswitchd to turn segmentation offload %s", "on" if with_offload else "off"
        )
        await self._call("exit")
        with suppress(TimeoutError):  # the outcome reports it
            async with asyncio.timeout(RESTART_TIMEOUT):
                while self._has_offload() != with_offload or not await self._responds():
                    await asyncio.sleep(_POLL)

    async def _responds(self) -> bool:
        try:
            return bool(await self._call("version"))
        except OSError:
            return False

    async def _change_pods(self, change: Callable[[str], bool | None]) -> list[str]:
        """Change the device of each running Pod, and return the Pods for which that raised or was False."""
        failed = []
        for port in list(self._bridge.ports()):
            if (pod := pod_interface(port)) is None or not pod.netns:
                continue
            try:
                if await self._netlink.run(partial(_change_device, pod, change), pod.netns) is False:
                    failed.append("/".join(pod.key))
            except (NetworkNamespaceGone, LinkNotFound):
                continue
            except OSError as error:
                logger.error("Failed to change the offloads of Pod %s/%s: %s", *pod.key, error)
                failed.append("/".join(pod.key))
        return failed


def _change_device(pod: PodInterface, change: Callable[[str], bool | None], ipr: IPRoute) -> bool | None:
    (link,) = ipr.get_links(link_index(ipr, pod.ifname))
    is_pods = link.get("address") == pod.mac  # a path in /proc can belong to another process by now
    return change(pod.ifname) if is_pods else None
