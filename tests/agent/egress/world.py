"""A cluster of three nodes as far as Egress goes: real inputs and controllers, hosts and gossip in memory.

Each step that a controller takes on its host is followed by a look at where every pod's packets leave.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Iterable, Mapping
from ipaddress import ip_address
from typing import Any

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.core.nodes.controller import NodeController
from agent.core.services.clusterips import ClusterIPs
from agent.core.services.objects import Service, read_service
from agent.features.egress.applier import Applier
from agent.features.egress.controller import EgressReconciler
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.inputs import Egress, Pool, by_address, read_egress, read_pool
from agent.features.egress.model import LocalIP, PodEgress, Subnet
from agent.features.egress.parts import Datapath, Handover
from agent.features.egress.placer import Placer
from agent.features.egress.pools import Pools
from agent.features.egress.resolver import Resolver
from agent.features.egress.services import with_external_ip
from agent.features.egress.status import Report
from agent.features.egress.unassignable_ips import UnassignableIPReporter
from agent.net.model import IPAddress, IPNetwork, PodInterface
from client.informer import Informer
from client.watch import WatchFrame
from tests.agent.pipeline.nodes import NODE1

NAMES = ("node1", "node2", "node3")
LOST = "lost"
OWN = "the node's address"


def raw(document: Any) -> msgspec.Raw:
    return msgspec.Raw(json.dumps(document).encode())


class Gossip:
    """All agents hear the same at the same time."""

    def __init__(self) -> None:
        self.alive = frozenset(NAMES)
        self.peers: Mapping[str, IPAddress] = {}
        self.listeners: list[Any] = []

    def on_change(self, callback: Any) -> None:
        self.listeners.append(callback)

    def set_peers(self, peers: Mapping[str, IPAddress]) -> None:
        self.peers = peers

    def set_key(self, key: bytes | None) -> None: ...


class Host:
    """All that a controller sets on its node, and what follows for packets."""

    def __init__(self, world: World, name: str) -> None:
        self.world, self.name = world, name
        self.own = {ip_address(f"192.0.2.{name[4:]}")}
        self.by_hand: set[IPAddress] = set()  # addresses that somebody else has put there
        self.refused: set[IPAddress] = set()  # what the kernel refuses
        self.missing: dict[IPAddress, str] = {}  # that is wanted, and why
        self.links: dict[IPAddress, Subnet | None] = {}
        self.announced: list[str] = []
        self.lent: set[IPAddress] = set()
        self.held: list[str] = []
        self.marks: set[int] = set()
        self.nat: dict[int, IPAddress] = {}
        self.routes: set[LocalIP] = set()
        self.excepted: Collection[IPNetwork] = ()
        self.declared: tuple[Collection[LocalIP], Collection[PodEgress]] = ((), ())
        self.ips: set[LocalIP] = set()
        self.pods: dict[str, PodEgress] = {}
        self.steps: list[str] = []
        self.broken = False
        self.listeners: list[Any] = []

    def step(self, what: str) -> None:
        self.steps.append(what)
        self.world.look()

    # HostAddresses

    @property
    def local(self) -> frozenset[IPAddress]:
        return frozenset(self.own | self.by_hand | self.links.keys())

    def on_change(self, callback: Any) -> None:
        self.listeners.append(callback)

    async def apply_addresses(
        self,
        wanted: Mapping[IPAddress, Subnet | None],
        announce: Collection[IPAddress] = (),
        lent: Collection[IPAddress] = (),
    ) -> frozenset[IPAddress]:
        added = frozenset(ip for ip in wanted if ip not in self.links or self.links[ip] != wanted[ip])
        self.links = {ip: subnet for ip, subnet in wanted.items() if ip not in self.refused}
        self.missing = dict.fromkeys(wanted.keys() - self.links.keys(), "No such VLAN.")
        self.announced += sorted(map(str, announce))
        self.lent = set(lent)
        self.step("addresses")
        return added

    # The others

    async def apply_crossing(self, marks: Collection[int]) -> None:
        self.marks = set(marks)
        self.step("crossing")

    async def apply_nat(self, ips: Collection[LocalIP]) -> None:
        assert len({local.mark for local in ips}) == len(ips)
        self.nat = {local.mark: local.ip for local in ips}
        self.step("nat")

    async def apply_routes(self, ips: Collection[LocalIP]) -> None:
        assert all(local.ip in self.links or local.ip in self.missing for local in ips if local.subnet)
        self.routes = {local for local in ips if local.subnet}
        self.step("routes")

    def install_static(self, excepted: Collection[IPNetwork]) -> None:
        self.excepted = excepted

    def hold_back(self, pods: Iterable[PodInterface]) -> None:
        self.held = [pod.pod for pod in pods]

    def declare(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None:
        self.declared = (ips, pods)

    async def commit(self) -> None:
        if self.broken:
            raise ConnectionError("vswitchd is away")
        self.ips = set(self.declared[0])
        self.pods = {pod.pod.pod: pod for pod in self.declared[1]}
        self.step("flows")

    def leaves(self, pod: str) -> str:
        """With which address a packet of this node's pod leaves the cluster."""
        egress = self.pods.get(pod)
        if egress is None:
            return OWN
        if egress.mark:
            return self._translated(egress.mark)
        for host in self.world.hosts.values():  # through the tunnel, to whoever has the address
            if egress.ip in host.local:
                mark = next((local.mark for local in host.ips if local.ip == egress.ip), 0)
                return host._translated(mark) if mark else LOST
        return LOST

    def _translated(self, mark: int) -> str:
        return str(self.nat[mark]) if mark in self.nat and mark in self.marks else OWN


