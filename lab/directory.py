"""A lab's state directory and stored settings.

The directory is ``/var/run/antrea-lab/LAB`` for root, otherwise under ``$XDG_RUNTIME_DIR`` or
``~/.local/state/antrea-lab``. ``antrea-lab up`` creates it; ``antrea-lab down`` deletes its contents only if
it contains ``lab.json``.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import secrets
import shutil
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Any, TypeVar

from lab.errors import LabError
from runtime.files import replace_file

FAMILIES = ("ipv4", "ipv6", "dual")
DATAPATHS = ("userspace", "kernel")
ENCRYPTIONS = ("none", "ipsec", "wireGuard")
TRAFFIC_MODES = ("encap", "noEncap", "hybrid", "networkPolicyOnly")
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,18}[a-z0-9])?")


def base_directory() -> Path:
    """The directory that holds all labs of this user; ``ANTREA_LAB_HOME`` overrides it."""
    if override := os.environ.get("ANTREA_LAB_HOME"):
        return Path(override)
    if os.geteuid() == 0:
        return Path("/var/run/antrea-lab")
    if runtime := os.environ.get("XDG_RUNTIME_DIR"):
        return Path(runtime) / "antrea-lab"
    return Path.home() / ".local" / "state" / "antrea-lab"


@dataclass
class LabFacts:
    """The contents of ``lab.json``. The lab's processes are identified by ``token`` in their environment."""

    name: str
    token: str
    family: str = "ipv4"
    api_port: int = 0  # of the Kubernetes API on the host's loopback
    controller_port: int = 10349
    created: float = field(default_factory=time.time)
    load: str = ""  # manifests that the API reads before it serves for the first time
    datapath: str = "userspace"  # of every node's Open vSwitch
    with_nodes: bool = True  # False: only the control plane, on the host's own loopback
    traffic_mode: str = "encap"  # of every agent
    encryption: str = "none"  # for inter-node traffic
    controllers: int = 1  # replicas of antrea-controller
    external_nodes: int = 0  # machines outside of the cluster that have an agent
    proxy_all: bool = False  # whether agents also proxy NodePorts and external IPs
    feature_gates: dict[str, bool] = field(default_factory=dict)  # of every agent and the controller
    agent_settings: dict[str, Any] = field(default_factory=dict)  # from a user's antrea-agent.conf
    cluster: int = 1  # this cluster's number in its ClusterSet
    clusterset: list[str] = field(default_factory=list)  # the labs of the ClusterSet; empty without one
    clusterset_token: str = ""  # shared by these labs; distinguishes them from others with such a name
    controller_settings: dict[str, Any] = field(default_factory=dict)  # from a user's antrea-controller.conf

    @property
    def cluster_id(self) -> str:
        """The cluster's ID and kubeconfig context in a ClusterSet; empty without one."""
        return f"cluster-{self.cluster}" if self.clusterset else ""

    @property
    def node_ipam(self) -> bool:
        """Whether the controller allocates Pod CIDRs. In other modes, the lab's router needs fixed ones."""
        return self.feature_gates.get("NodeIPAM", False) and self.traffic_mode == "encap"

    @property
    def subnets(self) -> int:
        """The number of underlay subnets. Modes other than encap get two, to exercise routing."""
        return 1 if self.traffic_mode == "encap" or self.bridging else 2

    @property
    def bridging(self) -> bool:
        """Whether the agents use bridging mode, which needs all nodes on one switch."""
        return bool(self.agent_settings.get("enableBridgingMode"))

    @property
    def underlay_datapath(self) -> str:
        """The datapath that carries a node's own address: userspace (br-phy) or kernel (eth0).

        With any value of ovsAcceleration it is the kernel, as on a real Node, so that the modes compare.
        """
        return "kernel" if self.bridging or "ovsAcceleration" in self.agent_settings else self.datapath


Record = TypeVar("Record")


def from_record(shape: type[Record], record: dict[str, Any]) -> Record:
    """Build a dataclass from a record, ignoring keys of newer versions. Raises TypeError for missing keys."""
    known = {each.name for each in fields(shape)}  # type: ignore[arg-type]
    return shape(**{key: value for key, value in record.items() if key in known})


