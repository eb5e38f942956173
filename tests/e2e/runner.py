"""Runs a policy set in a lab and compares what the oracle says with what real packets find."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

from client.errors import ApiError
from client.resources import PODS
from client.rest import MERGE_PATCH, RestClient
from lab.apply import Applier
from lab.handle import Lab
from lab.inventory import LabPod, probe_between
from lab.probing import Outcome, Prober, Result
from lab.probing.model import PASSED
from tests.computation.meanings import kind_of
from tests.computation.oracle import Oracle
from tests.e2e.policysets import (
    NAMESPACES,
    Manifest,
    Operation,
    PolicySet,
    World,
    is_staged,
    namespace_manifest,
    pod_manifest,
)
from tests.e2e.policysets import (
    PODS as POD_NAMES,
)
from tests.support.patience import stretched

PROBE_TIMEOUT = 0.35  # seconds of silence that count as dropped; repeated while it disagrees
SETTLE = 10.0  # seconds after which a cell that still disagrees is wrong
STOPPED = frozenset(Outcome) - PASSED


@dataclass(frozen=True)
class Cell:
    source: LabPod
    destination: LabPod
    protocol: str
    port: int
    family: int

    def __str__(self) -> str:
        return f"{self.source.key} → {self.destination.key} {self.protocol} {self.port} IPv{self.family}"


class Arena:
    """Nine pods in three namespaces on the nodes of a running lab. A slow machine gives ``patience`` times as
    long for an answer and for a change to arrive."""

    def __init__(
        self,
        lab: Lab,
        client: RestClient,
        prober: Prober,
        families: Sequence[int],
        patience: float = 1.0,
        oracle: Oracle | None = None,
    ) -> None:
        self.lab = lab
        self.client = client
        self.prober = prober
        self.families = families
        self.patience = patience
        self.pods: list[LabPod] = []
        self.oracle = oracle or Oracle()
        self._policies: dict[tuple[str, str, str], Manifest] = {}  # those that are there
        self._denied: set[str] = set()  # the cells that were, when they were last probed
        self._applier = Applier(client)

    async def prepare(self, nodes: Sequence[str], static: bool = True) -> None:
        """``static``: some of the pods are, see ``pod_manifest``."""
        keys = [(namespace, pod) for namespace in NAMESPACES for pod in POD_NAMES]
        for namespace in NAMESPACES:
            await self._applier.apply(namespace_manifest(namespace))
        for number, (namespace, pod) in enumerate(keys):
            path = f"/api/v1/namespaces/{namespace}/pods"
            try:
                node = nodes[number % len(nodes)]
                await self.client.create(path, pod_manifest(namespace, pod, node, static))
            except ApiError as error:
                if error.status != 409:  # it is there: a pod's ports cannot be changed anyway
                    raise
        self.pods = await self.lab.wait_pods_ready(
            self.client, [f"{n}/{p}" for n, p in keys], timeout=90 * self.patience
        )
        await self._read_objects()

    async def _read_objects(self) -> None:
        """The oracle reads what the API holds, with the label that namespaces get and the pods' addresses."""
        for kind, path in (("Namespace", "/api/v1/namespaces"), ("Pod", PODS.path())):
            listed = (await self.client.request("GET", path)).json()
            for item in listed["items"]:
                self.oracle.apply({**item, "kind": kind})

    @property
    def world(self) -> World:
        return World({(pod.namespace, pod.name): list(pod.ips) for pod in self.pods})

    async def operate(self, operation: Operation) -> None:
        key = (operation.namespace, operation.name)
        if operation.verb == "apply":
            manifest = operation.manifest
            assert manifest is not None
            await self._applier.apply(manifest)
            if is_staged(manifest):
                self.oracle.delete(kind_of(manifest), *key)
            else:
                self.oracle.apply(manifest)
            self._policies[(kind_of(manifest), *key)] = manifest
        elif operation.verb == "delete":
            kind = kind_of(operation.manifest) if operation.manifest is not None else "NetworkPolicy"
            await self._applier.delete(self._policies.pop((kind, *key)))
            self.oracle.delete(kind, *key)
        else:
            path = f"/api/v1/namespaces/{operation.namespace}/pods/{operation.name}"
            await self.client.patch(path, {"metadata": {"labels": operation.labels}}, MERGE_PATCH)
            self.oracle.apply({**(await self.client.request("GET", path)).json(), "kind": "Pod"})

    def if_enforced(self) -> Oracle:
        """An oracle that knows the staged policies, too."""
        oracle = copy.deepcopy(self.oracle)
        for manifest in self._policies.values():
            oracle.apply(manifest)
        return oracle

    async def clear(self) -> None:
        """Back to the start: no policies, the labels that the pods were made with."""
        self._denied.clear()
        for (_, namespace, name), manifest in list(self._policies.items()):
            await self.operate(Operation("delete", namespace, name, manifest))
        for pod in self.pods:
            labels: dict[str, str | None] = dict(pod_manifest(pod.namespace, pod.name)["metadata"]["labels"])
            present = self.oracle.pods[(pod.namespace, pod.name)]["metadata"].get("labels") or {}
            labels |= {key: None for key in present if key not in labels}
            if any(present.get(key) != value for key, value in labels.items()):
                await self.operate(Operation("label", pod.namespace, pod.name, labels=labels))

    def cells(self, probes: Sequence[tuple[str, int]]) -> list[Cell]:
        return [
            Cell(source, destination, protocol, port, family)
            for source in self.pods
            for destination in self.pods
            for protocol, port in probes
            for family in self.families
        ]

    def expected(self, cell: Cell) -> bool:
        return self.oracle.allowed(
            cell.source.key, cell.destination.key, cell.protocol, cell.port, cell.family
        )

    async def _probe(self, cells: Sequence[Cell], timeout: float = PROBE_TIMEOUT) -> list[Result]:
        probes = []
        for cell in cells:
            probe = probe_between(cell.source, cell.destination, cell.port, cell.protocol, cell.family)
            assert probe is not None, f"{cell} cannot be probed"
            probes.append(probe)
        return await asyncio.to_thread(self.prober.probe_all, probes, timeout * self.patience)

    async def disagreements(self, probes: Sequence[tuple[str, int]], settle: float = SETTLE) -> list[str]:
        """A sentence for each cell in which packets and oracle still disagree after the time to settle.

        A change takes some milliseconds to arrive. So first the cells that it turns are probed until they
        agree, and then all of them.
        """
        cells = self.cells(probes)
        allowed = {str(cell) for cell in cells if self.expected(cell)}
        deadline = asyncio.get_running_loop().time() + stretched(settle) * self.patience
        turned = [cell for cell in cells if (str(cell) in allowed) == (str(cell) in self._denied)]
        self._denied ^= set(map(str, turned))
        wrong, _ = await asyncio.gather(self._disagreeing(turned, allowed), asyncio.sleep(PROBE_TIMEOUT))
        while True:
            while wrong and asyncio.get_running_loop().time() < deadline:
                await asyncio.sleep(0.1)
                wrong = await self._disagreeing(wrong, allowed)
            if wrong:
                break
            wrong = await self._disagreeing(cells, allowed)
            if not wrong:
                return []
        return [
            f"{cell}: the policies say {'allowed' if self.expected(cell) else 'denied'}" for cell in wrong
        ]

    async def _disagreeing(self, cells: Sequence[Cell], allowed: set[str]) -> list[Cell]:
        """Who connects is let through, whether or not the other end has had the time to answer. Silence where
        an answer is due may be that of a busy machine: those cells are asked again, alone and for longer."""
        results = await self._probe(cells)
        silent = [
            number
            for number, result in enumerate(results)
            if result.outcome is Outcome.TIMEOUT and str(cells[number]) in allowed
        ]
        again = await self._probe([cells[number] for number in silent], stretched(2 * PROBE_TIMEOUT))
        for number, result in zip(silent, again, strict=True):
            results[number] = result
        return [
            cell
            for cell, result in zip(cells, results, strict=True)
            if result.outcome not in ((Outcome.ALLOWED, Outcome.MUTE) if str(cell) in allowed else STOPPED)
        ]

    async def run(self, policies: PolicySet) -> list[str]:
        """Sentences about everything that was wrong; empty if every cell of every step agreed."""
        found: list[str] = []
        for number, step in enumerate(policies.steps):
            for operation in step:
                await self.operate(operation)
            for sentence in await self.disagreements(policies.probes):
                found.append(f"seed {policies.seed}, step {number}: {sentence}")
            if found:
                found += [f"  after: {operation} {operation.manifest or ''}" for operation in step]
                break
        await self.clear()
        return found


@asynccontextmanager
async def arena_of(lab: Lab, oracle: Oracle | None = None) -> AsyncIterator[Arena]:
    """In all of the lab's IP families. The pods stay for the next test, the policies go."""
    families = {"ipv4": [4], "ipv6": [6], "dual": [4, 6]}[lab.directory.facts().family]
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = Arena(lab, client, prober, families, oracle=oracle)
            await made.prepare(lab.directory.nodes())
            try:
                yield made
            finally:
                await made.clear()
