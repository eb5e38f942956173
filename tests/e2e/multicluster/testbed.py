"""Helpers for tests in a ClusterSet. Clusters are numbered from 1."""

from __future__ import annotations

import asyncio
import os
import secrets
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from typing import Any

from apis.multicluster.names import MCS_SERVICE_NAME
from client.errors import ApiError
from client.resources import ENDPOINT_SLICES, GATEWAYS, SERVICES
from client.rest import RestClient
from lab import pods
from lab.apply import Applier, Document
from lab.clusterset import ClusterSet
from lab.handle import Lab
from lab.inventory import LabPod
from lab.probing import Outcome, Probe, Prober, Result
from tests.support.lab import command, print_logs
from tests.support.patience import stretched
from tests.support.periods import lab_configs
from tests.support.waiting import eventually

PORTS = (("TCP", 80), ("UDP", 80))


@contextmanager
def running_clusterset(
    clusters: int = 2, nodes: int = 2, failover: bool = False, **options: Any
) -> Iterator[ClusterSet]:
    """Yield a joined ClusterSet and remove it afterwards. ``options`` are those of ``Lab.up``.

    The clusters have the long periods of ``tests.support.periods``, unless ``failover`` is true.
    """
    clusterset = ClusterSet(f"mc-{secrets.token_hex(2)}")
    first = Lab(clusterset.name).directory
    try:
        with lab_configs(options.get("agent_config"), options.get("controller_config"), failover) as configs:
            clusterset.up(clusters, nodes, **options | configs)
        yield clusterset
    except BaseException:
        for lab in clusterset.clusters if first.exists else ():
            print_logs(lab)
        raise
    finally:
        if first.exists:
            clusterset.down()