class LabDirectory:
    """The paths of one lab. The constructor does not touch the disk."""

    def __init__(self, name: str, base: Path | None = None) -> None:
        if not _NAME.fullmatch(name):
            raise LabError(
                f"the lab's name {name!r} will not do: at most 20 lower-case letters, digits and dashes, "
                "beginning and ending with a letter or digit"
            )
        self.name = name
        self.path = (base or base_directory()) / name

    def __repr__(self) -> str:
        return f"LabDirectory({self.path})"

    # -- files -------------------------------------------------------------------------------------
    @property
    def facts_file(self) -> Path:
        return self.path / "lab.json"

    @property
    def journal(self) -> Path:
        return self.path / "journal"

    @property
    def kubeconfig(self) -> Path:
        """The user's kubeconfig: the API on the host's loopback."""
        return self.path / "kubeconfig"

    @property
    def inner_kubeconfig(self) -> Path:
        """The same credentials, with the address that processes in the lab's namespaces can reach."""
        return self.path / "kubeconfig-inside"

    @property
    def clusterset_kubeconfig(self) -> Path:
        """A copy of a ClusterSet's kubeconfig whose current context is always this cluster."""
        return self.path / "kubeconfig-clusterset"

    @property
    def control_socket(self) -> Path:
        return self.path / "control.sock"

    @property
    def supervisor_log(self) -> Path:
        return self.path / "supervisor.log"

    @property
    def kept_logs(self) -> Path:
        """The directory with the logs of the last failed start. It outlives the lab."""
        return self.path.with_suffix(".failed")

    @property
    def api(self) -> Path:
        return self.path / "api"

    @property
    def controller(self) -> Path:
        return self.controller_of(0)

    def controller_of(self, replica: int) -> Path:
        """Return the run directory of a controller replica, numbered from 0."""
        return self.path / (f"controller-{replica}" if replica else "controller")

    @property
    def probe_ports(self) -> Path:
        """The path of the file that records which source ports connectivity probes have used."""
        return self.path / "probe-ports"

    def node(self, name: str) -> NodeDirectory:
        return NodeDirectory(name, self.path / "nodes" / name)

    def nodes(self) -> list[str]:
        return sorted(path.name for path in (self.path / "nodes").glob("*") if path.is_dir())

    # -- network namespaces ------------------------------------------------------------------------
    @property
    def control_netns(self) -> str:
        return f"{self.name}-ctl"

    def node_netns(self, node: str) -> str:
        return f"{self.name}-{node}"

    # -- lifecycle --
    @property
    def exists(self) -> bool:
        return self.facts_file.exists()

    def facts(self) -> LabFacts:
        try:
            return from_record(LabFacts, json.loads(self.facts_file.read_text()))
        except FileNotFoundError:
            others = ", ".join(directory.name for directory in labs(self.path.parent))
            there = f"; there is {others}: choose with --name or ANTREA_LAB" if others else ""
            raise LabError(
                f"there is no lab named {self.name!r}. `antrea-lab up --name {self.name}` makes one{there}"
            ) from None
        except (ValueError, TypeError) as error:
            raise LabError(
                f"{self.facts_file} cannot be read ({error}), so the lab cannot be used or removed. "
                f"Restore the file, or reboot and then delete {self.path}"
            ) from None

    def write_facts(self, facts: LabFacts) -> None:
        write_atomically(self.facts_file, json.dumps(asdict(facts), indent=1))

    def create(self, facts: LabFacts) -> None:
        """Create the directory. Raises LabError if the name is taken."""
        self.path.parent.mkdir(parents=True, exist_ok=True)
        try:
            self.path.mkdir(mode=0o700)
        except FileExistsError:
            if not self.exists:
                raise LabError(
                    f"{self.path} exists, but has no {self.facts_file.name}. "
                    "Unless that lab is just starting, delete the directory, or choose another --name"
                ) from None
            raise LabError(
                f"a lab named {self.name!r} is there already. "
                f"`antrea-lab status --name {self.name}` shows it, "
                f"`antrea-lab down --name {self.name}` removes it, and --name creates another lab"
            ) from None
        try:
            self.write_facts(facts)
            for path in (self.api, self.controller, self.path / "nodes"):
                path.mkdir()
        except BaseException:
            shutil.rmtree(self.path, ignore_errors=True)
            raise

    def remove(self) -> None:
        """Remove the directory, provided that it contains ``lab.json`` or is empty."""
        if self.exists:
            # Delete lab.json last, so that an interrupted removal can be resumed.
            for child in self.path.iterdir():
                if child == self.facts_file:
                    continue
                if child.is_dir() and not child.is_symlink():
                    shutil.rmtree(child, ignore_errors=True)
                else:
                    child.unlink(missing_ok=True)
            if all(child == self.facts_file for child in self.path.iterdir()):
                self.facts_file.unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            self.path.rmdir()


class NodeDirectory:
    """Paths of one node of a lab: what on a real node is /var/run/antrea, /var/run/openvswitch and so on."""

    def __init__(self, name: str, path: Path) -> None:
        self.name = name
        self.path = path
        self.ovs = path / "ovs"  # OVS_RUNDIR: db.sock, br-int.mgmt, unixctl sockets, pid files
        self.run = path / "run"  # the agent's run directory
        self.state = path / "state"  # the agent's state that survives a reboot
        self.cni = path / "cni"  # host-local IPAM allocations
        self.agent_config = path / "agent.conf"
        self.kubelet = path / "kubelet"
        self.journal = path / "journal"
        self.log = path / "log"

    def create(self) -> None:
        for directory in (self.ovs, self.run, self.cni, self.kubelet, self.log):
            directory.mkdir(parents=True, exist_ok=True)

    @property
    def runtime_socket(self) -> Path:
        """The socket path of the simulated container runtime, which starts the Pods' processes."""
        return self.kubelet / "runtime.sock"


def new_token() -> str:
    return secrets.token_hex(16)


def labs(base: Path | None = None) -> Iterator[LabDirectory]:
    """All labs of this user, by name."""
    root = base or base_directory()
    if not root.is_dir():
        return
    for path in sorted(root.iterdir()):
        if (path / "lab.json").exists():
            yield LabDirectory(path.name, root)


def write_atomically(path: Path, text: str, mode: int = 0o600) -> None:
    """Replace ``path`` so that a reader sees the old or the new text, never a part."""
    replace_file(path, text.encode(), mode)
