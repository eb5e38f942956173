"""The antrea-ipsec container and pre-shared key for a lab's nodes."""

from __future__ import annotations

import os
import secrets
import sys

from agent.features.encryption.ipsec.psk import VARIABLE
from lab.api.pki import write_private
from lab.bootstrap import agent_kubeconfig as agent_kubeconfig
from lab.bootstrap import write_agent_kubeconfig as write_agent_kubeconfig
from lab.directory import LabDirectory, NodeDirectory
from lab.errors import LabError
from lab.nodes import netns
from runtime.child import ProcessSpec

# strongSwan always writes its PID files to /run, so each node gets a private /run. The node's files are
# bind-mounted into it, since they may be under /run too.
_CONTAINER = """
set -e
run=$1 files=$2
shift 2
case $files in /run/*) mount -n --bind --mkdir "$files" "$run/${files#/run/}" ;; esac
mount -n --rbind "$run" /run
exec "$@"
"""


def require() -> None:
    """Raises LabError where strongSwan or ovs-monitor-ipsec is missing."""
    from agent.features.encryption.ipsec.daemons import missing_packages

    if missing := missing_packages():
        raise LabError(f"IPsec needs Debian's {', '.join(missing)}; `tools/setup --ipsec` installs them")


def daemons(directory: LabDirectory, node: NodeDirectory) -> ProcessSpec:
    run = node.path / "ipsec-run"
    run.mkdir(exist_ok=True)
    container = ("unshare", "--mount", "sh", "-c", _CONTAINER, "sh", str(run), str(node.ovs.resolve()))
    return ProcessSpec(
        f"{node.name}/antrea-ipsec",
        (
            *container,
            sys.executable,
            "-m",
            "agent.features.encryption.ipsec.daemons",
            "--run-dir",
            str(node.ovs),
        ),
        node.log / "antrea-ipsec.log",
        netns=netns.path_of(directory.node_netns(node.name)),
    )


def agent_environment(directory: LabDirectory) -> dict[str, str]:
    """Return the agent's PSK variable, taken from the environment of `antrea-lab up` or generated."""
    path = directory.path / "ipsec-psk"
    if not path.exists():
        write_private(path, os.fsencode(os.environ.get(VARIABLE) or secrets.token_hex()))
    return {VARIABLE: os.fsdecode(path.read_bytes())}
