"""Choose antctl's server: the local process inside an Antrea Pod, and the Kubernetes API elsewhere.

The environment variable POD_NAME decides (Antrea v2.7). For nodes that share a file system, ANTREA_RUN_DIR
names the directory with the server's token, and ANTREA_API_SERVER overrides the server's URL.
"""

from __future__ import annotations

import os
from dataclasses import dataclass

RUN_DIR = "/var/run/antrea"
TOKEN = "apiserver/loopback-client-token"
PORTS = {"agent": 10350, "controller": 10349, "flowaggregator": 10348}
_PREFIXES = {
    "antrea-agent": "agent",
    "antrea-controller": "controller",
    "flow-aggregator": "flowaggregator",
}


@dataclass(frozen=True, slots=True)
class Mode:
    """Where antctl runs. ``component`` is agent, controller (also outside a Pod) or flowaggregator."""

    component: str
    in_pod: bool

    @property
    def letter(self) -> str:
        """The mode's letter in the command table: A agent, C controller, F flow aggregator, R remote."""
        if not self.in_pod:
            return "R"
        return {"agent": "A", "controller": "C", "flowaggregator": "F"}[self.component]

    @property
    def server(self) -> str:
        return os.environ.get("ANTREA_API_SERVER") or f"https://127.0.0.1:{PORTS[self.component]}"

    @property
    def token_file(self) -> str:
        return f"{os.environ.get('ANTREA_RUN_DIR') or RUN_DIR}/{TOKEN}"


def current() -> Mode:
    pod = os.environ.get("POD_NAME", "")
    for prefix, component in _PREFIXES.items():
        if pod.startswith(prefix):
            return Mode(component, True)
    return Mode("controller", False)
