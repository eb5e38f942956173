"""Simulate a node's power loss and recovery, without notification or cleanup."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from lab.errors import LabError
from lab.nodes import ovs, topology
from lab.supervisor.control import Progress, text

if TYPE_CHECKING:
    from lab.supervisor.lab import RunningLab


class Power:
    """The control socket's power-off and power-on handlers."""

    def __init__(self, lab: RunningLab) -> None:
        self._lab = lab

    def handlers(self) -> dict[str, Any]:
        return {"power-off": self._on_off, "power-on": self._on_on}

    async def _on_off(self, request: dict[str, Any], progress: Progress) -> None:
        name = self._node(request)
        # Take the links down first, so that exiting processes cannot notify their peers.
        await topology.plug(self._lab.directory.control_netns, self._lab.nodes[name], "down")
        await asyncio.gather(*(child.stop(grace=0) for child in self._children(name)))
        self._notify_outside()
        self._say(f"{name}: has no power", progress)

    async def _on_on(self, request: dict[str, Any], progress: Progress) -> None:
        name = self._node(request)
        lab = self._lab
        node, namespace = lab.directory.node(name), lab.directory.node_netns(name)
        await topology.plug(lab.directory.control_netns, lab.nodes[name], "up")
        for child in self._children(name):
            child.start()
        await ovs.initialize(node)
        if lab.facts.underlay_datapath == "userspace":
            await ovs.make_underlay_bridge(node, namespace)
        await lab.connect_underlay(name)
        self._notify_outside()
        self._say(f"{name}: has power", progress)

    def _say(self, step: str, progress: Progress) -> None:
        self._lab.say(step)
        progress(step)

    def _notify_outside(self) -> None:
        if self._lab.outside:
            self._lab.outside.nodes_changed()

    def _children(self, node: str) -> list[Any]:
        """Return a node's processes in start order."""
        return [child for name, child in self._lab.children.items() if name.startswith(f"{node}/")]

    def _node(self, request: dict[str, Any]) -> str:
        name = text(request, "name")
        if name not in self._lab.nodes:
            there = ", ".join(sorted(self._lab.nodes)) or "none"
            raise LabError(f"the lab has no node {name!r}; it has {there}")
        return name
