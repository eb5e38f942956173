"""The simulated kubelet's configuration, a JSON file written by the supervisor."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import msgspec

from lab.directory import write_atomically

CNI_PATH = "/opt/cni/bin:/usr/lib/cni"  # the second is Debian's


@dataclass(frozen=True)
class KubeletConfig:
    node: str
    lab: str  # the prefix of the names of pods' network namespaces
    netns: str  # the node's own
    kubeconfig: str
    addresses: list[str]  # the node's InternalIPs
    pod_cidrs: list[str]
    cni_command: list[str]  # the plugin antrea, as an argument list; others are in CNI_PATH
    cni_config: str  # the list of plugins, JSON, as on a node's /etc/cni/net.d
    cni_environment: dict[str, str]
    cni_socket: str  # the node becomes Ready when it appears
    runtime_socket: str
    state: str  # directory of sandbox records
    journal: str

    @property
    def cni_plugins(self) -> list[dict[str, Any]]:
        """The per-plugin configurations, derived from the conflist as a container runtime does."""
        whole = json.loads(self.cni_config)
        common = {key: whole[key] for key in ("cniVersion", "name")}
        return [{**common, **plugin} for plugin in whole["plugins"]]

    @property
    def sandboxes(self) -> Path:
        return Path(self.state) / "sandboxes"

    def write(self, path: Path) -> None:
        write_atomically(path, msgspec.json.encode(asdict(self)).decode())


def read(path: Path) -> KubeletConfig:
    return msgspec.json.decode(path.read_bytes(), type=KubeletConfig)
