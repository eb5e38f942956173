"""Two nodes and a control plane with the project in them, from nothing to ready."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.cluster import images, installation, variant
from tests.cluster.controlplane import ControlPlane
from tests.cluster.node import Node
from tests.cluster.place import place
from tests.deploy import wheel


@dataclass
class Cluster:
    directory: Path
    plane: ControlPlane
    nodes: list[Node]
    antctl_path: Path  # installed from the wheel

    def antctl(self, *arguments: str, **options: Any) -> subprocess.CompletedProcess[str]:
        kubeconfig = f"--kubeconfig={self.plane.admin}"
        return self.plane.machine.run(self.antctl_path, *arguments, kubeconfig, timeout=1500, **options)

    def kubectl(self, *arguments: str | Path, **options: object) -> str:
        return self.plane.kubectl(*arguments, **options)  # type: ignore[arg-type]


@contextmanager
def bare(
    nodes: int = 2,
    extra_images: Sequence[Path] = (),
    index: int = 0,
    kube_proxy: bool = variant.KUBE_PROXY,
    network: str | None = None,
) -> Iterator[Cluster]:
    """Start a cluster without a Pod network. Raises binaries.Unavailable and MachineError.

    Everything ends with the block, or with this process. ``index`` and ``network`` choose the address ranges.
    """
    began = time.monotonic()

    def say(text: str) -> None:
        print(f"cluster: {time.monotonic() - began:4.0f} s  {text}", file=sys.stderr, flush=True)

    with ExitStack() as stack:
        images.archives()
        say("images are there")
        directory = stack.enter_context(place())
        antctl = wheel.install(directory / "wheel")
        plane = ControlPlane(directory, index, network=network)
        stack.callback(plane.machine.end)
        say("the control plane is ready")
        members = []
        for number in range(1, nodes + 1):
            name = f"node-{number}"
            members.append(Node(name, str(plane.network[10 + number]), plane, directory / name))
            stack.callback(members[-1].machine.end)
            members[-1].start(extra_images, kube_proxy)
        for node in members:
            plane.machine.wait_for_success(*plane.command("get", "node", node.name))
        installation.wait_for_nodes(plane, members)
        say("the nodes run")
        yield Cluster(directory, plane, members, antctl)


@contextmanager
def running(
    nodes: int = 2,
    gates: Mapping[str, bool] = {},
    extra_images: Sequence[Path] = (),
    index: int = 0,
    settings: Sequence[str] = (),
) -> Iterator[Cluster]:
    """Start a cluster as ``bare`` does, and install antrea-py. ``settings`` are values for `--set`."""
    with bare(nodes, extra_images, index) as cluster:
        installation.install(cluster.plane, cluster.nodes, cluster.antctl_path, gates, settings)
        print("cluster: antrea-py is ready", file=sys.stderr, flush=True)
        yield cluster
