"""The Python API to start, inspect, control and remove a lab, for the CLI, demo, tests and benchmarks."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from client import kubeconfig
from client.rest import RestClient
from lab import agentsettings, inventory, teardown
from lab.addressing import MAX_CONTROLLERS, MAX_EXTERNAL_NODES, MAX_NODES
from lab.directory import DATAPATHS, ENCRYPTIONS, FAMILIES, TRAFFIC_MODES, LabDirectory, LabFacts, new_token
from lab.errors import LabError
from lab.failed_start import removed_on_failure
from lab.inventory import LabPod
from lab.nodes import ovs
from lab.nodes.kubelet.config import CNI_PATH
from lab.processes import TOKEN_VARIABLE
from lab.requirements import require_node_tools
from lab.supervisor import control, ipsec, plan
from lab.supervisor.flows import exporting
from runtime import extras
from runtime.errors import ConfigurationError
from runtime.features import FeatureGates

SUPERVISOR_TIMEOUT = 60.0  # allows for a busy machine; an exit is detected immediately
UP_TIMEOUT = 400.0
LOAD_TIMEOUT = 1800.0
Say = Callable[[str], None]


def _silent(text: str) -> None:
    """Discard a progress message."""


class Lab:
    """A handle to the named lab. Nothing is created or checked until a method is called."""

    def __init__(self, name: str, base: Path | None = None) -> None:
        self.directory = LabDirectory(name, base)

    @property
    def name(self) -> str:
        return self.directory.name

    # -- lifecycle --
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
        cluster: int = 1,
        clusterset: Sequence[str] = (),
        clusterset_token: str = "",
        controller_config: Path | None = None,
        acceleration: str = "",
    ) -> None:
        """Start the lab and wait until it is ready. Raises LabError.

        A lab that fails to start is removed, except for its logs.

        - ``load``: manifests, including statuses, that the API loads before serving.
        - ``datapath``: userspace, or kernel (needs the openvswitch module).
        - ``acceleration``: the agents' ovsAcceleration, for the userspace datapath.
        - ``traffic_mode``: except in encap, nodes alternate between two subnets. networkPolicyOnly uses the
          ptp CNI plugin for Pod networking.
        - ``encryption``: ipsec or wireGuard; needs the kernel datapath and encap.
        - ``proxy_all``: also make Services reachable from nodes and from outside.
        - ``feature_gates``: overrides of Antrea's defaults.
        - ``agent_config``: an antrea-agent.conf for all agents; the lab's own settings take precedence.
        - ``controller_config``: likewise, an antrea-controller.conf for all controllers. In a ClusterSet,
          antrea-mc-controller uses its ``leaderElection`` too.
        - ``external_nodes``: the number of machines outside the cluster that run an agent.
        - ``flows``: export flows to a flow-aggregator at short intervals.
        - ``cluster``, ``clusterset``, ``clusterset_token``: set by ``lab.clusterset.ClusterSet.up``.
        """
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
            if feature_gates.get("L7NetworkPolicy") and shutil.which("suricata") is None:
                say("Suricata is not installed, so layer 7 rules will fail; see docs/tasks/layer7.md")
        settings = agentsettings.read(agent_config) if agent_config else {}
        controller_settings = agentsettings.read_controller(controller_config) if controller_config else {}
        if acceleration:
            settings = {**settings, "ovsAcceleration": acceleration}
        if flows:
            if find_spec("duckdb") is None:
                raise LabError(f"--flows needs the extra store: {extras.remedy('store')}")
            settings, feature_gates = exporting(settings), {**feature_gates, "FlowExporter": True}
        if self.directory.exists:
            self.remove_if_crashed(say)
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
            controller_settings=controller_settings,
            cluster=cluster,
            clusterset=list(clusterset),
            clusterset_token=clusterset_token,
        )
        if settings.get("ovsAcceleration"):
            agentsettings.check(
                plan.agent_configuration(self.directory, facts, self.directory.node("node-1"))
            )
        for path, given, own in (
            (agent_config, settings, plan.own_settings(self.directory, facts, self.directory.node("node-1"))),
            (controller_config, controller_settings, plan.own_controller_settings(self.directory, facts)),
        ):
            if overridden := agentsettings.overridden_keys(own, given):
                say(f"the lab overrides these settings of {path}: {', '.join(overridden)}")
        with removed_on_failure([self.directory], facts.token, say):
            try:
                self.directory.create(facts)
                self._start_supervisor(facts, nodes, say)
            except OSError as error:
                raise LabError(
                    f"cannot create the lab in {self.directory.path.parent}: {error}; "
                    "ANTREA_LAB_HOME selects another directory"
                ) from error

    def _start_supervisor(self, facts: LabFacts, nodes: int, say: Say) -> None:
        """Start the supervisor, and wait until it reports that the lab is ready."""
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
        try:
            self.call("wait", say, LOAD_TIMEOUT if facts.load else UP_TIMEOUT)
        except control.SupervisorGone:
            raise LabError(
                f"the lab's supervisor exited; its log is {self.directory.supervisor_log}"
            ) from None

    def remove_if_crashed(self, say: Say) -> None:
        """Remove an existing lab whose supervisor is gone. Raises LabError if it is running."""
        if teardown.supervisor_runs(self.directory):
            raise LabError(
                f"the lab {self.name!r} is up already. `antrea-lab status --name {self.name}` shows it, "
                f"`antrea-lab down --name {self.name}` removes it, --name creates another lab"
            )
        say(f"a lab {self.name!r} whose supervisor is gone is here; what it left is removed first")
        teardown.take_down(self.directory, say)

    def down(self, say: Say = _silent) -> teardown.Report:
        return teardown.take_down(self.directory, say)

    # -- the supervisor ----------------------------------------------------------------------------
    def call(self, op: str, say: Say = _silent, timeout: float = 120.0, **arguments: object) -> Any:
        """Send a request to the supervisor and return its result. Raises LabError."""
        self.directory.facts()  # raises if the lab does not exist
        return control.call(self.directory.control_socket, {"op": op, **arguments}, say, timeout)

    def status(self) -> dict[str, Any]:
        return dict(self.call("status"))

    def process(self, name: str) -> dict[str, Any]:
        """Return the status of one lab process, given a name such as "node-1/antrea-agent"."""
        found = {process["name"]: dict(process) for process in self.status()["processes"]}
        if name not in found:
            raise LabError(f"the lab has no process {name!r}; it has {', '.join(sorted(found))}")
        return found[name]

    def kill(self, process: str, signal: str = "SIGKILL") -> int:
        """Signal a process and return its PID. The supervisor restarts it."""
        return int(self.call("signal", process=process, signal=signal)["pid"] or 0)

    def stop_process(self, process: str, grace: float = 5.0) -> float:
        """Stop a lab process with SIGTERM, without restarting it. Return the seconds that it took to exit."""
        return float(self.call("stop-process", process=process, grace=grace))

    def start_process(self, process: str) -> None:
        self.call("start-process", process=process)

    def replace_process(self, process: str, environment: Path) -> None:
        """Restart a process from another virtual environment, to run mixed versions."""
        self.call("replace-process", process=process, environment=str(environment.absolute()))

    def add_node(self, name: str | None = None, say: Say = _silent) -> str:
        return str(self.call("add-node", say, name=name))

    def remove_node(self, name: str, say: Say = _silent) -> None:
        self.call("remove-node", say, name=name)

    def power_off(self, name: str, say: Say = _silent) -> None:
        """Stop a node abruptly. It becomes NotReady after 40 s."""
        self.call("power-off", say, name=name)

    def power_on(self, name: str, say: Say = _silent) -> None:
        self.call("power-on", say, name=name)

    def reboot(self, name: str, say: Say = _silent, before_network: Sequence[str] = ("true",)) -> None:
        """Reset a node, or boot one that has no power. Returns once its processes are started.

        The node loses its kernel's network state, its run directory with OVSDB and Antrea's Pod addresses,
        and its sandboxes. The kubelet calls CNI DEL for each, and creates new ones: see ``wait_pods_ready``.
        The command ``before_network`` runs on the node before it has its address, like an early systemd unit.
        """
        self.call("reboot", say, name=name, beforeNetwork=shlex.join(before_network))

    def change_address(self, name: str, address: str | None = None, say: Say = _silent) -> tuple[str, ...]:
        """Replace a node's address in each IP family, and return the new ones once its Node reports them.

        ``address`` must be in the node's subnet; the other family gets the same host number. The default is
        a free address. The agent is not restarted.
        """
        return tuple(self.call("change-address", say, name=name, address=address))

    def reregister(
        self, name: str, say: Say = _silent, *, keep_pods: bool = False, keep_pod_cidr: bool = False
    ) -> tuple[str, ...]:
        """Delete a Node object, wait until its kubelet has created another, and return its Pod CIDRs.

        Its Pods are garbage-collected, unless ``keep_pods`` imitates a quick registration. The Pod CIDRs
        change, except with ``keep_pod_cidr`` or in networkPolicyOnly mode; with NodeIPAM, the controller
        chooses them. The agent is not restarted.
        """
        return tuple(
            self.call("reregister", say, name=name, keep_pods=keep_pods, keep_pod_cidr=keep_pod_cidr)
        )

    # -- the API -----------------------------------------------------------------------------------
    @property
    def kubeconfig(self) -> Path:
        return self.directory.kubeconfig

    @asynccontextmanager
    async def client(self) -> AsyncIterator[RestClient]:
        """Yield an administrator's client for the lab's Kubernetes API."""
        context = self.directory.facts().cluster_id or None  # the user may have switched the current one
        client = RestClient(
            await kubeconfig.load(str(self.kubeconfig), context=context), user_agent="antrea-lab"
        )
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
                warnings = await inventory.pod_warnings(client)
                reasons = [f"{key} ({warnings.get(key, 'no warning Event')})" for key in missing]
                raise LabError(f"not ready after {timeout:g} s: {', '.join(reasons)}")
            await asyncio.sleep(0.05)

    # -- inside ------------------------------------------------------------------------------------
    def node_netns(self, node: str) -> Path:
        from lab.nodes import netns

        return netns.path_of(self.directory.node_netns(node))

    def node_environment(self, node: str) -> dict[str, str]:
        """Return the environment that points OVS tools and antctl (agent mode) at this node."""
        if node not in self.directory.nodes():
            raise LabError(
                f"the lab has no node {node!r}; it has {', '.join(self.directory.nodes()) or 'none'}"
            )
        return plan.node_environment(self.directory, self.directory.node(node))

    def controllers(self) -> list[str]:
        """The names of the replicas of antrea-controller, as `status` has them."""
        return [plan.controller_name(replica) for replica in range(self.directory.facts().controllers)]

    def controller_place(self, replica: int = 0) -> tuple[Path | None, dict[str, str]]:
        """Return a controller replica's network namespace (None for the host's) and environment variables."""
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
