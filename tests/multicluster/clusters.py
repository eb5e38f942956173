"""A ClusterSet without Nodes' software: three API servers, and controllers with the manifests' RBAC roles.

East and west are members. Tests play other members by writing exports in the leader cluster.
"""

from __future__ import annotations

import asyncio
import base64
import json
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

from antctl.multicluster import manifests
from apis.multicluster import details, names
from apis.multicluster.names import LEADER_NAMESPACE, MEMBER_NAMESPACE
from client import resources as r
from client.endpoint import Endpoint, bearer
from client.errors import ApiError
from client.resources import Resource
from client.rest import RestClient
from lab import bootstrap
from multicluster.config import MultiClusterConfig
from multicluster.leader.role import run_leader
from multicluster.member.role import run_member
from multicluster.store import Document, decode, delete_if_present
from runtime.clock import stamp
from tests.lab.api.process import ROOT, LabApi
from tests.support import periods
from tests.support.waiting import eventually

NUMBERS = {
    "leader": 0,
    "east": 1,
    "west": 2,
}  # Pods 10.N.0.0/16, Services 10.10N.0.0/16, Nodes 192.168.N.0/24
HTTP = {"name": "http", "port": 80, "protocol": "TCP"}
_KINDS = "ClusterSet Endpoints EndpointSlice MemberClusterAnnounce Namespace Node ResourceExport Secret"
KINDS = {
    kind.lower().removesuffix("s") + "s": kind
    for kind in (*_KINDS.split(), "Service", "ServiceCIDR", "ServiceExport", "ServiceImport")
}
KINDS |= {"tiers": "Tier", "clusternetworkpolicies": "ClusterNetworkPolicy"}
SCOPES = {
    **dict.fromkeys(
        (r.NODES, r.NAMESPACES, r.SERVICE_CIDRS, r.LABEL_IDENTITIES, r.TIERS, r.CLUSTER_POLICIES), ""
    ),
    **dict.fromkeys((r.GATEWAYS, r.CLUSTER_INFO_IMPORTS, r.CLUSTER_SETS, r.SECRETS), MEMBER_NAMESPACE),
}


async def expect(read: Callable[[], Awaitable[object]], expected: object, seconds: float = 30) -> None:
    await eventually(read, equals=expected, timeout=seconds)


def client_of(api: LabApi, token: str = "") -> RestClient:
    return RestClient(Endpoint(api.url, api.context(), headers=bearer(token or api.token)))


def token_of(api: LabApi, namespace: str, account: str) -> str:
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
    return api.create(r.SERVICE_ACCOUNTS.path(account, namespace, "token"), request)["status"]["token"]


