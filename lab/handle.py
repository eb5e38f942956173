"""A lab as seen from outside its processes: what the command line, the demo, the tests and the benchmarks
hold in their hands. Making one up, asking its supervisor, its API, its pods; taking it down."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from client import kubeconfig
from client.rest import RestClient
from lab import agentsettings, inventory, teardown
from lab.addressing import MAX_CONTROLLERS, MAX_EXTERNAL_NODES, MAX_NODES
from lab.directory import DATAPATHS, ENCRYPTIONS, FAMILIES, TRAFFIC_MODES, LabDirectory, LabFacts, new_token
from lab.errors import LabError
from lab.inventory import LabPod
from lab.nodes import ovs
from lab.nodes.kubelet.config import CNI_PATH
from lab.processes import TOKEN_VARIABLE
from lab.supervisor import control, ipsec, plan
from lab.supervisor.flows import exporting
from runtime.errors import ConfigurationError
from runtime.features import FeatureGates

SUPERVISOR_TIMEOUT = 60.0  # on a busy machine; one that ends is noticed at once
UP_TIMEOUT = 400.0
LOAD_TIMEOUT = 1800.0
Say = Callable[[str], None]


def _silent(text: str) -> None:
    """For callers that want no progress."""


class Lab:
    """``name`` is the lab's; nothing is made or checked until a method is called."""

    def __init__(self, name: str, base: Path | None = None) -> None:
        self.directory = LabDirectory(name, base)

    @property
    def name(self) -> str:
        return self.directory.name

    # -- life --------------------------------------------------------------------------------------
    def up(
        self,
        nodes: int = 2,
        family: str = "ipv4",
        say: Say = _silent,
        load: Path | None = None,
        datapath: str = "userspace",
        traffic_mode: str = "encap",
        encryption: str = "none",
        controllers: int = 1,
        proxy_all: bool = False,
        feature_gates: Mapping[str, bool] = {},
        agent_config: Path | None = None,
        external_nodes: int = 0,
        flows: bool = False,
    ) -> None:
        """Bring the lab up and wait until it is ready. Raises LabError with the reason.

        ``load``: manifests that the API reads before it serves, statuses included; as many as one likes.
        ``datapath``: userspace, or kernel where the kernel has the module openvswitch. ``traffic_mode``:
        encap; with the others the nodes are in two subnets by turns, and with networkPolicyOnly the CNI
        project's plugin ptp gives pods their network. ``encryption``: ipsec or wireGuard, between the
        nodes; only on the kernel datapath, with encap. ``proxy_all``: Services are reached from the nodes
        and from outside as well. ``feature_gates``: those of Antrea that differ from their defaults.
        ``agent_config``: an antrea-agent.conf, of which every agent takes what the lab does not decide.
        ``external_nodes``: how many machines outside of the cluster have an agent, too.
        ``flows``: agents export flows, quickly, to a flow-aggregator."""
        if family not in FAMILIES:
            raise LabError(f"the IP family {family!r} is unknown; known are {', '.join(FAMILIES)}")
        if datapath not in DATAPATHS:
            raise LabError(f"the datapath {datapath!r} is unknown; known are {', '.join(DATAPATHS)}")
        if traffic_mode not in TRAFFIC_MODES:
            raise LabError(
                f"the traffic mode {traffic_mode!r} is unknown; known are {', '.join(TRAFFIC_MODES)}"
            )
        if encryption not in ENCRYPTIONS:
            raise LabError(f"the encryption {encryption!r} is unknown; known are {', '.join(ENCRYPTIONS)}")
        if encryption != "none" and (datapath, traffic_mode) != ("kernel", "encap"):
            raise LabError(
                f"{encryption} needs the kernel datapath and tunnels: --datapath kernel --traffic-mode encap"
            )
        if not 1 <= controllers <= (MAX_CONTROLLERS if nodes else 1):
            raise LabError(
                f"a lab has 1 to {MAX_CONTROLLERS} controllers, and 1 without nodes, not {controllers}"
            )
        try:
            FeatureGates("A", feature_gates)
        except ConfigurationError as error:
            raise LabError(str(error)) from None
        if not 0 <= nodes <= MAX_NODES:
            raise LabError(f"a lab has 0 to {MAX_NODES} nodes, not {nodes}")
        if not 0 <= external_nodes <= (MAX_EXTERNAL_NODES if nodes else 0):
            raise LabError(
                f"a lab has 0 to {MAX_EXTERNAL_NODES} external nodes, and none without nodes, "
                f"not {external_nodes}"
            )
        if external_nodes:
            feature_gates = {**feature_gates, "ExternalNode": True}
        if nodes:
            require_node_tools()
            if traffic_mode == "networkPolicyOnly" and shutil.which("ptp", path=CNI_PATH) is None:
                raise LabError(
                    "networkPolicyOnly needs another CNI plugin, ptp; on Debian: apt-get install "
                    "containernetworking-plugins"
                )
            if datapath == "kernel":
                ovs.require_kernel_datapath()
            if encryption == "ipsec":
                ipsec.require()
        settings = agentsettings.read(agent_config) if agent_config else {}
        if flows:
            settings, feature_gates = exporting(settings), {**feature_gates, "FlowExporter": True}
        if self.directory.exists:
            self._clear_a_crashed_one(say)
        facts = LabFacts(
            self.name,
            new_token(),
            family,
            datapath=datapath,
            traffic_mode=traffic_mode,
            encryption=encryption,
            proxy_all=proxy_all,
            feature_gates=dict(feature_gates),
            with_nodes=nodes > 0,
            controllers=controllers,
            external_nodes=external_nodes,
            load=str(load.resolve()) if load else "",
            agent_settings=settings,
        )
        own = plan.own_settings(self.directory, facts, self.directory.node("node-1"))
        if mine := agentsettings.without_effect(own, settings):
            say(f"the lab decides itself, whatever {agent_config} says: {', '.join(mine)}")
        self.directory.create(facts)
        with open(self.directory.supervisor_log, "ab") as log:
            supervisor = subprocess.Popen(
                [sys.executable, "-m", "lab.supervisor", str(self.directory.path), str(nodes)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**os.environ, TOKEN_VARIABLE: facts.token},
                start_new_session=True,
                cwd="/",
            )
        deadline = time.monotonic() + SUPERVISOR_TIMEOUT
        while not self.directory.control_socket.exists():
            if supervisor.poll() is not None or time.monotonic() > deadline:
                raise LabError(
                    f"the lab's supervisor did not start; its log is {self.directory.supervisor_log}"
                )
            time.sleep(0.02)
        control.call(self.directory.control_socket, {"op": "wait"}, say, LOAD_TIMEOUT if load else UP_TIMEOUT)

    def _clear_a_crashed_one(self, say: Say) -> None:
        if teardown.supervisor_runs(self.directory):
            raise LabError(
                f"the lab {self.name!r} is up already. `antrea-lab status --name {self.name}` shows it, "
                f"`antrea-lab down --name {self.name}` removes it, --name makes another beside it"
            )
        say(f"a lab {self.name!r} whose supervisor is gone is here; what it left is removed first")
        teardown.take_down(self.directory, say)

    def down(self, say: Say = _silent) -> teardown.Report:
        return teardown.take_down(self.directory, say)

    # -- the supervisor ----------------------------------------------------------------------------
    def call(self, op: str, say: Say = _silent, timeout: float = 120.0, **arguments: object) -> Any:
        """One operation of the supervisor. Raises LabError."""
        self.directory.facts()  # says that there is no such lab, if there is none
        return control.call(self.directory.control_socket, {"op": op, **arguments}, say, timeout)

    def status(self) -> dict[str, Any]:
        return dict(self.call("status"))

    def process(self, name: str) -> dict[str, Any]:
        """One process's row of the status, such as "node-1/antrea-agent"."""
        found = {process["name"]: dict(process) for process in self.status()["processes"]}
        if name not in found:
            raise LabError(f"the lab has no process {name!r}; it has {', '.join(sorted(found))}")
        return found[name]

    def kill(self, process: str, signal: str = "SIGKILL") -> int:
        """Signal a process; the supervisor starts it again. Returns the pid that was hit."""
        return int(self.call("signal", process=process, signal=signal)["pid"] or 0)

    def stop_process(self, process: str, grace: float = 5.0) -> float:
        """SIGTERM and keep it stopped; returns the seconds until it was gone."""
        return float(self.call("stop-process", process=process, grace=grace))

    def start_process(self, process: str) -> None:
        self.call("start-process", process=process)

    def replace_process(self, process: str, environment: Path) -> None:
        """Start it again from another virtual environment: another version beside the others."""
        self.call("replace-process", process=process, environment=str(environment.absolute()))

    def add_node(self, name: str | None = None, say: Say = _silent) -> str:
        return str(self.call("add-node", say, name=name))

    def remove_node(self, name: str, say: Say = _silent) -> None:
        self.call("remove-node", say, name=name)

    def power_off(self, name: str, say: Say = _silent) -> None:
        """A node stops in the middle of everything. It is NotReady once it has been silent for 40 s."""
        self.call("power-off", say, name=name)

    def power_on(self, name: str, say: Say = _silent) -> None:
        self.call("power-on", say, name=name)

    # -- the API -----------------------------------------------------------------------------------
    @property
    def kubeconfig(self) -> Path:
        return self.directory.kubeconfig

    @asynccontextmanager
    async def client(self) -> AsyncIterator[RestClient]:
        """The lab's Kubernetes API, as administrator."""
        self.directory.facts()
        client = RestClient(await kubeconfig.load(str(self.kubeconfig)), user_agent="antrea-lab")
        try:
            yield client
        finally:
            await client.close()

    async def pods(
        self, client: RestClient, namespaces: Sequence[str] = (), everything: bool = False
    ) -> list[LabPod]:
        return await inventory.pods(self.directory, client, namespaces, everything)

    async def wait_pods_ready(
        self, client: RestClient, keys: Iterable[str] | None = None, timeout: float = 60.0
    ) -> list[LabPod]:
        """Wait until these pods ("ns/pod"; None: all that there are) are Ready, and return them."""
        import asyncio

        wanted = None if keys is None else set(keys)
        namespaces = sorted({key.partition("/")[0] for key in wanted or ()})
        deadline = time.monotonic() + timeout
        while True:
            found = await self.pods(client, namespaces, everything=True)
            chosen = [pod for pod in found if wanted is None or pod.key in wanted]
            missing = [pod.key for pod in chosen if not (pod.ready and pod.ips and pod.netns)]
            if wanted is not None:
                missing += sorted(wanted - {pod.key for pod in chosen})
            if not missing:
                return chosen
            if time.monotonic() > deadline:
                raise LabError(
                    f"not ready after {timeout:g} s: {', '.join(missing)}; `kubectl describe pod` says why"
                )
            await asyncio.sleep(0.05)

    # -- inside ------------------------------------------------------------------------------------
    def node_netns(self, node: str) -> Path:
        from lab.nodes import netns

        return netns.path_of(self.directory.node_netns(node))

    def node_environment(self, node: str) -> dict[str, str]:
        """Environment in which OVS tools and antctl (agent mode) mean this node."""
        if node not in self.directory.nodes():
            raise LabError(
                f"the lab has no node {node!r}; it has {', '.join(self.directory.nodes()) or 'none'}"
            )
        return plan.node_environment(self.directory, self.directory.node(node))

    def controllers(self) -> list[str]:
        """The names of the replicas of antrea-controller, as `status` has them."""
        return [plan.controller_name(replica) for replica in range(self.directory.facts().controllers)]

    def controller_place(self, replica: int = 0) -> tuple[Path | None, dict[str, str]]:
        """The namespace of antrea-controller (None: the host's), and the environment of its Pod."""
        facts = self.directory.facts()
        place = plan.control_netns(self.directory, facts)
        return place, plan.controller_environment(self.directory, facts, replica)

    def run_on_node(
        self, node: str, argv: Sequence[str], timeout: float = 30.0, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the node's namespace and environment."""
        return subprocess.run(
            ["nsenter", f"--net={self.node_netns(node)}", "--", *argv],
            env={**os.environ, **self.node_environment(node)},
            capture_output=True,
            text=True,
            timeout=timeout,
            check=check,
        )


def require_node_tools() -> None:
    """Raise LabError if this machine or user cannot have nodes."""
    if os.geteuid() != 0:
        raise LabError(
            "a lab with nodes needs root: it makes network namespaces and Open vSwitch bridges. "
            "Run it as root, or have only the control plane with --nodes 0"
        )
    for name, package in (("ip", "iproute2"), ("nsenter", "util-linux"), ("ethtool", "ethtool")):
        if shutil.which(name) is None and shutil.which(name, path="/usr/sbin:/sbin") is None:
            raise LabError(f"{name} is missing; on Debian: apt-get install {package}")
    ovs.require()
