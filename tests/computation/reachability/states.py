"""The generated policy sets of tests/e2e as states of a cluster, one after each step."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import permutations
from typing import NamedTuple

from tests.computation.manifests import Manifest
from tests.computation.meanings import kind_of
from tests.computation.oracle import Key
from tests.e2e.nativesets import NativeGenerator
from tests.e2e.nativeverdicts import TIERS
from tests.e2e.policysets import (
    NAMESPACES,
    PODS,
    Generator,
    Operation,
    World,
    is_staged,
    namespace_manifest,
    pod_manifest,
)

ADDRESSES = {
    (namespace, name): [
        f"10.10.{row % 2}.{3 * row + column + 2}",
        f"fd00:10:{row % 2}::{3 * row + column + 2}",
    ]
    for row, namespace in enumerate(NAMESPACES)
    for column, name in enumerate(PODS)
}


Object = tuple[str, str, str]  # kind, namespace, name


class State(NamedTuple):
    objects: list[Manifest]
    probes: list[tuple[str, int]]


def enforced(objects: list[Manifest]) -> list[Manifest]:
    """What an oracle gets: a staged policy decides nothing."""
    return [each for each in objects if not is_staged(each)]


def states(seed: int, native: bool) -> Iterator[State]:
    """``native``: with Antrea's own policies."""
    known: dict[Object, Manifest] = {}
    for manifest in _cluster():
        known[_key(manifest)] = manifest
    generator = (NativeGenerator if native else Generator)(seed, World(ADDRESSES), dual=True)
    policies = generator.generate()
    yield State(list(known.values()), policies.probes)
    for step in policies.steps:
        for operation in step:
            _apply(known, operation)
        yield State(list(known.values()), policies.probes)


def _cluster() -> Iterator[Manifest]:
    yield from map(namespace_manifest, NAMESPACES)
    for name, priority in TIERS.items():
        api, metadata = "crd.antrea.io/v1beta1", {"name": name}
        yield {"apiVersion": api, "kind": "Tier", "metadata": metadata, "spec": {"priority": priority}}
    for key, ips in ADDRESSES.items():
        status = {"phase": "Running", "podIPs": [{"ip": ip} for ip in ips]}
        yield {**pod_manifest(*key, "node-1"), "status": status}


def _key(manifest: Manifest) -> Object:
    return kind_of(manifest), manifest["metadata"].get("namespace", ""), manifest["metadata"]["name"]


def _apply(known: dict[Object, Manifest], operation: Operation) -> None:
    if operation.verb == "label":
        key = ("Pod", operation.namespace, operation.name)
        pod = known[key]
        labels = {**pod["metadata"]["labels"], **operation.labels}
        kept = {name: value for name, value in labels.items() if value is not None}
        known[key] = {**pod, "metadata": {**pod["metadata"], "labels": kept}}
        return
    kind = "NetworkPolicy" if operation.manifest is None else kind_of(operation.manifest)
    key = (kind, operation.namespace, operation.name)
    if operation.verb == "delete":
        del known[key]
        return
    assert operation.manifest is not None
    metadata = {**operation.manifest["metadata"], "uid": "/".join(key)}
    known[key] = {**operation.manifest, "metadata": metadata}


def pairs() -> Iterator[tuple[Key, Key]]:
    return permutations(ADDRESSES, 2)