@contextmanager
def reserved_port() -> Iterator[str]:
    """Yield a loopback HOST:PORT on which a server can listen, and which the kernel gives to no other."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"


@contextmanager
def running_apis(directory: Path) -> Iterator[dict[str, LabApi]]:
    apis = {}
    with ExitStack() as stack:
        for name, number in NUMBERS.items():
            ranges = ["--service-cidr", f"10.10{number}.0.0/16", "--cluster-cidr", f"10.{number}.0.0/16"]
            address = stack.enter_context(reserved_port())
            api = apis[name] = LabApi(directory / name, ["--no-scheduler", "--listen", address, *ranges])
            api.start()
            stack.callback(api.stop)
            asyncio.run(_install(api, "member" if number else "leader"))
        yield apis


async def _install(api: LabApi, role: str) -> None:
    access = [
        o
        for o in manifests.objects(role)
        if "Role" in o["kind"] or o["kind"] in ("Namespace", "ServiceAccount")
    ]
    if role == "leader":
        metadata, rbac = {"name": "member", "namespace": LEADER_NAMESPACE}, "rbac.authorization.k8s.io"
        access.append({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})
        access.append(
            {
                "apiVersion": f"{rbac}/v1",
                "kind": "RoleBinding",
                "metadata": metadata,
                "roleRef": {"apiGroup": rbac, "kind": "Role", "name": names.MEMBER_ROLE},
                "subjects": [{"kind": "ServiceAccount", **metadata}],
            }
        )
    async with client_of(api) as client:
        await bootstrap.install(client, [*manifests.crds(role), *access])


class Cluster:
    """An administrator's view of one cluster, and its controller."""

    def __init__(self, name: str, api: LabApi, namespace: str) -> None:
        self.name, self.api, self.namespace = name, api, namespace
        self.number = NUMBERS[name]
        self.client = client_of(api)
        self.config = MultiClusterConfig(service_cidr=f"10.10{self.number}.0.0/16")
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        async def run() -> None:
            role, home = (run_member, MEMBER_NAMESPACE) if self.number else (run_leader, LEADER_NAMESPACE)
            async with client_of(self.api, token_of(self.api, home, names.CONTROLLER)) as client:
                await role(client, home, self.config)

        self._task = self._task or asyncio.create_task(run())

    async def stop(self) -> None:
        task, self._task = self._task, None
        if task:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    async def restart(self) -> None:
        await self.stop()
        self.start()

    @asynccontextmanager
    async def process(self, **settings: Any) -> AsyncIterator[asyncio.subprocess.Process]:
        """Run the controller as a process, in place of `start`."""
        file = self.api.state / "controller.yaml"
        listeners = {"health": {"healthProbeBindAddress": "0"}}
        defaults = {"serviceCIDR": self.config.service_cidr, **listeners, **periods.CONTROLLER}
        program = "from multicluster.commands import controller; controller()"
        arguments = [
            "member" if self.number else "leader",
            f"--config={file}",
            f"--kubeconfig={self.api.state}/kubeconfig",
        ]
        with reserved_port() as address:
            host, _, port = address.partition(":")
            file.write_text(json.dumps(defaults | {"webhook": {"host": host, "port": int(port)}} | settings))
            command = (sys.executable, "-c", program, *arguments)
            process = await asyncio.create_subprocess_exec(*command, cwd=ROOT)
            try:
                yield process
            finally:
                if process.returncode is None:
                    process.terminate()
                await process.wait()

    def path(self, resource: Resource, name: str = "") -> str:
        return resource.path(name, SCOPES.get(resource, self.namespace) if self.number else LEADER_NAMESPACE)

    async def create(
        self, resource: Resource, name: str, metadata: Document | None = None, **fields: Any
    ) -> Document:
        body = {"apiVersion": resource.api_version, "kind": KINDS[resource.plural], **fields}
        return decode(
            await self.client.create(
                self.path(resource), {**body, "metadata": {"name": name, **(metadata or {})}}
            )
        )

    async def patch(self, resource: Resource, name: str, **fields: Any) -> None:
        await self.client.patch(self.path(resource, name), fields)

    async def delete(self, resource: Resource, name: str) -> None:
        await delete_if_present(self.client, self.path(resource, name))

    async def get(self, resource: Resource, name: str, *keys: str) -> Any:
        """Return an object or one of its fields, or None."""
        try:
            found: Any = decode(await self.client.get(self.path(resource, name)))
        except ApiError as error:
            if error.status != 404:
                raise
            return None
        for key in keys:
            found = (found or {}).get(key)
        return found

    async def list_names(self, resource: Resource) -> set[str]:
        return {each["metadata"]["name"] for each in await self.get(resource, "", "items")}

    async def expect_names(self, resource: Resource, *expected: str) -> None:
        await expect(lambda: self.list_names(resource), set(expected))

    async def expect(self, resource: Resource, name: str, field: str, expected: object) -> None:
        await expect(lambda: self.get(resource, name, *field.split(".", 2)), expected)

    async def expect_condition(self, resource: Resource, name: str, expected: str, text: str = "") -> None:
        """Wait for the condition "TYPE STATUS [REASON]" with ``text`` in its message."""

        async def read() -> object:
            found = await self.get(resource, name, "status", "conditions") or ()
            return found and (
                any(
                    f"{c['type']} {c['status']} {c.get('reason', '')}".strip() == expected
                    and text in c.get("message", "")
                    for c in found
                )
                or found
            )

        await expect(read, True)

    async def add_node(self, index: int, annotations: Mapping[str, str] = {names.GATEWAY: "true"}) -> None:
        cidr = f"10.{self.number}.{index}.0/24"
        status = {
            "addresses": [
                {"type": "InternalIP", "address": f"192.168.{self.number}.{index}"},
                {"type": "ExternalIP", "address": f"198.18.{self.number}.{index}"},
            ],
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        await self.create(
            r.NODES,
            f"node-{index}",
            {"annotations": annotations},
            spec={"podCIDR": cidr, "podCIDRs": [cidr]},
            status=status,
        )

    async def report(self, node: str, live: Sequence[str], tunnel: str = "geneve", **peers: bool) -> None:
        """Write what the agent on a gateway would."""
        await self.expect(r.GATEWAYS, node, "kind", "Gateway")  # its export may precede it
        probed = tuple(details.PeerReport(name, "192.0.2.1", reached) for name, reached in peers.items())
        report = details.GatewayReport(
            tunnel_type=tunnel, live_gateways=tuple(live), peers=probed, time=stamp()
        )
        await self.patch(
            r.GATEWAYS, node, metadata={"annotations": {names.GATEWAY_REPORT: details.encode(report)}}
        )

    async def join(self, leader: LabApi) -> None:
        if self.number and not await self.get(r.SECRETS, "token"):
            data = {
                "token": token_of(leader, LEADER_NAMESPACE, "member").encode(),
                "ca.crt": (leader.state / "pki" / "ca.crt").read_bytes(),
            }
            await self.create(
                r.SECRETS, "token", data={k: base64.b64encode(v).decode() for k, v in data.items()}
            )
        leaders = [{"clusterID": "leader", "server": leader.url, "secret": "token"}]
        await self.create(
            r.CLUSTER_SETS,
            "set",
            spec={"clusterID": self.name, "namespace": LEADER_NAMESPACE, "leaders": leaders},
        )

    async def export(
        self, name: str, *ips: str, ports: Sequence[Document] = (HTTP,), **spec: Any
    ) -> Document:
        """Create and export a Service whose endpoints listen on its ports plus 8000."""
        service = await self.create(r.SERVICES, name, spec={"ports": ports, **spec})
        await self.create(
            r.ENDPOINT_SLICES,
            name,
            {"labels": {"kubernetes.io/service-name": name}},
            addressType="IPv4",
            ports=[{**each, "port": each["port"] + 8000} for each in ports],
            endpoints=[{"addresses": [ip]} for ip in ips],
        )
        await self.create(r.SERVICE_EXPORTS, name)
        return service

    async def set_endpoints(self, name: str, *ips: str, **fields: Any) -> None:
        await self.patch(r.ENDPOINT_SLICES, name, endpoints=[{"addresses": [ip], **fields} for ip in ips])

    async def slices(self, name: str) -> list[Document]:
        found = await self.get(r.ENDPOINT_SLICES, "", "items")
        return [each for each in found if each["metadata"]["labels"].get(names.MCS_SERVICE_NAME) == name]

    async def expect_endpoints(self, name: str, *expected: str, port: str = "http") -> None:
        async def read() -> list[str]:
            return sorted(
                endpoint["addresses"][0]
                for each in await self.slices(name)
                if port in [p["name"] for p in each.get("ports") or [{"name": ""}]]
                for endpoint in each.get("endpoints") or ()
            )

        await expect(read, sorted(expected))


class ClusterSet:
    def __init__(self, apis: Mapping[str, LabApi], namespace: str) -> None:
        self.leader, self.east, self.west = self.all = [
            Cluster(each, apis[each], namespace) for each in NUMBERS
        ]
        self.members = self.east, self.west
        self.namespace = namespace

    async def announce(
        self, cluster: str, services: str, gateway: str, annotations: Document | None = None, **more: Any
    ) -> None:
        """Export the ClusterInfo of a member that runs Antrea."""
        info = {
            "clusterID": cluster,
            "serviceCIDR": services,
            "gatewayInfos": [{"gatewayIP": gateway}],
            **more,
        }
        spec = {"clusterID": cluster, "kind": "ClusterInfo", "clusterInfo": info}
        await self.leader.create(
            r.RESOURCE_EXPORTS, f"{cluster}-clusterinfo", {"annotations": annotations}, spec=spec
        )

    async def export_as(
        self,
        cluster: str,
        name: str,
        *ips: str,
        ports: Sequence[Document] = (HTTP,),
        annotations: Document | None = None,
    ) -> None:
        """Export a Service as Antrea does."""
        subset = {"addresses": [{"ip": ip} for ip in ips], "ports": ports}
        for kind, payload in (
            ("Service", {"serviceSpec": {"ports": ports}}),
            ("Endpoints", {"subsets": [subset]}),
        ):
            spec = {
                "clusterID": cluster,
                "namespace": self.namespace,
                "name": name,
                "kind": kind,
                kind.lower(): payload,
            }
            await self.leader.create(
                r.RESOURCE_EXPORTS,
                names.export_name(cluster, self.namespace, name, kind),
                {"annotations": annotations},
                spec=spec,
            )


@asynccontextmanager
async def joined(apis: Mapping[str, LabApi], namespace: str) -> AsyncIterator[ClusterSet]:
    """Yield a joined set with one gateway in each member. Afterwards the APIs are ready for the next one."""
    clusters = ClusterSet(apis, namespace)
    async with AsyncExitStack() as stack:
        for cluster in clusters.all:
            await stack.enter_async_context(cluster.client)
        stack.push_async_callback(_reset, clusters)
        for member in clusters.members:
            await member.create(r.NAMESPACES, namespace)
            await member.add_node(1)
        for cluster in clusters.all:
            await cluster.join(apis["leader"])
            cluster.start()
        await clusters.east.expect_names(r.CLUSTER_INFO_IMPORTS, "west-clusterinfo")
        await clusters.west.expect_names(r.CLUSTER_INFO_IMPORTS, "east-clusterinfo")
        yield clusters


async def _reset(clusters: ClusterSet) -> None:
    for cluster in clusters.all:
        await cluster.stop()
        await cluster.delete(r.CLUSTER_SETS, "set")
    for member in clusters.members:
        await member.delete(r.NAMESPACES, clusters.namespace)
        for resource in (r.NODES, r.GATEWAYS, r.CLUSTER_INFO_IMPORTS, r.SECRETS):
            await member.delete(resource, "")
        await member.expect(r.NAMESPACES, clusters.namespace, "kind", None)
    for resource in (r.RESOURCE_EXPORTS, r.RESOURCE_IMPORTS, r.MEMBER_CLUSTER_ANNOUNCES):
        await clusters.leader.delete(resource, "")
        for name in await clusters.leader.list_names(resource):
            await clusters.leader.patch(resource, name, metadata={"finalizers": None})