class Bed:
    """One test's clients and Namespace. Objects that it applies are deleted after the test.

    Register other repairs with ``cleanup``, before breaking anything.
    """

    def __init__(
        self, clusterset: ClusterSet, clients: Mapping[int, RestClient], cleanup: AsyncExitStack
    ) -> None:
        self.clusterset = clusterset
        self.clients = clients
        self.cleanup = cleanup
        self.namespace = f"t-{secrets.token_hex(3)}"
        self.prober = cleanup.enter_context(Prober(clusterset.probe_ports))
        self._appliers = {number: Applier(client, self.namespace) for number, client in clients.items()}

    def lab(self, cluster: int) -> Lab:
        return self.clusterset.cluster(cluster)

    async def apply(self, cluster: int, *documents: Document) -> None:
        for document in documents:
            if (await self._appliers[cluster].apply(document)).what == "created":
                self.cleanup.push_async_callback(self.delete, cluster, document)

    async def delete(self, cluster: int, document: Document) -> None:
        await self._appliers[cluster].delete(document)

    async def get(self, cluster: int, path: str) -> Any:
        """Return the object or list at an API path, or None if it does not exist."""
        try:
            return (await self.clients[cluster].request("GET", path)).json()
        except ApiError as error:
            if error.status != 404:
                raise
            return None

    async def pod(
        self, cluster: int, name: str, node: str = "node-1", labels: Mapping[str, str] | None = None
    ) -> LabPod:
        """Start a Pod that answers with its key on TCP and UDP port 80. The default label is app=NAME."""
        key = name if "/" in name else f"{self.namespace}/{name}"
        labels = {"app": key.partition("/")[2]} if labels is None else labels
        await self.apply(cluster, pods.pod(key, labels, PORTS, node))
        return (await self.lab(cluster).wait_pods_ready(self.clients[cluster], [key], stretched(60)))[0]

    async def export(self, cluster: int, name: str, annotations: Mapping[str, str] = {}, **spec: Any) -> None:
        """Create and export a Service for the Pods with app=NAME."""
        ports = [{"name": protocol.lower(), "protocol": protocol, "port": port} for protocol, port in PORTS]
        spec = {"selector": {"app": name}, "ports": ports, **spec}
        await self.apply(
            cluster,
            {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec},
            {
                "apiVersion": "multicluster.x-k8s.io/v1alpha1",
                "kind": "ServiceExport",
                "metadata": {"name": name, "annotations": dict(annotations)},
            },
        )

    async def imported(self, cluster: int, name: str) -> str:
        """Wait until a Service is imported, and return its address."""
        path = SERVICES.path(f"antrea-mc-{name}", self.namespace)
        service = await eventually(lambda: self.get(cluster, path), f"the import of {name}", timeout=90)
        return str(service["spec"]["clusterIP"])

    async def expect_endpoints(self, cluster: int, name: str, expected: Sequence[LabPod]) -> None:
        """Wait until an imported Service has exactly these ready endpoints."""

        async def check() -> bool:
            slices = (await self.get(cluster, ENDPOINT_SLICES.path(namespace=self.namespace)))["items"]
            return {pod.ips[0] for pod in expected} == {
                endpoint["addresses"][0]
                for each in slices
                if each["metadata"]["labels"].get(MCS_SERVICE_NAME) == name
                for endpoint in each.get("endpoints") or ()
                if endpoint.get("conditions", {}).get("ready", True)
            }

        await eventually(
            check, f"{[pod.name for pod in expected]} to back {name} in cluster {cluster}", timeout=90
        )

    async def use_gateways(self, cluster: int, nodes: Sequence[str]) -> None:
        """Make only these nodes gateways until the test ends."""
        self.cleanup.push_async_callback(self._set_gateways, cluster, self.lab(cluster).directory.nodes())
        await self._set_gateways(cluster, nodes)

    async def _set_gateways(self, cluster: int, nodes: Sequence[str]) -> None:
        async def check() -> bool:
            gateways = (await self.get(cluster, GATEWAYS.path()))["items"]
            return {each["metadata"]["name"] for each in gateways} == set(nodes)

        await self.clusterset.set_gateways(cluster, nodes)
        await eventually(check, f"the Gateways {nodes} in cluster {cluster}", timeout=90)

    async def probe(self, source: LabPod, target: LabPod | str, protocol: str = "TCP") -> Result:
        return await asyncio.to_thread(self.prober.probe, probe_of(source, target, protocol))

    async def expect(
        self, source: LabPod, target: LabPod | str, outcome: Outcome = Outcome.ALLOWED, protocol: str = "TCP"
    ) -> Result:
        """Probe until the outcome is the expected one."""

        async def check() -> Result | None:
            result = await self.probe(source, target, protocol)
            return result if result.outcome is outcome else None

        return await eventually(check, f"{probe_of(source, target, protocol)}: {outcome.value}", timeout=90)

    async def run(self, program: str, *arguments: str) -> tuple[int, str]:
        """Run antctl or antrea-lab with the lab's kubeconfig. Return the exit status and all output."""
        variables = {"KUBECONFIG": str(self.clusterset.kubeconfig), "ANTREA_LAB": self.clusterset.name}
        process = await asyncio.create_subprocess_exec(
            command(program),
            *arguments,
            env={**os.environ, **variables},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        return await process.wait(), output.decode()


def probe_of(source: LabPod, target: LabPod | str, protocol: str = "TCP") -> Probe:
    """Build a probe to port 80 of a Pod or an address."""
    assert source.netns is not None
    address, expected = (target, None) if isinstance(target, str) else (target.ips[0], target.key)
    return Probe(source.full_name, source.netns, address, 80, protocol, expected, listening=True)


@asynccontextmanager
async def open_bed(clusterset: ClusterSet) -> AsyncIterator[Bed]:
    async with AsyncExitStack() as stack:
        labs = enumerate(clusterset.clusters, 1)
        bed = Bed(clusterset, {n: await stack.enter_async_context(lab.client()) for n, lab in labs}, stack)
        for number in bed.clients:
            await bed.apply(number, pods.namespace(bed.namespace))
        yield bed
