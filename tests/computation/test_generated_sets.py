"""The sets of policies that end-to-end tests probe with packets, without any packet: the computation serves
what the oracle says, and two opinions on what that means for a connection agree in each cell."""

from __future__ import annotations

import copy
import itertools
from collections.abc import Iterator

from tests.computation.manifests import Manifest
from tests.computation.meanings import kind_of
from tests.computation.native_oracle import Compiled, Selection
from tests.computation.oracle import Oracle, Presence
from tests.computation.world import World
from tests.e2e import policysets
from tests.e2e.nativesets import NativeGenerator
from tests.e2e.nativeverdicts import TIERS, NativeOracle
from tests.e2e.policysets import NAMESPACES, PODS, Operation

KEYS = list(itertools.product(NAMESPACES, PODS))
ADDRESSES = {key: [f"10.10.{1 + number % 2}.{number + 2}"] for number, key in enumerate(KEYS)}


class Still(Oracle):
    """The oracle at a moment: nothing changes, so it remembers what everything comes to."""

    def __init__(self, oracle: Oracle) -> None:
        super().__init__()
        vars(self).update(vars(oracle))
        self._compiled = oracle.native()
        self._selected: dict[int, list[Presence]] = {}

    def native(self) -> list[Compiled]:
        return self._compiled

    def selected(self, part: Selection) -> Iterator[Presence]:
        known = self._selected.get(id(part))  # they stay as long as what is compiled
        if known is None:
            known = self._selected[id(part)] = list(super().selected(part))
        return iter(known)


class Cluster:
    """Nine pods on two nodes, as in a lab."""

    def __init__(self) -> None:
        self.world, self.opinion = World(), NativeOracle()
        self.uids = itertools.count()
        self.policies: dict[tuple[str, str, str], Manifest] = {}
        api = "crd.antrea.io/v1beta1"
        for name, priority in TIERS.items():
            spec = {"priority": priority}
            self.put({"apiVersion": api, "kind": "Tier", "metadata": {"name": name}, "spec": spec})
        for name in NAMESPACES:
            manifest = policysets.namespace_manifest(name)
            manifest["metadata"]["labels"]["kubernetes.io/metadata.name"] = name
            self.put(manifest)
        for number, key in enumerate(KEYS):
            pod = policysets.pod_manifest(*key, node=f"node-{number % 2}")
            self.put({**pod, "status": {"podIPs": [{"ip": ip} for ip in ADDRESSES[key]]}})

    def put(self, manifest: Manifest) -> None:
        self.opinion.apply(manifest)
        self.world.change(manifest)

    def operate(self, operation: Operation) -> None:
        key = (operation.namespace, operation.name)
        if operation.verb == "label":
            pod = copy.deepcopy(dict(self.opinion.pods[key]))
            labels = {**pod["metadata"]["labels"], **operation.labels}
            pod["metadata"]["labels"] = {name: value for name, value in labels.items() if value is not None}
            self.put(pod)
            return
        kind = "NetworkPolicy" if operation.manifest is None else kind_of(operation.manifest)
        if operation.verb == "delete":
            gone = self.policies.pop((kind, *key))
            self.opinion.delete(kind, *key)
            self.world.remove(gone)
            return
        assert operation.manifest is not None
        known = self.policies.get((kind, *key))
        uid = known["metadata"]["uid"] if known else f"uid-{next(self.uids)}"
        manifest = {**operation.manifest, "metadata": {**operation.manifest["metadata"], "uid": uid}}
        self.policies[(kind, *key)] = manifest
        self.put(policysets.annotated(manifest, "enforce"))  # test_staged has what is served of the others


def test_25_generated_sets() -> None:
    seen = set()
    for seed in range(25):
        cluster = Cluster()
        policies = NativeGenerator(seed, policysets.World(ADDRESSES), dual=False).generate()
        for number, step in enumerate(policies.steps):
            for operation in step:
                cluster.operate(operation)
            seen |= {kind for kind, _, _ in cluster.policies}
            oracle = Still(cluster.world.oracle)
            for source, destination in itertools.product(KEYS, KEYS):
                for protocol, port in policies.probes:
                    connection = (source, destination, protocol, port)
                    served = oracle.allowed(*connection)
                    assert served == cluster.opinion.allowed(*connection), (seed, number, connection)
    assert {"K8sClusterNetworkPolicy", "AdminNetworkPolicy", "BaselineAdminNetworkPolicy"} <= seen
