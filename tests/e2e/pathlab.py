"""Compare ConnectionReviews with probes, from every Pod, Node and external client to every address."""

from __future__ import annotations

import asyncio
import json
import re
import socket
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from dataclasses import dataclass, field

from antctl.connections.question import PATH
from client import resources
from client.errors import ApiError
from client.rest import RestClient
from lab import pods
from lab.apply import Document
from lab.handle import Lab
from lab.probing import Outcome, Probe, Prober
from tests.e2e import pathsets
from tests.e2e.pathsets import HOST_PODS, NAMESPACE, NODES, OUTSIDE, PODS, PORT, SERVICE_PORT
from tests.e2e.servicelab import ServiceLab
from tests.support.patience import stretched
from tests.support.podnet import inside

STOPPED = "stopped"
LOAD_BALANCER_IP = "192.0.2.50"


@dataclass
class Pair:
    """``expected`` and ``seen`` hold the servers that answer, and STOPPED."""

    spec: Document
    probe: Probe
    status: Document = field(default_factory=dict)
    expected: set[str] = field(default_factory=set)
    seen: set[str] = field(default_factory=set)

    def __str__(self) -> str:
        reasons = self.status.get("paths") or self.status
        return f"{self.spec}: explained as {self.expected}, probed as {self.seen}; {reasons}"


