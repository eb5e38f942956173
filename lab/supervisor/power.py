"""Simulate a node's power loss, recovery and reboot, without notification or cleanup."""

from __future__ import annotations

import asyncio
import shlex
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, Any

from lab.journal import Journal
from lab.nodes import netns, ovs, topology
from lab.shell import run
from lab.supervisor.control import Progress, text

if TYPE_CHECKING:
    from lab.supervisor.lab import RunningLab


class Power:
    """The control socket's power-off, power-on and reboot handlers."""

    def __init__(self, lab: RunningLab) -> None:
        self._lab = lab

    def handlers(self) -> dict[str, Any]:
        return {"power-off": self._on_off, "power-on": self._on_on, "reboot": self._on_reboot}

    async def _on_off(self, request: dict[str, Any], progress: Progress) -> None:
        name = self._node(request)
        # Take the links down first, so that exiting processes cannot notify their peers.
        await topology.plug(self._lab.directory.control_netns, self._lab.nodes[name], "down")
        await asyncio.gather(*(child.stop(grace=0) for child in self._children(name)))
        self._notify_outside()
        self._lab.say(f"{name}: has no power", progress)

    async def _on_on(self, request: dict[str, Any], progress: Progress) -> None:
        name = self._node(request)
        lab = self._lab
        await topology.plug(lab.directory.control_netns, lab.nodes[name], "up")
        # As on a real machine, the network is configured before the kubelet and the agent start.
        for daemon in ("ovsdb-server", "ovs-vswitchd"):
            lab.child(f"{name}/{daemon}").start()
        await lab.connect_switch(name)
        for child in self._children(name):
            child.start()
        self._notify_outside()
        lab.say(f"{name}: has power", progress)

    async def _on_reboot(self, request: dict[str, Any], progress: Progress) -> None:
        async with self._lab.changing_nodes:
            name = self._node(request)
            command = shlex.split(text(request, "beforeNetwork", "true"))
            await self._on_off(request, progress)
            await self._erase_volatile_state(name)
            try:
                await run(["ip", "netns", "exec", self._lab.directory.node_netns(name), *command])
            finally:
                await self._on_on(request, progress)

    async def _erase_volatile_state(self, name: str) -> None:
        """Replace the node's network namespace, remove those of its Pods, and empty its /var/run."""
        lab, directory = self._lab, self._lab.directory
        node, control, namespace = directory.node(name), directory.control_netns, directory.node_netns(name)
        await netns.remove_all(Journal(node.journal))
        await topology.remove_node(control, namespace, lab.nodes[name], lab.journal)
        # The manifests keep OVSDB and Antrea's Pod addresses in /var/run/antrea. A primary CNI plugin keeps
        # its addresses on disk.
        for path in (node.run, node.ovs, node.cni / "antrea", node.path / "ipsec-run"):
            await asyncio.to_thread(_empty, path)
        await topology.make_node(
            control, namespace, lab.addresses[name], lab.journal, lab.facts.underlay_datapath
        )
        await ovs.create_database(node)

    def _notify_outside(self) -> None:
        if self._lab.outside:
            self._lab.outside.nodes_changed()

    def _children(self, node: str) -> list[Any]:
        """Return a node's processes in start order."""
        return [child for name, child in self._lab.children.items() if name.startswith(f"{node}/")]

    def _node(self, request: dict[str, Any]) -> str:
        return self._lab.require_node(text(request, "name"))


def _empty(directory: Path) -> None:
    """Delete a directory's contents. The directory stays, because it can be a mount point."""
    for path in directory.glob("*"):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)