class Adapter:
    """One ``apply`` for each part."""

    def __init__(self, apply: Any) -> None:
        self.apply = apply


class Flows(Adapter):
    def __init__(self, host: Host) -> None:
        super().__init__(host.declare)
        self.install_static = host.install_static
        self.hold_back = host.hold_back


class Addresses(Adapter):
    def __init__(self, host: Host) -> None:
        super().__init__(host.apply_addresses)
        self.host = host
        self.on_change = host.on_change

    @property
    def refused(self) -> Mapping[IPAddress, str]:
        return self.host.missing

    async def try_out(self, wanted: Mapping[IPAddress, Subnet | None]) -> Mapping[IPAddress, str]:
        return dict.fromkeys(wanted.keys() & self.host.refused, "No such VLAN.")

    @property
    def local(self) -> frozenset[IPAddress]:
        return self.host.local


class Board:
    """What a controller reports; the world writes it into the objects."""

    def __init__(self) -> None:
        self.reports: Mapping[str, Report] = {}
        self.events: list[str] = []

    def report(self, reports: Mapping[str, Report]) -> None:
        self.reports = reports

    def event(self, egress: Egress, *, assigned: bool) -> None:
        self.events.append(f"{'+' if assigned else '-'}{egress.name} {egress.text}")


class Groups:
    def __init__(self) -> None:
        self.egress_groups: dict[str, frozenset[tuple[str, str]]] = {}

    def on_egress_groups(self, callback: Any) -> None: ...