class PathLab(ServiceLab):
    def __init__(self, lab: Lab, client: RestClient, prober: Prober) -> None:
        super().__init__(lab, client, prober)
        self.gateways: list[str] = []
        self.results: set[str] = set()  # of all pairs so far

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Start the Pods, and an external server that answers with the address of its client."""

        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(OSError):
                writer.write(f"outside sees {writer.get_extra_info('peername')[0]}\n".encode())
                await reader.read()

        documents = [pathsets.manifest("v1", "Namespace", NAMESPACE, namespaced=False)]
        keys = {f"{NAMESPACE}/{name}": (name, node) for name, node in (PODS | HOST_PODS).items()}
        for key, (name, node) in keys.items():
            labels = pathsets.labels(name)
            documents.append(pods.pod(key, labels, [("TCP", PORT)], node=node, hostNetwork=name in HOST_PODS))
        with inside(self.namespace("outside")):
            listener = socket.create_server((OUTSIDE, PORT))
        server = await asyncio.start_server(answer, sock=listener)
        with closing(server), self._entering_at_node_1():
            async with self.given(*documents):
                self.pods = {pod.name: pod for pod in await self.lab.wait_pods_ready(self.client, list(keys))}
                nodes = json.loads(await self.client.get(resources.NODES.path()))["items"]
                self.gateways = [node["spec"]["podCIDR"].replace(".0/24", ".1") for node in nodes]
                yield

    @contextmanager
    def _entering_at_node_1(self) -> Iterator[None]:
        """Override the lab's routes, which spread external addresses over the Nodes."""
        ip, target = (
            ["ip", "-n", self.lab.directory.control_netns],
            ["to", pathsets.EXTERNAL_RANGE, "table", "77"],
        )
        subprocess.run([*ip, "route", "replace", *target, "via", NODES["node-1"]], check=True)
        subprocess.run([*ip, "rule", "add", *target], check=True)
        try:
            yield
        finally:
            subprocess.run([*ip, "rule", "del", *target], check=True)

    async def disagreements(self, seed: int) -> list[str]:
        async with self.given(*pathsets.PathGenerator(seed, self.gateways).generate()):
            status = {"status": {"loadBalancer": {"ingress": [{"ip": LOAD_BALANCER_IP}]}}}
            await self.client.patch(resources.SERVICES.path("load-balancer", NAMESPACE, "status"), status)
            # In the first pass a pair may agree only because the change has not arrived yet.
            wrong = await self._compare(await self._pairs()) or await self._compare(await self._pairs())
            return [f"seed {seed}: {pair}" for pair in wrong]

    async def _pairs(self) -> list[Pair]:
        def pod(name: str) -> Document:
            return {"pod": {"namespace": NAMESPACE, "name": name}}

        def service(name: str, port: int) -> Document:
            return {"service": {"namespace": NAMESPACE, "name": name}, "frontend": {"port": port}}

        def address(ip: str, port: int) -> tuple[Document, str, int]:
            return {"destination": {"ip": ip}, "port": port}, ip, port

        listed = json.loads(await self.client.get(resources.SERVICES.path(namespace=NAMESPACE)))["items"]
        specs = {each["metadata"]["name"]: each["spec"] for each in listed}
        alias = {"destination": {"fqdn": f"alias.{NAMESPACE}.svc.cluster.local"}, "port": SERVICE_PORT}
        internal = [
            *(({"destination": pod(name), "port": PORT}, self.pods[name].ips[0], PORT) for name in PODS),
            *(address(ip, PORT) for ip in (OUTSIDE, *self.gateways)),
            (alias, specs["cluster-ip"]["clusterIP"], SERVICE_PORT),
            (service("headless", PORT), self.pods["db-1"].ips[0], PORT),
            (service("node-port", SERVICE_PORT), specs["node-port"]["clusterIP"], SERVICE_PORT),
            address(specs["load-balancer"]["clusterIP"], SERVICE_PORT),
        ]
        external = [
            *(({"destination": {"node": name}, "port": PORT}, ip, PORT) for name, ip in NODES.items()),
            *(address(ip, specs["node-port"]["ports"][0]["nodePort"]) for ip in NODES.values()),
            *(address(ip, SERVICE_PORT) for ip in (LOAD_BALANCER_IP, *specs["external-ip"]["externalIPs"])),
        ]
        sources = [
            *((pod(name), str(self.pods[name].netns), internal + external) for name in PODS),
            *(({"node": name}, self.namespace(name), internal + external) for name in NODES),
            ({"ip": OUTSIDE}, self.namespace("outside"), external),
        ]
        return [
            Pair({"source": source, "entryNode": "node-1", **spec}, Probe("all", netns, ip, port, "TCP"))
            for source, netns, targets in sources
            for spec, ip, port in targets
        ]

    async def _compare(self, pairs: list[Pair]) -> list[Pair]:
        """Probe each pair until it has shown every explained result and no other. Return the rest."""
        deadline, silence = time.monotonic() + stretched(40), 0.4
        while pairs and time.monotonic() < deadline:
            for pair in pairs:
                await self._explain(pair)
                if not pair.seen <= pair.expected:
                    pair.seen.clear()
            attempts = [
                pair for pair in pairs for _ in range(6 if pair.status.get("pathCount", 1) > 1 else 1)
            ]
            probes = [pair.probe for pair in attempts]
            results = await asyncio.to_thread(self._prober.probe_all, probes, silence)
            for pair, result in zip(attempts, results, strict=True):
                if result.outcome is not Outcome.MUTE:
                    answer = result.answer.strip().removeprefix(f"{NAMESPACE}/")
                    pair.seen.add(answer if result.outcome is Outcome.ALLOWED else STOPPED)
            self.results.update(*(pair.seen for pair in pairs))
            pairs = [pair for pair in pairs if pair.seen != pair.expected]
            silence = min(1.5 * silence, 3.0)
        return pairs

    async def _explain(self, pair: Pair) -> None:
        try:
            pair.status = json.loads(await self.client.create(PATH, {"spec": pair.spec}))["status"]
        except ApiError as error:  # the controller has not seen the Service yet
            pair.expected = {str(error)}
            return
        paths = pair.status.get("paths") or [{**pair.spec, "verdict": pair.status["verdict"], "steps": [""]}]
        verdicts = {path["verdict"] for path in paths}
        assert pair.status["verdict"] == (verdicts.pop() if len(verdicts) == 1 else "Unknown")
        pair.expected = set(map(self._result, paths))

    def _result(self, path: Document) -> str:
        if path["verdict"] != "Allowed":
            return STOPPED if path["verdict"] == "Denied" else "unknown"
        end = path["destination"]
        if "pod" in end:
            return str(end["pod"]["name"])
        if node := end.get("node") or dict(zip(self.gateways, NODES, strict=True)).get(end.get("ip")):
            return str(node).replace("node", "host")
        return "outside sees " + " or ".join(re.findall(r"[\d.]{7,}", path["steps"][-1]))
