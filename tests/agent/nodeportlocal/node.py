"""One node with Open vSwitch, a Kubernetes API of its own, and NodePortLocal as the agent's main starts it.

The API, and the test that talks to it, are in the node's network namespace, with the packet filter.
"""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import yaml

from agent import config
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.nodes.controller import NodeController
from agent.core.services.watches import ServiceWatches
from agent.features.nodeportlocal.annotation import KEY
from agent.features.nodeportlocal.feature import NodePortLocal
from agent.features.nodeportlocal.objects import ENABLED
from agent.host.netlink import Netlink
from client import kubeconfig
from client.endpoint import Endpoint, bearer
from client.reflector import Reflector
from client.resources import NODES, PODS, SERVICES
from client.rest import RestClient
from client.sharedwatch import SharedWatch
from lab import apply
from runtime.tasks import Supervisor
from tests.agent.egress.cluster import EgressNode, Outside, cluster
from tests.agent.pipeline.nodes import NODE1
from tests.lab.api.process import LabApi
from tests.support.patience import stretched
from tests.support.podnet import inside

ACCESS = Path(__file__).parents[3] / "deploy" / "base" / "access-agent.yaml"
ON = "nodePortLocal: {enable: true, portRange: 61000-61009}"
TOKEN = "/api/v1/namespaces/kube-system/serviceaccounts/antrea-agent/token"


class World:
    def __init__(self, node: EgressNode, outside: Outside, api: LabApi, directory: Path) -> None:
        self.node = node
        self.outside = outside
        self.api = api
        self._directory = directory

    @asynccontextmanager
    async def agent(self, setting: str = ON) -> AsyncIterator[Supervisor]:
        """With what deploy/ lets the agent do."""
        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        token = self.api.create(TOKEN, request)["status"]["token"]
        file = self._directory / "agent.conf"
        file.write_text(f"nodeName: n1\nrunDir: {self._directory}\n{setting}\n")
        supervisor, netlink = Supervisor(), Netlink()
        async with RestClient(Endpoint(self.api.url, tls=self.api.context(), headers=bearer(token))) as kube:
            nodes = NodeController(NODE1, None, None, None)  # type: ignore[arg-type]
            supervisor.start("nodes", Reflector(kube, NODES.path(), nodes).run)
            settings = config.load(str(file))
            parts: Any = SimpleNamespace(settings=settings, kube=kube, nodes=nodes, host=netlink)
            parts.conntrack = ConntrackReconciler()
            parts.services = ServiceWatches(kube, all_endpoints=False)
            parts.services.start(supervisor)
            parts.local_pods = SharedWatch(kube, PODS.path(), "spec.nodeName=n1")
            supervisor.start("local-pods", parts.local_pods.run)
            if NodePortLocal.is_enabled(settings):
                NodePortLocal(parts).start(supervisor)
                supervisor.start("conntrack", parts.conntrack.run)
            else:
                supervisor.start("no-node-port-local", lambda: NodePortLocal.clean_up_disabled(parts))
            try:
                yield supervisor
            finally:
                await supervisor.close()
                netlink.close()

    def service(self, name: str, selector: dict[str, str], *ports: dict[str, Any]) -> None:
        spec = {"selector": selector, "ports": list(ports), "ipFamilyPolicy": "PreferDualStack"}
        metadata = {"name": name, "annotations": {ENABLED: "true"}}
        self.api.create(SERVICES.path(namespace="default"), {"metadata": metadata, "spec": spec})

    def pod(self, name: str, **container: Any) -> None:
        """As kubelet and CNI plugin have made it."""
        spec = {"nodeName": "n1", "containers": [{"name": "c", "image": "i", **container}]}
        metadata = {"name": name, "labels": {"app": name}}
        self.api.create(PODS.path(namespace="default"), {"metadata": metadata, "spec": spec})
        ips = [{"ip": self.node.address_of(name, version)} for version in (4, 6)]
        status = {"phase": "Running", "podIP": ips[0]["ip"], "podIPs": ips}
        assert self.api.merge(PODS.path(name, "default", "status"), {"status": status}).status == 200

    def said(self, name: str) -> list[dict[str, Any]] | None:
        """What the annotation of a pod says."""
        metadata = self.api.get(PODS.path(name, "default")).json["metadata"]
        text = metadata.get("annotations", {}).get(KEY)
        return json.loads(text) if text is not None else None

    def rules(self) -> str:
        return self.node.ovs.namespace.run("nft", "list", "ruleset")

    def answer(self, place: str, target: str, port: int, kind: socket.SocketKind = socket.SOCK_STREAM) -> str:
        """Who answers at a port, asked from a network namespace. Raises OSError."""
        with opened(place, target, port, kind) as sock:
            return ask(sock)


@contextmanager
def opened(
    place: str, target: str, port: int, kind: socket.SocketKind = socket.SOCK_STREAM
) -> Iterator[socket.socket]:
    with inside(place):
        sock = socket.socket(socket.AF_INET6 if ":" in target else socket.AF_INET, kind)
    with sock:
        sock.settimeout(stretched(3))
        sock.connect((target, port))
        yield sock


def ask(sock: socket.socket) -> str:
    sock.send(b"?\n")
    return sock.recv(100).decode().strip()


@contextmanager
def world(directory: Path, pods: Sequence[str]) -> Iterator[World]:
    """``pods`` answer on port 80 with their names."""
    with cluster(1) as made, ExitStack() as stack:
        (node,) = made.nodes
        for pod in pods:
            node.add(pod)
            stack.enter_context(_answering(node, pod))
        stack.enter_context(inside(node.ovs.namespace.path))
        api = LabApi(directory / "api", ["--no-scheduler", "--service-cidr", "10.96.0.0/16,fd00:96::/112"])
        api.start()
        stack.callback(api.stop)
        asyncio.run(_furnish(api))
        yield World(node, made.outside, api, directory)


@contextmanager
def _answering(node: EgressNode, pod: str) -> Iterator[None]:
    code = (
        "from lab.nodes.responder import Responder; print(flush=True); "
        f"Responder({pod!r}, [('TCP', 80), ('UDP', 80)]).run()"
    )
    command = node.namespace(pod).command(sys.executable, "-c", code)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL) as process:
        assert process.stdout is not None
        process.stdout.readline()
        try:
            yield
        finally:
            process.kill()


async def _furnish(api: LabApi) -> None:
    """Rights as they are deployed, and the Node."""
    async with RestClient(await kubeconfig.load(str(api.state / "kubeconfig"))) as client:
        await apply.apply_all(client, yaml.safe_load_all(ACCESS.read_text()))
    addresses = [{"type": "InternalIP", "address": ip} for ip in ("192.0.2.1", "2001:db8::1")]
    api.create(NODES.path(), {"metadata": {"name": "n1"}, "status": {"addresses": addresses}})