class World:
    handover = Handover

    def __init__(self, excepted: Collection[IPNetwork] = (), **options: Any) -> None:
        self.options = options
        self.excepted = excepted
        self.gossip = Gossip()
        self.nodes = NodeController(NODE1, None, None, None)  # type: ignore[arg-type]
        self.objects: dict[str, dict[str, Any]] = {}
        self.hosts = {name: Host(self, name) for name in NAMES}
        self.boards = {name: Board() for name in NAMES}
        self.groups = {name: Groups() for name in NAMES}
        self.interfaces = {name: InterfaceStore() for name in NAMES}
        self.seen: dict[str, list[str]] = {}  # by pod: where its packets left, without repetitions
        self.version = 0
        self.egresses: Informer[Egress] = Informer("Egress", read_egress)
        self.pools: Informer[Pool] = Informer("ExternalIPPool", read_pool)
        self.cluster_ips = ClusterIPs()
        self.services: Informer[Service] = Informer("Service", read_service)
        self.cluster_ips.follow(self.services)
        self.load_balancers = self.services.part(with_external_ip)
        self.refusals: dict[str, UnassignableIPReporter] = {}
        self.controllers = {name: self.controller(name) for name in NAMES}

    def datapath(self, name: str) -> Datapath:
        host = self.hosts[name]
        routes, nat, crossing = map(Adapter, (host.apply_routes, host.apply_nat, host.apply_crossing))
        return Datapath(Addresses(host), routes, nat, Flows(host), crossing, host)

    def controller(self, name: str) -> EgressReconciler:
        def options(*names: str) -> dict[str, Any]:
            return {key: value for key, value in self.options.items() if key in names}

        datapath, pools = self.datapath(name), Pools(name, self.pools, self.nodes, self.gossip)
        self.refusals[name] = UnassignableIPReporter(None, name, lambda: pools.refused, datapath.addresses)  # type: ignore[arg-type]
        placer = Placer(pools, self.handover(), **options("default_limit", "separate_subnets"))
        inputs = self.egresses, self.groups[name], self.interfaces[name]
        resolver = Resolver(name, *inputs, **options("marks", "traffic_shaping"))
        applier = Applier(resolver, datapath, self.boards[name], placer.handover)  # type: ignore[arg-type]
        exceptions = ExceptCIDRs(self.excepted, self.nodes, self.load_balancers, self.cluster_ips)
        return EgressReconciler(placer, resolver, applier, exceptions, self.refusals[name])

    async def begin(self) -> None:
        """Three nodes, a pool with an address for an Egress, and a pod of that on each node."""
        await self.nodes.list_started()
        await self.nodes.list_finished()
        for table in (self.egresses, self.pools, self.services):
            await table.list_started()
            await table.list_finished()
        for number, name in enumerate(NAMES, 1):
            await self.node(name, number)
            self.pod(name, f"pod{number}")

    # The cluster's objects.

    async def node(self, name: str, number: int, labels: dict[str, str] | None = None, **meta: Any) -> None:
        labels = {"kubernetes.io/os": "linux", **(labels or {})}
        addresses = [{"type": "InternalIP", "address": f"192.0.2.{number}"}]
        document = {
            "metadata": {"name": name, "labels": labels, **meta},
            "status": {"addresses": addresses},
        }
        await self.nodes.events([WatchFrame("MODIFIED", raw(document))])

    async def pool(self, name: str = "pool", **spec: Any) -> None:
        spec.setdefault("nodeSelector", {})
        document = {"metadata": {"name": name}, "spec": {"ipRanges": [], **spec}}
        await self.pools.events([WatchFrame("MODIFIED", raw(document))])

    async def service(self, name: str, **spec: Any) -> None:
        document = {"metadata": {"namespace": "default", "name": name}, "spec": spec}
        await self.services.events([WatchFrame("MODIFIED", raw(document))])

    async def egress(self, name: str, spec: dict[str, Any], *, age: int = 0, **groups: str) -> None:
        """``groups``: the pods selected on each node."""
        self.version += 1
        meta = {"name": name, "uid": name, "creationTimestamp": f"2026-01-01T00:00:{age:02}Z"}
        meta["resourceVersion"] = str(self.version)
        status = self.objects.get(name, {}).get("status", {})
        self.objects[name] = {"metadata": meta, "spec": spec, "status": status}
        for node, pods in groups.items():
            self.groups[node].egress_groups[name] = frozenset(("default", pod) for pod in pods.split())
        await self.egresses.events([WatchFrame("MODIFIED", raw(self.objects[name]))])

    async def delete(self, table: Informer[Any], name: str) -> None:
        await table.events([WatchFrame("DELETED", raw({"metadata": {"name": name}}))])
        if table is self.egresses:
            del self.objects[name]
            for groups in self.groups.values():
                groups.egress_groups.pop(name, None)

    def pod(self, node: str, name: str) -> PodInterface:
        number = len(self.interfaces[node]) + 1
        interface = PodInterface(name, "default", name, name, "", (ip_address(f"10.0.0.{number}"),), number)
        self.interfaces[node].add(interface)
        return interface

    async def lose(self, *names: str) -> None:
        self.gossip.alive -= set(names)
        for callback in self.gossip.listeners:
            callback()

    # What comes of it.

    def look(self) -> None:
        for node, host in self.hosts.items():
            for interface in self.interfaces[node]:
                seen = self.seen.setdefault(interface.pod, [])
                if seen[-1:] != [where := host.leaves(interface.pod)]:
                    seen.append(where)

    def ever(self) -> set[str]:
        """Where packets have left since ``seen`` was cleared."""
        return {where for seen in self.seen.values() for where in seen}

    async def settle(self) -> None:
        """Every living agent does its part, and what it reports becomes the objects' status."""
        for _ in range(3):
            for name in NAMES:
                if name in self.gossip.alive:
                    await self.controllers[name].reconcile()
            await self._write()
        await asyncio.sleep(0)

    async def _write(self) -> None:
        for number, name in enumerate(NAMES, 1):
            if (news := self.refusals[name].news()) is not None:
                await self.node(name, number, annotations={key: said for key, said in news.items() if said})
        for name in sorted(self.gossip.alive):
            for key, report in self.boards[name].reports.items():
                egress = key.partition("/")[0]
                document = self.objects.get(egress)
                if document is None or report.is_in(self.egresses.objects[egress].status):
                    continue
                address = by_address([self.egresses.objects[egress]]).get(key)
                if address is None or report.instead_of not in (None, address.holder):
                    continue
                patch = report.patch(self.egresses.objects[egress])
                document["status"] |= msgspec.to_builtins(patch["status"])
                await self.egresses.events([WatchFrame("MODIFIED", raw(document))])

    def status(self, name: str) -> str:
        """As kubectl would print it: address, node, and the reason of the condition."""
        status = self.objects[name].get("status", {})
        conditions = [condition["reason"] for condition in status.get("conditions") or ()]
        return " ".join(filter(None, [status.get("egressIP"), status.get("egressNode"), *conditions]))

    def holders(self, ip: str) -> list[str]:
        """The nodes on which an agent has put the address."""
        return [name for name, host in self.hosts.items() if ip_address(ip) in host.links]

    def leaves(self) -> list[str]:
        """Where the packets of pod1, pod2 … leave."""
        return [
            self.hosts[node].leaves(interface.pod) for node in NAMES for interface in self.interfaces[node]
        ]
