"""inspect_node: report the facts from which ``antctl install`` chooses settings.

It runs in a Pod on the host's network, with the host's root directory at /host. The report is the container's
termination message, in JSON.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
from ipaddress import ip_network
from itertools import islice
from pathlib import Path
from typing import Any

import click
import msgspec
from pyroute2 import IPRoute

from agent import config
from agent.container import prerequisites
from agent.container.clean_node import own_links
from agent.container.install_cni import PLUGIN, has_datapath
from agent.container.links import is_ovs_port, list_links
from agent.container.migration import cniconfig, plugins
from agent.container.overlaps import find_overlaps
from agent.core.cni.runtimecheck import configurations
from agent.core.nodes import requirements
from agent.host import containerruntime
from agent.host.files import CONFIGURATIONS, resolve_in_root
from agent.host.ports import is_in_use
from agent.host.transport import MissingPrerequisite, find_transport
from apis import networkplugins
from apis.antrea.migration import ClusterNetwork
from runtime.errors import ConfigurationError
from runtime.version import VERSION

HOST = Path("/host")
MAX_FILES = 8
MAX_OVERLAPS = 3
MAX_REPORT = 4096  # bytes in a termination message


def other_plugins(directory: Path, root: Path = Path("/")) -> dict[str, str]:
    """Return the main plugin of each CNI configuration that is not Antrea's, by file name."""
    found = ((name, types[0]) for name, types in configurations(root, str(directory.absolute())))
    # Multus only delegates, and the file of its default network is found by itself.
    others = (each for each in found if each[1] not in (PLUGIN, "loopback") and "multus" not in each[1])
    return dict(islice(others, MAX_FILES))


def supports_kernel_datapath() -> bool:
    return prerequisites.has_module("openvswitch", HOST) or has_datapath()


def services_work() -> bool:
    """Whether a Service proxy forwards connections to the ClusterIP of the Kubernetes API."""
    try:
        address = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
        socket.create_connection(address, timeout=3).close()
    except (KeyError, OSError):
        return False
    return True


def is_same_directory(host: Path, first: str, second: str) -> bool:
    """Return whether two of the host's paths lead to one directory, through links or mounts."""
    try:
        return resolve_in_root(host, first).samefile(resolve_in_root(host, second))
    except OSError:
        return False


def _inspect_cni(host: Path, conf_dir: str, report: dict[str, Any]) -> None:
    try:
        if runtime := containerruntime.find(host / "proc", host):
            directories = runtime.cni_directories()
            if conf_dir != directories.conf_dir and is_same_directory(host, conf_dir, directories.conf_dir):
                report["confDirIsLinked"] = True
            conf_dir = directories.conf_dir
            report |= {"binDirs": directories.bin_dirs, "confDir": conf_dir}
        else:
            report["unchecked"].append("the CNI directories, because the runtime is not containerd or CRI-O")
    except containerruntime.RuntimeQueryError as error:
        report["unchecked"].append(f"the CNI directories, because {error}")
    report["otherPlugins"] = other_plugins(Path(conf_dir), host)
    report["otherDevices"] = {
        plugin.name: link
        for link in _links()
        for plugin in networkplugins.KNOWN.values()
        if plugin.own_device and link.startswith(plugin.own_device)
    }


def _inspect_kernel(host: Path, settings: config.Settings, report: dict[str, Any]) -> None:
    for name, user in prerequisites.modules(settings).items():
        found = prerequisites.has_module(name, host)
        if found is None:
            report["unchecked"].append(f"the kernel module {name}, because /lib/modules has no index")
        elif not found:
            report["missing"].append(f"{user} needs the kernel module {name}: install or enable it")
    report["missing"] += asyncio.run(requirements.missing(settings))


def _inspect_ports(settings: config.Settings, installed: str, report: dict[str, Any]) -> None:
    try:
        own = prerequisites.ports(config.parse(installed, "antrea-agent.conf")) if installed else {}
    except ConfigurationError:
        report["unchecked"].append("free ports, because the installed settings are invalid")
        return
    for (protocol, port), key in prerequisites.ports(settings, _links()).items():
        if (protocol, port) not in own and is_in_use(protocol, port):
            report["missing"].append(f"{protocol} port {port} is in use: free it, or change {key}")


