"""migrate_node: run steps of ``antctl migrate`` in order, as in ``migrate_node stop-pods remove-bridges``.

It runs in a privileged Pod on the host's network, with the same mounts as clean_node.
"""

from __future__ import annotations

import fcntl
import os
import shlex
import shutil
import subprocess
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from pathlib import Path

import click

from agent.container import upstream
from agent.container.clean_node import RUN_DIR
from agent.container.migration import cniconfig, ping, plugins, sandboxes
from agent.container.migration.undo import reachable, undone_if_disconnected
from agent.host import containerruntime
from agent.host.files import CONFIGURATIONS, bin_directories
from agent.net.model import IPNetwork

_SYNC_TIMEOUT = 120.0  # seconds for the agent to put its rules in force
_RELEASE_TIMEOUT = 5.0  # seconds for an agent to release an Egress IP
_TERMINATION_LOG = Path("/dev/termination-log")
_MAX_REPORTED = 50  # items in a termination message


@dataclass(frozen=True, slots=True)
class Node:
    host: Path
    gateway: str
    bridge: str
    pod_cidrs: list[IPNetwork]  # of the whole cluster
    api_servers: tuple[str, ...] = ()  # URLs
    installers: tuple[str, ...] = ()  # the DaemonSets of service meshes' CNI installers


class _Steps(click.Group):
    def invoke(self, ctx: click.Context) -> object:
        try:
            return super().invoke(ctx)
        except subprocess.CalledProcessError as error:
            raise click.ClickException(f"`{shlex.join(error.cmd)}` failed: {error.stderr.strip()}") from error
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            raise click.ClickException(str(error)) from error


