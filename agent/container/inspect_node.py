"""inspect_node: report the facts from which ``antctl install`` chooses settings.

It runs in a Pod on the host's network. The report is the container's termination message, in JSON.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
from pathlib import Path

import click

from agent.container.install_cni import PLUGIN, has_datapath
from agent.host.files import CONFIGURATIONS
from runtime import userfiles

MAX_FILES = 8  # a termination message holds 4 KB


def other_plugins(directory: Path) -> dict[str, str]:
    """Return the main plugin of each CNI configuration that is not Antrea's, by file name."""
    found: dict[str, str] = {}
    for path in sorted(directory.glob("*")):
        if path.suffix not in (".conf", ".conflist", ".json") or not path.is_file():
            continue
        try:
            document = json.loads(userfiles.read(path))
            plugin = str(document.get("plugins", [document])[0]["type"] or "an unnamed plugin")[:60]
        except (userfiles.UserFileError, ValueError, LookupError, TypeError, AttributeError, RecursionError):
            plugin = "an unreadable configuration"
        if plugin not in (PLUGIN, "loopback") and len(found) < MAX_FILES:
            found[path.name] = plugin
    return found


def supports_kernel_datapath() -> bool:
    command = ["modprobe", "--dry-run", "openvswitch"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0 or has_datapath()


def services_work() -> bool:
    """Whether a Service proxy forwards connections to the ClusterIP of the Kubernetes API."""
    try:
        address = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
        socket.create_connection(address, timeout=3).close()
    except (KeyError, OSError):
        return False
    return True


@click.command("inspect_node", context_settings={"help_option_names": ["-h", "--help"]})
def main() -> None:
    """Report this Node's CNI plugins, and whether it has the openvswitch module and a Service proxy."""
    report = {
        "otherPlugins": other_plugins(Path("/host", CONFIGURATIONS)),
        "kernelDatapath": supports_kernel_datapath(),
        "servicesWork": services_work(),
    }
    Path("/dev/termination-log").write_text(json.dumps(report))
