"""A running lab: its processes, nodes and control socket handlers."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import socket
import time
import traceback
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

from client import kubeconfig as kubeconfigs
from client.errors import ApiError, ConnectionFailed
from client.resources import AGENT_INFOS, LEASES, NODES, PODS, TIERS
from client.rest import RestClient
from lab import bootstrap, gates, ports
from lab.addressing import MAX_NODES, NodeAddresses, node_addresses
from lab.directory import LabDirectory, write_atomically
from lab.errors import LabError
from lab.journal import Journal
from lab.nodes import interconnect, netns, ovs, topology
from lab.nodes.external import ExternalMachine
from lab.processes import TOKEN_VARIABLE, resident_megabytes
from lab.supervisor import bgp, flows, ipsec, multicluster, plan
from lab.supervisor.children import Children
from lab.supervisor.control import Progress, text
from lab.supervisor.nodechanges import NodeChanges
from lab.supervisor.outside import Outside
from lab.supervisor.power import Power
from runtime.child import Child, ProcessSpec
from runtime.version import VERSION

START_TIMEOUT = 150.0  # seconds for the API, the controller or a node to start on a busy machine
START_TRIES = 4  # starts per process before giving up
API_LOAD_TIMEOUT = 1200.0  # with manifests to read before it serves
_NODE_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")


class RunningLab:
    def __init__(self, directory: LabDirectory) -> None:
        self.directory = directory
        self.facts = directory.facts()
        self.journal = Journal(directory.journal)
        self.children = Children()
        self.nodes: dict[str, int] = {}  # name → index
        self.addresses: dict[str, NodeAddresses] = {}  # by node name
        self.machines = [
            ExternalMachine(directory, self.facts, number + 1) for number in range(self.facts.external_nodes)
        ]
        self.started = time.time()
        self.ready = False
        self.failed = ""
        self.stopping = asyncio.Event()
        self._steps: list[str] = []  # progress messages, replayed to later clients
        self._listeners: list[Progress] = []
        self._listen: socket.socket | None = None
        self._client: RestClient | None = None
        self.outside: Outside | None = None
        self._keeping_outside: asyncio.Task[None] | None = None
        self.changing_nodes = asyncio.Lock()  # one node at a time joins, leaves or changes
        self._environment = {**os.environ, TOKEN_VARIABLE: self.facts.token}

    # -- progress ----------------------------------------------------------------------------------
    def say(self, text: str, *clients: Progress) -> None:
        self._steps.append(text)
        print(time.strftime("%H:%M:%S"), text, flush=True)
        for listener in (*self._listeners, *clients):
            listener(text)

    # -- processes ---------------------------------------------------------------------------------
    def supervise(self, spec: ProcessSpec) -> Child:
        child = self.children[spec.name] = Child(spec, self._environment)
        child.start()
        return child

    def child(self, name: str) -> Child:
        return self.children.named(name)

    async def _stop_children(self, wanted: Callable[[str], bool]) -> None:
        names = [name for name in self.children if wanted(name)]
        await asyncio.gather(*(self.children[name].stop() for name in names))
        for name in names:
            del self.children[name]

    # -- coming up ---------------------------------------------------------------------------------
    async def start(self, nodes: int) -> None:
        """Bring everything up; ``ready`` or ``failed`` is set at the end."""
        try:
            await self._start(nodes)
            self.ready = True
            self.say("ready")
        except (LabError, ApiError, ConnectionFailed, OSError) as error:
            self.failed = str(error)
        except Exception as error:  # report bugs to waiting clients too
            traceback.print_exc()
            self.failed = f"{type(error).__name__}: {error} (details in {self.directory.supervisor_log})"
        if self.failed:  # not a progress message, because clients get it as an error
            print(time.strftime("%H:%M:%S"), "failed:", self.failed, flush=True)

    async def _start(self, nodes: int) -> None:
        self._listen = self._open_api_socket()
        if self.facts.with_nodes:
            self.say("control network namespace")
            await topology.make_control(
                self.directory.control_netns,
                self.journal,
                self.facts.family,
                self.facts.subnets,
                self.facts.cluster,
            )
            if self.facts.clusterset:
                await interconnect.prepare(self.directory, self.facts)
            self.supervise(plan.outside(self.directory))
        if gates.has_bgp(self.facts):
            if bgp.is_installed():
                self.say(f"BGP router, AS {bgp.ROUTER_ASN}")
                self.supervise(bgp.router(self.directory))
            else:
                self.say(bgp.NOT_INSTALLED)
        self.say("Kubernetes API")
        bootstrap.write_kubeconfigs(self.directory, self.facts)
        self.supervise(plan.api(self.directory, self.facts, self._listen.fileno()))
        names = [f"node-{index}" for index in range(1, nodes + 1)]
        for name in names:
            self._allocate(name)
        # Switches come up while the API does: neither needs the other.
        switches = asyncio.gather(*(self._make_switch(name) for name in names))
        try:
            client = await self._connect()
            self.say("bootstrap objects: namespaces, accounts, roles, CRDs, APIServices")
            await bootstrap.apply_all(client, self.facts)
            await bootstrap.write_component_kubeconfigs(client, self.directory, self.facts)
            if self.facts.clusterset:
                for spec in await multicluster.prepare(client, self.directory, self.facts):
                    self.supervise(spec)
                    self.say(spec.name)
            for replica in range(self.facts.controllers):
                self.supervise(plan.controller(self.directory, self.facts, replica))
                self.say(plan.controller_name(replica))
            if flows.wanted(self.facts):
                self.supervise(await flows.prepare(client, self.directory, self.facts))
                self.say(f"{flows.NAME}, which follows {flows.configuration_file(self.directory)}")
        finally:
            await switches
        if names:
            self.outside = Outside(client, self.directory.control_netns, self._running_nodes)
            self._keeping_outside = asyncio.create_task(self.outside.run(), name="outside")
        for name in names:
            await self._start_node_processes(name)
        for machine in self.machines:
            self.say(f"{machine.name}: a machine outside of the cluster, at {machine.addresses.underlay[0]}")
            await machine.start(client, self.journal, self.supervise)
        await asyncio.gather(*(self._wait_node_ready(name) for name in names), self._wait_aggregated())
        for machine in self.machines:
            await machine.wait_ready(client, START_TIMEOUT)
        await self._wait_tiers()
        if self.facts.clusterset:
            for name in names:
                await multicluster.set_gateway_candidate(client, name, True)

    async def _wait_tiers(self, timeout: float = 10.0) -> None:
        """Wait for a built-in Tier. Policies need Tiers, and by then the webhooks are serving."""
        deadline = time.monotonic() + timeout
        while True:
            try:
                await self.client.get(TIERS.path("application"))
                return
            except ApiError as error:
                if error.status != 404:
                    raise
            if time.monotonic() > deadline:
                self.say(
                    "the built-in Tiers are not there yet: Antrea's own policies are refused until they are"
                )
                return
            await asyncio.sleep(0.1)

    async def _wait_aggregated(self, timeout: float = START_TIMEOUT) -> None:
        """Wait until all aggregated API groups are available, since kubectl caches their absence."""
        path = "/apis/apiregistration.k8s.io/v1/apiservices"
        deadline = time.monotonic() + timeout
        while True:
            absent = {}
            for item in (await self.client.request("GET", path)).json()["items"]:
                conditions = (item.get("status") or {}).get("conditions") or [{}]
                if "service" in item["spec"] and conditions[0].get("status") != "True":
                    absent[item["metadata"]["name"]] = conditions[0].get("message", "not probed yet")
            if not absent:
                return
            name, reason = max(absent.items())
            child = self.child(flows.NAME if name.endswith(".flow.antrea.io") else plan.CONTROLLER)
            if time.monotonic() > deadline or child.starts > START_TRIES:
                raise LabError(
                    f"the API group of APIService {name} does not answer: {reason}; {child.spec.name} is "
                    f"{child.state}, last exit: {child.last_exit or 'none'}. Its log is {child.spec.log}"
                )
            await asyncio.sleep(0.1)

    def _open_api_socket(self) -> socket.socket:
        """Open the API's loopback socket on the host. It stays open across API restarts."""
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", self.facts.api_port))
        listener.listen(256)
        self.facts.api_port = listener.getsockname()[1]
        if not self.facts.with_nodes:
            self.facts.controller_port = ports.reserve()
        self.directory.write_facts(self.facts)
        return listener

    async def _connect(self) -> RestClient:
        """Wait until the API answers."""
        deadline = time.monotonic() + (API_LOAD_TIMEOUT if self.facts.load else START_TIMEOUT)
        child = self.child("api")
        endpoint = await kubeconfigs.load(str(self.directory.kubeconfig))
        self._client = RestClient(endpoint, user_agent="antrea-lab")
        while True:
            try:
                await self._client.request("GET", "/readyz", timeout=2)
                return self._client
            except (ApiError, ConnectionFailed) as error:
                reason = f"{error}; the process is {child.state}, last exit: {child.last_exit or 'none'}"
            if time.monotonic() > deadline or child.starts > START_TRIES:
                raise LabError(
                    f"the lab's Kubernetes API does not answer: {reason}. Its log is {child.spec.log}"
                )
            await asyncio.sleep(0.1)

    @property
    def client(self) -> RestClient:
        if self._client is None:
            raise LabError("the lab's Kubernetes API is not up yet")
        return self._client

    # -- nodes -------------------------------------------------------------------------------------
    def _allocate(self, name: str) -> None:
        """Give a new node the first index that is free, and whose address no other node has taken."""
        used = {each.underlay for each in self.addresses.values()}
        for index in range(1, MAX_NODES + 1):
            addresses = node_addresses(index, self.facts.family, self.facts.subnets, self.facts.cluster)
            if index not in self.nodes.values() and addresses.underlay not in used:
                self.directory.node(name).create()
                self.set_addresses(name, addresses)
                return
        raise LabError(f"a lab has at most {MAX_NODES} nodes")

    def set_addresses(self, name: str, addresses: NodeAddresses) -> None:
        write_atomically(self.directory.node(name).path / "node.json", json.dumps(asdict(addresses)))
        self.nodes[name], self.addresses[name] = addresses.index, addresses
        if self.outside:
            self.outside.nodes_changed()

    def require_node(self, name: str) -> str:
        """Return the name. Raises LabError if the lab has no such node."""
        if name not in self.nodes:
            raise LabError(f"the lab has no node {name!r}; it has {', '.join(sorted(self.nodes)) or 'none'}")
        return name

    def _running_nodes(self) -> dict[str, tuple[str, ...]]:
        """Return the underlay addresses of each node whose agent is not stopped."""
        running = [name for name in self.nodes if f"{name}/antrea-agent" in self.children]
        return {
            name: self.addresses[name].underlay
            for name in running
            if self.children[f"{name}/antrea-agent"].state != "stopped"
        }

    async def _make_switch(self, name: str) -> None:
        """Set up a node's namespace, links, OVS daemons and underlay IP. It must already have an index."""
        node = self.directory.node(name)
        addresses = self.addresses[name]
        self.say(f"{name}: network namespace and Open vSwitch")
        namespace = self.directory.node_netns(name)
        await topology.make_node(
            self.directory.control_netns, namespace, addresses, self.journal, self.facts.underlay_datapath
        )
        await ovs.create_database(node)
        for spec in plan.open_vswitch(self.directory, self.facts, node):
            self.supervise(spec)
        self.supervise(plan.runtime(self.directory, node))
        await self.connect_switch(name)

    async def connect_switch(self, name: str) -> None:
        """Wait for a node's Open vSwitch daemons, and connect the node to the underlay."""
        node = self.directory.node(name)
        await ovs.initialize(node)
        if self.facts.underlay_datapath == "userspace":
            await ovs.make_underlay_bridge(node, self.directory.node_netns(name))
        await self.connect_underlay(name)

    async def connect_underlay(self, name: str) -> None:
        """Configure the node's addresses and routes, which are lost with br-phy when vswitchd exits."""
        namespace, addresses = self.directory.node_netns(name), self.addresses[name]
        await topology.address_underlay(namespace, addresses, self.facts.underlay_datapath)
        await topology.connect_router(
            self.directory.control_netns,
            namespace,
            addresses,
            self.facts.family,
            self.facts.subnets,
            self.facts.bridging,
            self.facts.cluster,
        )

    async def _start_node_processes(self, name: str) -> None:
        node = self.directory.node(name)
        addresses = self.addresses[name]
        await bootstrap.write_agent_kubeconfig(self.client, self.directory, self.facts, node)
        if self.facts.encryption == "ipsec":
            self.supervise(ipsec.daemons(self.directory, node))
        if self.facts.agent_settings.get("protectNFTables"):
            self.supervise(plan.nft_owner(self.directory, node))
        if gates.has_layer7(self.facts):
            self.supervise(plan.suricata_runner(self.directory, node))
        if bgp.ROUTER in self.children:
            self.supervise(bgp.speaker(self.directory, node))
        self.supervise(plan.kubelet(self.directory, self.facts, node, addresses))
        self.supervise(plan.agent(self.directory, self.facts, node, addresses))
        if self.outside:
            self.outside.nodes_changed()
        self.say(f"{name}: kubelet and antrea-agent")

    async def _wait_node_ready(self, name: str, timeout: float = START_TIMEOUT) -> None:
        deadline = time.monotonic() + timeout
        reason = "it is not registered"
        while time.monotonic() < deadline:
            try:
                response = await self.client.request("GET", NODES.path(name))
                conditions = (response.json().get("status") or {}).get("conditions") or []
                found = {c["type"]: c for c in conditions}.get("Ready", {})
                if found.get("status") == "True":
                    self.say(f"{name}: ready")
                    return
                reason = found.get("message", "it has not reported yet")
            except (ApiError, ConnectionFailed) as error:
                reason = str(error)
            await asyncio.sleep(0.1)
        agent = self.children.get(f"{name}/antrea-agent")
        hint = (
            f"; antrea-agent: {agent.state}, started {agent.starts} times, log {agent.spec.log}"
            if agent
            else ""
        )
        raise LabError(f"{name} is not ready after {timeout:g} s: {reason}{hint}")

    async def add_node(self, name: str | None) -> str:
        """Add a node and return its name once it is ready."""
        if not self.facts.with_nodes:
            raise LabError(
                "this lab has only the control plane (--nodes 0) and takes no nodes; make one with nodes"
            )
        async with self.changing_nodes:
            if name is None:
                name = next(n for i in range(1, MAX_NODES + 2) if (n := f"node-{i}") not in self.nodes)
            if not _NODE_NAME.fullmatch(name) or name in ("ctl",) or name.startswith("pod-"):
                raise LabError(
                    f"{name!r} cannot be a node's name: at most 40 lower-case letters, digits and dashes"
                )
            if name in self.nodes or any(machine.name == name for machine in self.machines):
                raise LabError(f"the lab has a node {name} already")
            self._allocate(name)
            try:
                await self._make_switch(name)
                await self._start_node_processes(name)
            except BaseException:
                await asyncio.shield(self._dismantle(name))
                raise
        await self._wait_node_ready(name)
        if self.facts.clusterset:
            await multicluster.set_gateway_candidate(self.client, name, True)
        return name

    async def remove_node(self, name: str) -> None:
        """Remove a node: delete its Pods and API objects, then its processes and namespace."""
        async with self.changing_nodes:
            self.say(f"{self.require_node(name)}: leaves")
            # Stop the kubelet first, or it would register the Node again.
            await self._stop_children(lambda child: child == f"{name}/kubelet")
            await self.delete_pods(name)
            await self.delete_node_object(name)
            await self._delete(AGENT_INFOS.path(name))
            await self._dismantle(name)
            self.say(f"{name}: gone")

    async def delete_pods(self, node: str) -> None:
        response = await self.client.request(
            "GET", PODS.path(), query={"fieldSelector": f"spec.nodeName={node}"}
        )
        for pod in response.json().get("items") or []:
            await self._delete(PODS.path(pod["metadata"]["name"], pod["metadata"]["namespace"]))

    async def delete_node_object(self, name: str) -> None:
        await self._delete(NODES.path(name), LEASES.path(name, "kube-node-lease"))

    async def _delete(self, *paths: str) -> None:
        """Delete API objects without a grace period."""
        now = {"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 0}
        for path in paths:
            try:
                await self.client.delete(path, now)
            except ApiError as error:
                if error.status != 404:
                    raise

    async def _dismantle(self, name: str) -> None:
        node = self.directory.node(name)
        await self._stop_children(lambda child: child.startswith(f"{name}/"))
        await netns.remove_all(Journal(node.journal))
        await topology.remove_node(
            self.directory.control_netns, self.directory.node_netns(name), self.nodes[name], self.journal
        )
        del self.nodes[name], self.addresses[name]
        if self.outside:
            self.outside.nodes_changed()
        shutil.rmtree(node.path, ignore_errors=True)

    # -- going down --------------------------------------------------------------------------------
    async def stop(self) -> None:
        """Stop all processes, clients before servers. lab.teardown removes the rest."""
        self.say("stopping")
        if self._keeping_outside:
            self._keeping_outside.cancel()
            await asyncio.gather(self._keeping_outside, return_exceptions=True)
        if self._client:
            await self._client.close()
        for kind in ("kubelet", "antrea-agent", flows.NAME, "antrea-mc-", plan.CONTROLLER, ""):
            await self._stop_children(
                lambda name, kind=kind: name.rpartition("/")[2].startswith(kind)  # type: ignore[misc]
            )
        if self._listen:
            self._listen.close()

    # -- control socket ----------------------------------------------------------------------------
    def handlers(self) -> dict[str, Any]:
        return {
            "wait": self._on_wait,
            "status": self._on_status,
            "add-node": self._on_add_node,
            "remove-node": self._on_remove_node,
            **self.children.handlers(),
            **Power(self).handlers(),
            **NodeChanges(self).handlers(),
            "down": self._on_down,
        }

    async def _on_wait(self, request: dict[str, Any], progress: Progress) -> None:
        """Wait until the lab is up, reporting each step to the client."""
        for step in self._steps:
            progress(step)
        self._listeners.append(progress)
        try:
            while not self.ready and not self.failed:
                await asyncio.sleep(0.02)
        finally:
            self._listeners.remove(progress)
        if self.failed:
            raise LabError(self.failed)

    async def _on_status(self, request: dict[str, Any], progress: Progress) -> dict[str, Any]:
        return {
            "name": self.directory.name,
            "pid": os.getpid(),
            "family": self.facts.family,
            "datapath": self.facts.datapath,
            "trafficMode": self.facts.traffic_mode,
            "ready": self.ready,
            "failed": self.failed,
            "started": self.started,
            "api": f"https://127.0.0.1:{self.facts.api_port}",
            "memory": resident_megabytes(os.getpid()),
            "nodes": [
                {"name": name, "addresses": self.addresses[name].underlay}
                for name in sorted(self.nodes, key=self.nodes.__getitem__)
            ],
            "processes": self.children.status(),
            "version": VERSION,
        }

    async def _on_add_node(self, request: dict[str, Any], progress: Progress) -> str:
        self._listeners.append(progress)
        try:
            return await self.add_node(text(request, "name") if request.get("name") is not None else None)
        finally:
            self._listeners.remove(progress)

    async def _on_remove_node(self, request: dict[str, Any], progress: Progress) -> None:
        self._listeners.append(progress)
        try:
            await self.remove_node(text(request, "name"))
        finally:
            self._listeners.remove(progress)

    async def _on_down(self, request: dict[str, Any], progress: Progress) -> None:
        self._listeners.append(progress)
        await self.stop()
        self.stopping.set()
