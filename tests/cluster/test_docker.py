"""The manual's commands build and push an image for the Nodes' architecture, with Debian's Docker.

The Dockerfile is the real one, but its RUN steps do nothing here. tests/deploy/test_image.py runs them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster import docker
from tests.cluster.controlplane import ControlPlane
from tests.cluster.installation import REPOSITORY, TAG
from tests.cluster.machine import Machine
from tests.cluster.place import place
from tests.deploy.image import ROOT
from tests.docs.pages import code
from tests.kubernetes import binaries

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def directory() -> Iterator[Path]:
    with place() as made:
        yield made


@pytest.fixture(scope="module")
def plane(directory: Path) -> Iterator[ControlPlane]:
    started = ControlPlane(directory)
    yield started
    started.machine.end()


@pytest.fixture(scope="module")
def laptop(directory: Path, plane: ControlPlane) -> Iterator[Machine]:
    dockerfile = (ROOT / "Dockerfile").read_text()
    [base] = re.findall(r"(?m)^ARG BASE=docker\.io/(\S+)", dockerfile)
    with docker.running(directory / "docker") as machine:
        plane.connect(machine, str(plane.network[2]))
        machine.run("ln", "-s", binaries.require("kubectl"), "/run/bin")
        docker.push_inert_base(machine, base, re.findall(r"(?m)^COPY --from=\S+ (\S+)", dockerfile))
        yield machine


def pushed_architecture(laptop: Machine) -> str:
    def get(path: str) -> Any:
        url = f"http://{REPOSITORY.replace('/', '/v2/', 1)}/{path}"
        accept = "Accept: application/vnd.docker.distribution.manifest.v2+json"
        return json.loads(laptop.run(*docker.ENVIRONMENT, "curl", "-sSf", "-H", accept, url).stdout)

    return str(get(f"blobs/{get(f'manifests/{TAG}')['config']['digest']}")["architecture"])


@pytest.mark.parametrize("architecture", docker.ARCHITECTURES)
def test_pushed_image_has_the_architecture_of_the_nodes(
    plane: ControlPlane, laptop: Machine, architecture: str
) -> None:
    """The second build finds a local base image of the other architecture, which it must not use."""
    [commands] = code("get-started/install.md", "Build the image")
    assert commands in code("../README.md", "Quick start")[0]
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}}
    plane.kubectl("delete", "nodes", "--all")
    status = {"nodeInfo": {"architecture": architecture}}
    plane.kubectl("create", "-f", "-", input=json.dumps(node | {"status": status}))
    shell = ("sh", "-euc", f'cd "$0"\n{commands}', ROOT)
    print(laptop.run(*docker.ENVIRONMENT, f"KUBECONFIG={plane.admin}", *shell, timeout=1500).stdout)
    assert pushed_architecture(laptop) == architecture
