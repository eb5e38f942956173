"""Populate a real kube-apiserver with a large cluster through its API, optionally saving the data.

The objects are the first shape of benchmarks.shapes: 25,000 Namespaces with four Pods and three policies
each, on 1,000 nodes. Each Pod's status is written after creation, as a kubelet does. Only etcd's data is
saved; keys and ports are new on each run.
"""

from __future__ import annotations

import json
import random
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from benchmarks import load, shapes
from benchmarks.common import Progress
from tests.kubernetes.cluster import Cluster

NAMESPACES, NODES = 25_000, 1_000
CONNECTIONS = 32
COMPLETE = "filled.json"

# No controller manager runs to create the ServiceAccounts that Pod admission requires.
ARGUMENTS = (
    "--disable-admission-plugins=ServiceAccount,ResourceQuota,LimitRanger",
    "--advertise-address=127.0.0.1",  # otherwise it needs a default route
    "--max-requests-inflight=0",
    "--max-mutating-requests-inflight=0",
    "--enable-priority-and-fairness=false",
)


@dataclass(frozen=True)
class Size:
    """A fraction ``scale`` of the full cluster. ``nodes`` overrides the scaled node count."""

    scale: float
    nodes: int | None = None


@dataclass(frozen=True)
class Content:
    """The cluster's layout: the ``app-N`` label and node of each Namespace's Pods."""

    nodes: int
    namespaces: dict[str, list[tuple[str, str]]]  # name → (label key, node) of each Pod

    @property
    def policies(self) -> int:
        return 3 * len(self.namespaces)

    @property
    def summary(self) -> str:
        count = len(self.namespaces)
        return f"{count:,} namespaces, {4 * count:,} pods on {self.nodes:,} nodes, {self.policies:,} policies"


def node_name(number: int) -> str:
    return f"node-{number}"


def _shape(size: Size) -> tuple[shapes.Cluster, int]:
    made = shapes.Cluster()
    shapes.small_namespaces(made, max(int(NAMESPACES * size.scale), 20))
    return made, max(size.nodes or int(NODES * size.scale), 40)


def _placement(pods: int, nodes: int) -> list[int]:
    chance = random.Random(11)
    return [chance.randrange(nodes) for _ in range(pods)]


def content(size: Size) -> Content:
    made, nodes = _shape(size)
    namespaces: dict[str, list[tuple[str, str]]] = {}
    for (namespace, labels), node in zip(made.pods, _placement(len(made.pods), nodes), strict=True):
        namespaces.setdefault(namespace, []).append((next(iter(labels)), node_name(node)))
    return Content(nodes, namespaces)


def _text(document: Any) -> str:
    return json.dumps(document, separators=(",", ":"))


def _creation(document: dict[str, Any]) -> dict[str, Any]:
    """Return the object without server-set metadata, for a create request."""
    theirs = ("uid", "resourceVersion", "creationTimestamp", "managedFields", "generation")
    metadata = {key: value for key, value in document["metadata"].items() if key not in theirs}
    return {**document, "metadata": metadata}


def jobs(size: Size) -> Iterator[str]:
    """Yield the load generator jobs that populate the cluster."""
    made, nodes = _shape(size)
    for number in range(nodes):
        document = {"kind": "Node", "apiVersion": "v1", "metadata": {"name": node_name(number)}}
        yield load.job(("POST", "/api/v1/nodes", _text(document)))
    for document in made.namespaces:
        body = {**_creation(document), "kind": "Namespace", "apiVersion": "v1"}
        yield load.job(("POST", "/api/v1/namespaces", _text(body)))
    yield ""
    for document in made.policies:
        path = f"/apis/networking.k8s.io/v1/namespaces/{document['metadata']['namespace']}/networkpolicies"
        body = {**_creation(document), "kind": "NetworkPolicy", "apiVersion": "networking.k8s.io/v1"}
        yield load.job(("POST", path, _text(body)))
    placement = _placement(len(made.pods), nodes)
    for number, (raw, node) in enumerate(zip(made.raw_pods(), placement, strict=True)):
        document = _creation(json.loads(raw))
        metadata = document["metadata"]
        head: dict[str, Any] = {"kind": "Pod", "apiVersion": "v1", "metadata": metadata}
        spec = {**document["spec"], "nodeName": node_name(node)}
        address = f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"
        status = {**document["status"], "podIP": address, "podIPs": [{"ip": address}]}
        path = f"/api/v1/namespaces/{metadata['namespace']}/pods"
        yield load.job(
            ("POST", path, _text({**head, "spec": spec})),
            ("PUT", f"{path}/{metadata['name']}/status", _text({**head, "spec": spec, "status": status})),
        )


@asynccontextmanager
async def filled(
    size: Size, keep: Path | None, scratch: Path, generator: load.Load, progress: Progress
) -> AsyncIterator[Cluster]:
    """Yield a running, populated cluster. etcd's data is stored in ``keep`` and reused if complete."""
    cluster = Cluster(scratch / "cluster", controllers=(), arguments=ARGUMENTS, audit=False)
    complete = False
    if keep is not None:
        note = keep / COMPLETE
        complete = note.exists() and json.loads(note.read_text()) == asdict(size)
        if not complete:
            shutil.rmtree(keep / "etcd", ignore_errors=True)
            note.unlink(missing_ok=True)
        (keep / "etcd").mkdir(parents=True, exist_ok=True)
        cluster.directory.mkdir(parents=True)
        (cluster.directory / "etcd").symlink_to(keep / "etcd")
    try:
        await cluster.start()
        if not complete:
            progress("  filling the Kubernetes API (not measured)")
            took = await generator.fill(
                load.administrator(cluster),
                jobs(size),
                CONNECTIONS,
                lambda done: progress(f"  {done:,} requests"),
            )
            progress(f"  filled with {took['requests']:,} requests in {took['seconds']:.0f} s")
            if keep is not None:
                note.write_text(json.dumps(asdict(size)) + "\n")
        yield cluster
    finally:
        await cluster.stop()
