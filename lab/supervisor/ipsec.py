"""What the nodes of a lab need for IPsec: the container antrea-ipsec, a key, and tokens that say whose they
are."""

from __future__ import annotations

import os
import secrets
import sys
from pathlib import Path

from agent.ipsec.psk import VARIABLE
from client.resources import SERVICE_ACCOUNTS
from client.rest import RestClient
from lab import bootstrap
from lab.api import credentials
from lab.api.pki import write_private
from lab.directory import LabDirectory, LabFacts, NodeDirectory
from lab.errors import LabError
from lab.nodes import netns
from runtime.child import ProcessSpec

# strongSwan has its pid files in /run, whatever it is told. So each node's sees a directory of its own there,
# and in that the node's files, which may be below /run themselves.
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
    from agent.ipsec.daemons import missing_packages

    if missing := missing_packages():
        raise LabError(f"IPsec needs Debian's {', '.join(missing)}; `tools/setup --ipsec` installs them")


def daemons(directory: LabDirectory, node: NodeDirectory) -> ProcessSpec:
    run = node.path / "ipsec-run"
    run.mkdir(exist_ok=True)
    container = ("unshare", "--mount", "sh", "-c", _CONTAINER, "sh", str(run), str(node.ovs.resolve()))
    return ProcessSpec(
        f"{node.name}/antrea-ipsec",
        (*container, sys.executable, "-m", "agent.ipsec.daemons", "--run-dir", str(node.ovs)),
        node.log / "antrea-ipsec.log",
        netns=netns.path_of(directory.node_netns(node.name)),
    )


def agent_environment(directory: LabDirectory) -> dict[str, str]:
    """The key of whoever brought the lab up, or one that is made for it."""
    path = directory.path / "ipsec-psk"
    if not path.exists():
        write_private(path, os.fsencode(os.environ.get(VARIABLE) or secrets.token_hex()))
    return {VARIABLE: os.fsdecode(path.read_bytes())}


def agent_kubeconfig(node: NodeDirectory) -> Path:
    return node.path / "kubeconfig-antrea-agent"


async def write_agent_kubeconfig(
    client: RestClient, directory: LabDirectory, facts: LabFacts, node: NodeDirectory
) -> None:
    """antrea-controller signs a node's certificate only for a token that names the node."""
    account = (await client.request("GET", SERVICE_ACCOUNTS.path("antrea-agent", "kube-system"))).json()
    server, uid = bootstrap.inner_server(facts), account["metadata"]["uid"]
    credentials.write_service_account(
        directory.api, server, agent_kubeconfig(node), "kube-system", "antrea-agent", uid, node.name
    )
