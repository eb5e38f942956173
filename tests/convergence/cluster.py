"""Carry out a scenario's steps in a lab."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from subprocess import CalledProcessError
from typing import Any

from apis.antrea.drops import DropReason
from client.errors import ApiError
from client.resources import NODES
from client.rest import RestClient
from lab import apply
from lab.addressing import service_cidrs
from lab.directory import ENCRYPTIONS, write_atomically
from lab.handle import Lab
from lab.nodes import netns
from runtime import userfiles
from tests.chaos import hosts
from tests.chaos.clients import FEATURES, Clients
from tests.chaos.stages import Stage
from tests.convergence import state, switches
from tests.convergence.scenario import NODE, POOL_POD, Scenario, objects
from tests.support.drops import dropping
from tests.support.lab import running_lab
from tests.support.patience import stretched
from tests.support.release import CHECKOUT
from tests.support.sharedlabs import DEFINITIONS, POLICY_API_GATES
from tests.support.waiting import TIMEOUT, eventually

QUIET = 3.0  # seconds without a change; longer than the agent keeps a deleted rule's counters
# A flow of agent/features/peers/released.py, which must expire.
HELD_CIDR = re.compile(
    r"table=L3Forwarding, priority=191,\w+,\w+_dst=\S+ " + re.escape(dropping(DropReason.UNKNOWN_NODE))
)
# The host's own configuration. The agent sets an uplink up, but never down: others may depend on it by then.
TRUNK_UP = ("ip", "link", "set", "trunk0", "up")
BRIDGE_CONFIG = "AntreaNodeConfig/all-nodes"  # POOL_POD cannot start without its secondary bridge
SYNCED = "All features are synced"


class Cluster:
    def __init__(self, lab: Lab, client: RestClient) -> None:
        self.lab, self._client, self._applier = lab, client, apply.Applier(client)
        self._config = lab.directory.node(NODE).agent_config
        self._base = userfiles.document(self._config.read_text(), NODE)
        self._present: dict[str, int] = {}  # the version of each object
        self.clients = Clients(lab, client, nodes=[NODE], endpoints=[NODE, NODE])
        self._has_clients = False

    async def run(self, scenario: Scenario) -> None:
        """Take each step. An error gets a note with the seed and the steps so far."""
        taken = [f"{scenario!r} took these steps:"]
        try:
            for name, *arguments in scenario.steps():
                taken.append(" ".join(map(str, (name, *arguments))))
                await getattr(self, name)(*arguments)
                await self.settled(quiet=0)
                if name != "stage_without_agent":
                    await self._check_clients()
        except BaseException as error:  # includes pytest's timeout
            error.add_note("\n  ".join(taken))
            raise

    async def compare(self) -> None:
        """Reboot the node, and require that it returns to the same state."""

        async def held_cidrs() -> list[str]:
            return list(filter(HELD_CIDR.search, await self.settled(quiet=0)))

        self._has_clients = False
        await self.clients.delete_learning_objects()
        if BRIDGE_CONFIG not in self._present:
            await self.delete(POOL_POD)
        await eventually(held_cidrs, equals=[], interval=2)
        self.lab.run_on_node(NODE, TRUNK_UP)
        changed = await self.settled(stretched(QUIET))
        async with self._agent_restart():
            await asyncio.to_thread(self.lab.reboot, NODE)
            self.lab.run_on_node(NODE, TRUNK_UP)
        await self.lab.wait_pods_ready(self._client, timeout=stretched(60))
        with suppress(AssertionError):  # the difference is a better message
            await eventually(self._read, equals=changed, timeout=15, ignoring=CalledProcessError)
        if difference := state.difference(await self.settled(QUIET), changed):
            raise AssertionError(f"{NODE} has more (+) or less (-) than after a reboot:\n{difference}")

    async def settled(self, quiet: float) -> state.State:
        """Return the node's state once it has not changed for ``quiet`` seconds."""
        last, since, change = state.State(), 0.0, ""

        async def is_quiet() -> bool:
            nonlocal last, since, change
            if (found := await self._read()) == last:
                return time.monotonic() - since >= quiet
            last, since, change = found, time.monotonic(), state.difference(last, found)
            return False

        await eventually(is_quiet, lambda: f"still changing:\n{change}", ignoring=CalledProcessError)
        return last

    async def configure(self, *names: str) -> None:
        # A Pod's networks are chosen when it is created.
        version = self._present.get(POOL_POD)
        write_atomically(self._config, switches.configuration(names, self._base))
        await asyncio.to_thread(self.lab.stop_process, f"{NODE}/antrea-agent")
        async with self._agent_restart():
            self.lab.start_process(f"{NODE}/antrea-agent")
        self.clients.features = _working_features(names)
        if version is not None:
            await self.delete(POOL_POD)
            await self.apply(POOL_POD, version)

    async def start_clients(self, stage: Stage) -> None:
        """Begin before the Services exist. The clients live until the next reboot or registration."""
        await self.clients.enter(Stage.ABSENT)
        self._has_clients = True
        await self._wait_for_pods()
        await self._check_clients()
        await self.stage(stage)

    async def stage(self, stage: Stage) -> None:
        await self.clients.enter(stage)

    async def stage_without_agent(self, stage: Stage) -> None:
        """The next step must start the agent."""
        await asyncio.to_thread(self.lab.stop_process, f"{NODE}/antrea-agent")
        await self.stage(stage)

    async def create(self, versions: dict[str, int]) -> None:
        for key, version in versions.items():
            await self._applier.apply(objects()[key][version])
        self._present |= versions
        await self._wait_for_pods()

    async def apply(self, key: str, version: int) -> None:
        try:
            await self.create({key: version})
        except ApiError as error:
            spec = objects()[key][version].get("spec", {})
            pools = filter(None, spec.get("externalIPPools", [spec.get("externalIPPool")]))
            if error.status >= 500 or all(f"ExternalIPPool/{pool}" in self._present for pool in pools):
                raise  # only an Egress without its pool may be refused

    async def delete(self, key: str) -> None:
        await eventually(lambda: self._applier.delete(objects()[key][0]), equals=None)
        self._present.pop(key, None)

    async def label(self, node: str, rack: str) -> None:
        await self._patch(node, {"metadata": {"labels": {"rack": rack}}})

    async def cordon(self, node: str, cordoned: bool) -> None:
        await self._patch(node, {"spec": {"unschedulable": cordoned}})

    async def add_or_remove_node(self, node: str) -> None:
        exists = node in self.lab.directory.nodes()
        await asyncio.to_thread(self.lab.remove_node if exists else self.lab.add_node, node)

    async def change_address(self, node: str) -> None:
        async with self._agent_restart(node):
            await asyncio.to_thread(self.lab.change_address, node)

    async def reregister(self, node: str) -> None:
        if self.lab.directory.facts().traffic_mode == "networkPolicyOnly":  # no Pod CIDR, so no restart
            await asyncio.to_thread(self.lab.reregister, node)
        else:
            async with self._agent_restart(node):
                await asyncio.to_thread(self.lab.reregister, node)
        await self.create({key: number for key, number in self._present.items() if key.startswith("Pod/")})

    async def _check_clients(self) -> None:
        if not self._has_clients:
            return
        # Bridging mode does not masquerade, so the outside host needs a route to the Pods.
        node = hosts.of_node(self.lab, NODE)
        route = f"route replace {node.pod_cidrs[0]} via {node.underlay[0]}\n"
        await netns.batch(self.lab.directory.control_netns, route)
        if violations := await self.clients.violations(TIMEOUT):
            raise AssertionError("\n".join(violations))

    async def _read(self) -> state.State:
        return state.normalize(await asyncio.to_thread(state.read, self.lab, NODE))

    async def _patch(self, node: str, body: dict[str, Any]) -> None:
        merge = "application/merge-patch+json"
        await self._client.request("PATCH", NODES.path(node), body=body, content_type=merge)

    async def _wait_for_pods(self) -> None:
        expected = self._present.keys() - (() if BRIDGE_CONFIG in self._present else {POOL_POD})
        keys = [key.replace("Pod/", "default/") for key in expected if key.startswith("Pod/")]
        await self.lab.wait_pods_ready(self._client, keys, stretched(60))
        if self._has_clients:
            await self.clients.create(stretched(60))

    @asynccontextmanager
    async def _agent_restart(self, node: str = NODE) -> AsyncIterator[None]:
        """Wait until an agent that starts during or after the block has synced."""
        log = self.lab.directory.node(node).log / "antrea-agent.log"
        start = len(log.read_text())
        yield
        await eventually(
            lambda: SYNCED in log.read_text()[start:].partition(f"of node {node} is ready")[2],
            f"the agent of {node} restarts and syncs",
        )


