"""Machines outside of the cluster (`antrea-lab up --external-nodes N`): vm-1, vm-2 … in the Namespace vm-ns.

Each is a network namespace with Open vSwitch and an agent, which has the configuration and the rights of
deploy/external-node. As a server does, it reaches the control plane through the interface that its policies
are about. It answers on ``PORTS`` with its name.
"""

from __future__ import annotations

import asyncio
import io
import sys
from collections.abc import Callable
from ipaddress import ip_interface
from typing import Any

from client.resources import EXTERNAL_NODES, SERVICE_ACCOUNTS
from client.rest import RestClient
from lab import agentsettings, apply, bootstrap, manifestfiles
from lab.addressing import MAX_NODES, NodeAddresses, routers
from lab.api import credentials
from lab.directory import LabDirectory, LabFacts, write_atomically
from lab.errors import LabError
from lab.journal import Journal
from lab.nodes import netns, ovs, topology
from lab.supervisor import plan
from runtime import yamlwriting
from runtime.child import ProcessSpec

NAMESPACE = "vm-ns"
PORTS = [("TCP", 22), ("TCP", 80), ("TCP", 5432), ("UDP", 80)]
DEPLOY = plan.PROJECT / "deploy" / "external-node"


def addresses_of(number: int, facts: LabFacts) -> NodeAddresses:
    """Return a machine's addresses, in the first underlay subnet after the nodes' (vm-1: 172.31.0.201)."""
    index = MAX_NODES + number
    subnets = [ip_interface(router).network for router in routers(0, facts.family, facts.subnets)]
    plain = tuple(str(subnet[index]) for subnet in subnets)
    prefixed = tuple(f"{subnet[index]}/{subnet.prefixlen}" for subnet in subnets)
    return NodeAddresses(index, f"172.30.1.{index}", plain, prefixed, ())


class ExternalMachine:
    def __init__(self, directory: LabDirectory, facts: LabFacts, number: int) -> None:
        self.name = f"vm-{number}"
        self.addresses = addresses_of(number, facts)
        self._directory, self._facts = directory, facts
        self._node = directory.node(self.name)
        self._netns = directory.node_netns(self.name)

    def manifest(self) -> dict[str, Any]:
        return {
            "apiVersion": EXTERNAL_NODES.api_version,
            "kind": "ExternalNode",
            "metadata": {"name": self.name, "namespace": NAMESPACE, "labels": {"name": self.name}},
            "spec": {"interfaces": [{"ips": list(self.addresses.underlay)}]},
        }

    async def start(
        self, client: RestClient, journal: Journal, supervise: Callable[[ProcessSpec], object]
    ) -> None:
        self._node.create()
        await self._plug_in(journal)
        await ovs.create_database(self._node)
        for spec in plan.open_vswitch(self._directory, self._facts, self._node):
            supervise(spec)
        await ovs.initialize(self._node)
        await self._register(client)
        serving = f"from lab.nodes.responder import Responder; Responder({self.name!r}, {PORTS}, False).run()"
        supervise(self._process("server", sys.executable, "-c", serving))
        write_atomically(self._node.agent_config, yamlwriting.dump(self._configuration()))
        options = ("--config", str(self._node.agent_config), "--log_dir", str(self._node.log))
        supervise(self._process("antrea-agent", plan.script("antrea-agent"), *options))

    async def wait_ready(self, client: RestClient, timeout: float) -> None:
        """Wait until both controller and agent report the ExternalNode ready. Raises LabError."""
        deadline = asyncio.get_running_loop().time() + timeout
        while True:
            found = (await client.request("GET", EXTERNAL_NODES.path(self.name, NAMESPACE))).json()
            conditions = (found.get("status") or {}).get("conditions") or []
            if [each["status"] for each in conditions] == ["True", "True"]:
                return
            if asyncio.get_running_loop().time() > deadline:
                said = "; ".join(each["message"] for each in conditions if each["status"] != "True")
                raise LabError(
                    f"{self.name} is not ready after {timeout:g} s: {said or 'it has not reported yet'}. "
                    f"Its logs are in {self._node.log}"
                )
            await asyncio.sleep(0.1)

    async def _plug_in(self, journal: Journal) -> None:
        """Connect the machine to the underlay. eth0 is a kernel interface with either datapath."""
        control, family = self._directory.control_netns, self._facts.family
        await topology.make_node(control, self._netns, self.addresses, journal, "kernel")
        await topology.address_underlay(self._netns, self.addresses, "kernel")
        await topology.connect_router(control, self._netns, self.addresses, family, 1)
        if family != "ipv6":  # the control plane is IPv4-only
            await netns.batch(self._netns, "link del mgmt0\n")

    async def _register(self, client: RestClient) -> None:
        text = (DEPLOY / "access.yaml").read_text().replace("vm-1", self.name)
        access = manifestfiles.read_stream(io.BytesIO(text.encode()), "access.yaml")
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
        await apply.apply_all(client, [namespace, *access, self.manifest()])
        account = (await client.request("GET", SERVICE_ACCOUNTS.path(self.name, NAMESPACE))).json()
        credentials.write_service_account(
            self._directory.api,
            bootstrap.inner_server(self._facts),
            self._node.path / "kubeconfig",
            NAMESPACE,
            self.name,
            account["metadata"]["uid"],
        )

    def _configuration(self) -> dict[str, Any]:
        of_nodes = plan.own_settings(self._directory, self._facts, self._node)
        own = {key: of_nodes[key] for key in ("ovsDatapathType", "ovsRunDir", "nodeName", "runDir")}
        own |= {
            "nodeType": "externalNode",
            "featureGates": of_nodes["featureGates"],
            "clientConnection": {"kubeconfig": str(self._node.path / "kubeconfig")},
            "externalNode": {"externalNodeNamespace": NAMESPACE},
        }
        shipped = agentsettings.read(DEPLOY / "antrea-agent.conf")
        return agentsettings.merged(own, agentsettings.merged(self._facts.agent_settings, shipped))

    def _process(self, name: str, *argv: str) -> ProcessSpec:
        log = self._node.log / f"{name}.log"
        return ProcessSpec(f"{self.name}/{name}", argv, log, netns=netns.path_of(self._netns))