def _inspect_device_names(settings: config.Settings, report: dict[str, Any]) -> None:
    links = list_links()
    names = {"hostGateway": settings.config.host_gateway, "ovsBridge": settings.config.ovs_bridge}
    for key, name in names.items():
        if name in links and not is_ovs_port(name, links):
            report["missing"].append(f"{key} names the existing device {name}: choose an unused name")


def _inspect_transport(settings: config.Settings, report: dict[str, Any]) -> None:
    name, subnets = settings.config.transport_interface, settings.transport_subnets
    if name or subnets:
        try:
            with IPRoute() as netlink:
                find_transport(netlink, name, (), settings.config.host_gateway, subnets)
        except MissingPrerequisite as error:
            report["missing"].append(f"{error} Change the setting, or configure the device.")


def _inspect_ranges(
    host: Path, conf_dir: str, settings: config.Settings, cluster: ClusterNetwork, report: dict[str, Any]
) -> None:
    own = own_links(list_links(), (settings.config.host_gateway, settings.config.ovs_bridge))
    bridges = cniconfig.previous_bridges(host, report.get("confDir", conf_dir))
    ignored = own | plugins.devices_of(cluster.plugin, bridges, cluster.devices)
    pods, services = (list(map(ip_network, each)) for each in (cluster.pod_ranges, cluster.service_ranges))
    report["overlaps"] = list(islice(find_overlaps(pods, services, ignored), MAX_OVERLAPS))


def _links() -> list[str]:
    return [name for _, name in socket.if_nameindex()]


def encode(report: dict[str, Any]) -> str:
    """Return the report as JSON, with its messages shortened until it fits in a termination message."""
    for length in (MAX_REPORT, 400, 200, 100, 50):
        messages = {key: [each[:length] for each in report[key]] for key in ("missing", "unchecked")}
        if len(text := json.dumps(report | messages)) <= MAX_REPORT:
            break
    return text


# antctl uses the environment, which an earlier image ignores.
@click.command("inspect_node", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--settings", envvar="ANTREA_SETTINGS", default="", help="the text of antrea-agent.conf")
@click.option(
    "--installed", envvar="ANTREA_INSTALLED_SETTINGS", default="", help="the running agent's settings"
)
@click.option(
    "--conf-dir",
    envvar="CNI_CONF_DIR",
    default=f"/{CONFIGURATIONS}",
    help="the CNI configuration directory, if it is not detected",
)
@click.option(
    "--network", envvar="ANTREA_CLUSTER_NETWORK", default="{}", help="the cluster's address ranges, in JSON"
)
@click.option("--host", default=str(HOST), show_default=True, help="where the host's root is mounted")
@click.option("--output", default="/dev/termination-log", show_default=True)
def main(settings: str, installed: str, conf_dir: str, host: str, output: str, network: str = "{}") -> None:
    """Report this Node's CNI directories and plugins, and what an agent with these settings would lack."""
    report: dict[str, Any] = {
        "version": VERSION,
        "kernelDatapath": supports_kernel_datapath(),
        "servicesWork": services_work(),
        "missing": [],
        "unchecked": [],
    }
    try:
        parsed = config.parse(settings, "antrea-agent.conf")
        _inspect_cni(Path(host), conf_dir, report)
        _inspect_kernel(Path(host), parsed, report)
        _inspect_ports(parsed, installed, report)
        _inspect_device_names(parsed, report)
        _inspect_transport(parsed, report)
        _inspect_ranges(
            Path(host), conf_dir, parsed, msgspec.json.decode(network, type=ClusterNetwork), report
        )
        Path(output).write_text(encode(report))
    except (ConfigurationError, OSError, ValueError, subprocess.SubprocessError) as error:
        raise click.ClickException(str(error)) from error