def _working_features(names: Collection[str]) -> set[str]:
    """Return the features that the long-lived clients can expect with these switches."""
    features = {*names, "proxy"} if "proxyAll" in names else set(names)
    if features & {"bridging", "networkPolicyOnly"}:
        features.discard("Egress")
    return features & FEATURES


@asynccontextmanager
async def running_cluster(scenario: Scenario) -> AsyncIterator[Cluster]:
    """Start a lab in which the controller and the other Nodes keep their features enabled."""
    mode = scenario.modes[0]
    options = {"datapath": "kernel", "encryption": mode} if mode in ENCRYPTIONS else {"traffic_mode": mode}
    gates = POLICY_API_GATES | dict.fromkeys((*switches.GATES, "SecondaryNetwork"), True)
    definitions = (CHECKOUT / "openapi/multicluster/member").glob("*s.yaml")
    # As since Kubernetes 1.33. Without it, agents route the range of all ClusterIPs that they have ever seen.
    service_cidr = {"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR"}
    service_cidr |= {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": service_cidrs(scenario.family)}}
    with running_lab("conv", family=scenario.family, feature_gates=gates, load=DEFINITIONS, **options) as lab:
        async with lab.client() as client:
            await apply.apply_all(client, [service_cidr, *apply.read(definitions)])
            cluster = Cluster(lab, client)
            async with cluster.clients.running():
                yield cluster