@click.group("migrate_node", cls=_Steps, chain=True, context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--host", default="/host", show_default=True, help="where the host's directories are mounted")
@click.option("--gateway", required=True, help="hostGateway")
@click.option("--bridge", required=True, help="ovsBridge")
@click.option("--pod-cidr", "pod_cidrs", multiple=True, help="a range of the Nodes' Pod CIDRs; repeatable")
@click.option(
    "--api-server",
    "api_servers",
    envvar="ANTREA_API_SERVERS",  # antctl uses the environment, which an earlier image ignores
    multiple=True,
    metavar="URL",
    help="undo a step after which this server is unreachable; repeatable",
)
@click.option(
    "--cni-installer",
    "installers",
    envvar="ANTREA_CNI_INSTALLERS",
    multiple=True,
    metavar="NAMESPACE/NAME",
    help="the DaemonSet of a service mesh's CNI installer; repeatable",
)
@click.pass_context
def main(
    context: click.Context,
    host: str,
    gateway: str,
    bridge: str,
    pod_cidrs: tuple[str, ...],
    api_servers: tuple[str, ...] = (),
    installers: tuple[str, ...] = (),
) -> None:
    """Run steps of antctl migrate on this Node."""
    # The command of an antctl that was killed may still run. The lock lasts until this process ends.
    fcntl.flock(os.open(Path(host, CONFIGURATIONS), os.O_RDONLY), fcntl.LOCK_EX)
    ranges = [ip_network(each) for each in pod_cidrs]
    context.obj = Node(Path(host), gateway, bridge, ranges, api_servers, installers)


@main.command("check-space")
@click.pass_obj
def _check_space(node: Node) -> None:
    """Fail unless the agent will have room for its files, and later steps can watch the Kubernetes API."""
    reachable(node.api_servers)
    needs = [("run", node.host / RUN_DIR, 4), ("CNI configuration", node.host / CONFIGURATIONS, 1)]
    needs += [("CNI plugin", path, 64) for path in bin_directories(node.host)]
    for name, path, mebibytes in needs:
        usage = shutil.disk_usage(path)
        if usage.total and usage.total - usage.used < mebibytes << 20:  # root may use the reserved blocks
            raise click.ClickException(f"the {name} directory needs {mebibytes} MiB of free space")


@main.command("stop-pods")
@click.option("--only-pools", is_flag=True, help="only Pods with addresses outside the Pod CIDRs")
@click.option("--or-annotated", "annotation", default="", metavar="KEY", help="and Pods with this annotation")
@click.pass_obj
def _stop_pods(node: Node, only_pools: bool, annotation: str) -> None:
    """Refuse new Pods, and stop the sandboxes of those that use the Pod network."""

    def is_selected(sandbox: sandboxes.Sandbox) -> bool:
        if not only_pools or annotation in sandbox.annotations:
            return True
        return bool(node.pod_cidrs) and not any(
            ip_address(sandbox.address) in each for each in node.pod_cidrs
        )

    if (runtime := containerruntime.find(node.host / "proc")) is None:
        raise click.ClickException("Pods can be restarted only with containerd or CRI-O")
    with undone_if_disconnected(node.api_servers) as undo:
        undo.callback(_allow_new_pods, node.host, cniconfig.uses_antrea(node.host))
        cniconfig.refuse_new_pods(node.host)
        sandboxes.stop(runtime, is_selected, node.installers)


@main.command("start-pods")
@click.option("--with-antrea", is_flag=True, help="override other plugins' configurations")
@click.pass_obj
def _start_pods(node: Node, with_antrea: bool) -> None:
    """Let the container runtime create sandboxes again, and report others' routes in the Pod CIDRs."""
    _report(plugins.foreign_routes(node.pod_cidrs, node.gateway))
    _allow_new_pods(node.host, with_antrea)
    # Istio's installer maintains only the file that was first when it started.
    if node.installers and not with_antrea and (runtime := containerruntime.find(node.host / "proc")):
        sandboxes.restart_installers(runtime, node.installers)


def _allow_new_pods(host: Path, with_antrea: bool) -> None:
    (cniconfig.use_antrea if with_antrea else cniconfig.remove_override)(host)


def _report(items: list[str]) -> None:
    if _TERMINATION_LOG.exists():  # kubelet creates it
        _TERMINATION_LOG.write_text(" ".join(items[:_MAX_REPORTED]))


@main.command("remove-bridges")
@click.pass_obj
def _remove_bridges(node: Node) -> None:
    """Delete the previous plugin's bridge."""
    plugins.remove_bridges(node.pod_cidrs, cniconfig.previous_bridges(node.host), node.api_servers)


@main.command("remove-plugin")
@click.option("--name", required=True)
@click.option("--pool", "pools", multiple=True, metavar="CIDR", help="one of Calico's; repeatable")
@click.option("--device", "devices", multiple=True, metavar="NAME", help="one of the plugin's; repeatable")
@click.pass_obj
def _remove_plugin(node: Node, name: str, pools: tuple[str, ...], devices: tuple[str, ...]) -> None:
    """Remove the previous plugin's network state, and disable its configuration."""
    ranges = [ip_network(each, strict=False) for each in pools]
    plugins.remove(name, node.pod_cidrs, ranges, node.gateway, devices, node.api_servers)
    cniconfig.disable_others(node.host)


@main.command("restore-plugin")
@click.pass_obj
def _restore_plugin(node: Node) -> None:
    """Enable the previous plugin's configuration again."""
    cniconfig.restore_others(node.host)


@main.command("ping")
@click.option("--address", "addresses", multiple=True)
def _ping(addresses: tuple[str, ...]) -> None:
    """Check that Pods respond, and write the addresses of the others to the termination message."""
    _report(ping.unreachable(list(map(ip_address, addresses))))


@main.command("release-egress-ips")
@click.option("--address", "addresses", multiple=True)
def _release_egress_ips(addresses: tuple[str, ...]) -> None:
    """Wait until this Node has none of these Egress IPs."""
    upstream.release_egress_ips(list(map(ip_address, addresses)), _RELEASE_TIMEOUT)


@main.command("remove-upstream")
@click.pass_obj
def _remove_upstream(node: Node) -> None:
    """Remove upstream Antrea's rules once the agent's are in force."""
    upstream.remove_upstream_state(node.host, _SYNC_TIMEOUT)


@main.command("prepare-hand-back")
@click.pass_obj
def _prepare_hand_back(node: Node) -> None:
    """Prepare the Node for upstream Antrea's agent, after this agent has stopped."""
    upstream.prepare_hand_back(node.host, (node.gateway, node.bridge))


@main.command("finish-hand-back")
@click.pass_obj
def _finish_hand_back(node: Node) -> None:
    """Remove the rest of this agent's state, once upstream Antrea's agent is ready."""
    upstream.finish_hand_back(node.host, (node.gateway, node.bridge))


if __name__ == "__main__":
    main()
