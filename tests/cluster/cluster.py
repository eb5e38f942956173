"""Two nodes and a control plane with the project in them, from nothing to ready."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.cluster import images, installation
from tests.cluster.controlplane import ControlPlane
from tests.cluster.node import Node
from tests.cluster.place import place


@dataclass
class Cluster:
    directory: Path
    plane: ControlPlane
    nodes: list[Node]

    def kubectl(self, *arguments: str | Path, **options: object) -> str:
        return self.plane.kubectl(*arguments, **options)  # type: ignore[arg-type]


@contextmanager
def running(nodes: int = 2, gates: Mapping[str, bool] = {}) -> Iterator[Cluster]:
    """Raises binaries.Unavailable and MachineError. Everything ends with the block, or with this process."""
    began = time.monotonic()

    def say(text: str) -> None:
        print(f"cluster: {time.monotonic() - began:4.0f} s  {text}", file=sys.stderr, flush=True)

    with ExitStack() as stack:
        images.archives()
        say("images are there")
        directory = stack.enter_context(place())
        plane = ControlPlane(directory)
        stack.callback(plane.machine.end)
        say("the control plane is ready")
        members = []
        for number in range(1, nodes + 1):
            name = f"node-{number}"
            members.append(Node(name, f"172.30.0.{10 + number}", plane, directory / name))
            stack.callback(members[-1].machine.end)
            members[-1].start()
        say("the nodes run")
        for node in members:
            plane.machine.until(*plane.command("get", "node", node.name))
        installation.install(plane, members, directory / "helm", gates)
        say("antrea-py is ready")
        yield Cluster(directory, plane, members)
