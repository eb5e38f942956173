"""antrea-lab: a Kubernetes cluster with pod network on one machine, for trying and testing policies."""

from __future__ import annotations

import asyncio
import functools
import shlex
import sys
import time
from collections.abc import Callable
from pathlib import Path

import click
from click.shell_completion import get_completion_class
from rich.table import Table

from agent.net.model import Acceleration
from lab import apply as manifests
from lab import manifestfiles, upgrade
from lab.cli_cluster import cluster
from lab.cli_probe import antctl, exec_, matrix, probe, ui
from lab.clusterset import ClusterSet
from lab.console import cluster_options, existing, name_option, out, print_unwrapped, reporting, say
from lab.directory import DATAPATHS, ENCRYPTIONS, FAMILIES, TRAFFIC_MODES, labs
from lab.errors import LabError
from lab.failed_start import removed_on_failure
from lab.handle import Lab
from lab.nodes import interconnect
from runtime import version
from runtime.interrupts import ending_in_order

POLICY_LOG = "/np.log"


@click.group(context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(version.FULL, message="antrea-lab %(version)s")
def main() -> None:
    """Run a small Kubernetes cluster with Antrea on this machine.

    Nodes and pods are network namespaces, and the Kubernetes API is in memory. The controller, the agents,
    Open vSwitch and the packets are real. Start with `antrea-lab demo` or `antrea-lab up`."""


def feature_gates(text: str) -> dict[str, bool]:
    """Parse ``--feature-gates``. Raises LabError."""
    found: dict[str, bool] = {}
    for part in filter(None, text.split(",")):
        name, _, value = part.partition("=")
        if value.lower() not in ("true", "false"):
            raise LabError(f"--feature-gates has {part!r}: write {name}=true or {name}=false")
        found[name] = value.lower() == "true"
    return found


@main.command()
@name_option
@click.option(
    "--nodes",
    default=2,
    show_default=True,
    help="Start this many nodes. With 0, only the control plane runs, without root or Open vSwitch.",
)
@click.option(
    "--clusters",
    default=1,
    show_default=True,
    help="Start this many clusters, each with --nodes nodes, and join them in a ClusterSet.",
)
@click.option("--external-nodes", default=0, help="Add this many servers outside the cluster, named vm-N.")
@click.option(
    "--ip-family",
    type=click.Choice(FAMILIES),
    default="ipv4",
    show_default=True,
    help="Give pods and nodes addresses of this family.",
)
@click.option(
    "--datapath",
    type=click.Choice(DATAPATHS),
    default="userspace",
    show_default=True,
    help="Use this Open vSwitch datapath; kernel needs the module openvswitch.",
)
@click.option(
    "--acceleration",
    type=click.Choice([mode.value for mode in Acceleration]),
    help="Speed up the userspace datapath; segmentationOffload needs Open vSwitch 3.5.",
)
@click.option(
    "--traffic-mode",
    type=click.Choice(TRAFFIC_MODES, case_sensitive=False),
    default="encap",
    show_default=True,
    help="Choose how packets travel between nodes. All modes but encap use two subnets.",
)
@click.option(
    "--encryption",
    type=click.Choice(ENCRYPTIONS, case_sensitive=False),
    default="none",
    show_default=True,
    help="Encrypt traffic between nodes. This needs --datapath kernel.",
)
@click.option(
    "--controllers", default=1, show_default=True, help="Run this many replicas of antrea-controller."
)
@click.option(
    "--proxy-all",
    is_flag=True,
    help="Make Services reachable from nodes and from outside, including NodePorts.",
)
@click.option("--flows", is_flag=True, help="Record connections for `antctl flows`.")
@click.option(
    "--feature-gates",
    "gates",
    default="",
    metavar="NAME=true,…",
    help="Turn features on or off in every agent and the controller.",
)
@click.option(
    "--agent-config",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Give every agent the settings of this antrea-agent.conf.",
)
@click.option(
    "--controller-config",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Give every controller the settings of this antrea-controller.conf. antrea-mc-controller "
    "uses its leaderElection too.",
)
@click.option(
    "-f",
    "--filename",
    "files",
    multiple=True,
    type=click.Path(path_type=Path),
    help="Apply these manifests once the lab is up, in each cluster.",
)
@reporting
@ending_in_order()
def up(
    name: str,
    nodes: int,
    external_nodes: int,
    ip_family: str,
    datapath: str,
    traffic_mode: str,
    encryption: str,
    controllers: int,
    proxy_all: bool,
    flows: bool,
    gates: str,
    agent_config: Path | None,
    files: tuple[Path, ...],
    clusters: int = 1,
    controller_config: Path | None = None,
    acceleration: str | None = None,
) -> None:
    """Bring a lab up and leave it running."""
    lab = Lab(name)
    export = f"export KUBECONFIG={shlex.quote(str(lab.kubeconfig))}"
    if not sys.stdout.isatty():
        # Print even on failure, so commands after `eval "$(antrea-lab up)"` cannot reach a real cluster.
        click.get_current_context().call_on_close(lambda: click.echo(export))
    chosen = feature_gates(gates)
    documents = manifests.read(files)  # report bad files before creating anything
    begun = time.monotonic()
    start: Callable[..., None] = lab.up if clusters == 1 else functools.partial(ClusterSet(name).up, clusters)
    start(
        nodes,
        ip_family,
        say,
        datapath=datapath,
        traffic_mode=traffic_mode,
        encryption=encryption,
        controllers=controllers,
        proxy_all=proxy_all,
        feature_gates=chosen,
        agent_config=agent_config,
        controller_config=controller_config,
        external_nodes=external_nodes,
        flows=flows,
        acceleration=acceleration or "",
    )
    if documents:
        _populate(lab, documents)
    took = time.monotonic() - begun
    say(f"the lab {name!r} is up after {took:.1f} s; `antrea-lab down --name {name}` removes it")
    if sys.stdout.isatty():
        click.echo(export)


def _populate(lab: Lab, documents: list[manifests.Document]) -> None:
    """Apply manifests in each cluster of a new lab, and wait for their Pods. A failure removes the lab."""
    facts, members = lab.directory.facts(), ClusterSet(lab.name).clusters
    with removed_on_failure([each.directory for each in members], facts.clusterset_token or facts.token, say):
        for member in members:
            asyncio.run(_apply(member, documents))
        if facts.with_nodes:
            say("waiting for the pods")
            for member in members:
                asyncio.run(_wait(member))


async def _apply(lab: Lab, documents: list[manifests.Document], namespace: str = "default") -> None:
    async with lab.client() as client:
        applier = manifests.Applier(client, namespace)
        for document in documents:
            say(str(await applier.apply(document)))


async def _wait(lab: Lab) -> None:
    async with lab.client() as client:
        await lab.wait_pods_ready(client)


@main.command()
@name_option
@click.option("--all", "everything", is_flag=True, help="Remove every lab of this user.")
@reporting
def down(name: str, everything: bool) -> None:
    """Remove a lab and all it made, in whatever state it is."""
    chosen = [Lab(directory.name) for directory in labs()] if everything else ClusterSet(name).clusters[::-1]
    if not chosen:
        say("there is no lab")
    failures = []
    for lab in chosen:
        report = lab.down(say)
        for command in report.killed:
            say(f"killed what was left: {command[:100]}")
        for namespace in report.spared:
            say(f"the network namespace {namespace} is not the one this lab made, and stays")
        if lab.directory.exists:
            failures.append(
                f"the lab {lab.name!r} is stopped, but some files in {lab.directory.path} cannot be deleted. "
                f"Unmount them or correct their permissions, and run `antrea-lab down --name {lab.name}`"
            )
        else:
            say(f"the lab {lab.name!r} is gone")
    if failures:
        raise LabError("\n".join(failures))


@main.command()
@name_option
@click.option("--all", "everything", is_flag=True, help="Print a line for every lab of this user.")
@click.option("--cluster", "only", metavar="CLUSTER", help="Show only this cluster of a ClusterSet.")
@reporting
def status(name: str, everything: bool, only: str | None = None) -> None:
    """Show the lab's processes and pods."""
    if everything:
        table = Table("LAB", "STATE", "NODES", "API", box=None)
        for directory in labs():
            try:
                facts = Lab(directory.name).status()
                state = "ready" if facts["ready"] else facts["failed"] or "coming up"
                table.add_row(directory.name, state, str(len(facts["nodes"])), facts["api"])
            except LabError:
                table.add_row(directory.name, "[red]its supervisor is gone[/red]", "", "")
        print_unwrapped(table)
        return
    clusterset = ClusterSet(name)
    for lab in [clusterset.cluster(only)] if only else clusterset.clusters:
        if cluster_id := lab.directory.facts().cluster_id:
            blocked = interconnect.partition_of(lab.directory)
            out.print(
                cluster_id + (f", partitioned ({blocked})" if blocked else ""), style="bold", highlight=False
            )
        _print_status(lab)


def _print_status(lab: Lab) -> None:
    facts = lab.status()
    state = "ready" if facts["ready"] else facts["failed"] or "coming up"
    out.print(
        f"lab {facts['name']}: {state}, {facts['family']}, {facts['datapath']} datapath, "
        f"{facts['trafficMode']}, API {facts['api']}",
        highlight=False,
        soft_wrap=True,
    )
    out.print(f"export KUBECONFIG={lab.kubeconfig}", highlight=False, soft_wrap=True)
    table = Table("PROCESS", "STATE", "PID", "UP", "RESTARTS", "MEMORY", box=None, header_style="cyan")
    age, memory = _age(time.time() - facts["started"]), f"{facts['memory']:.0f} MB"
    table.add_row("supervisor", "running", str(facts["pid"]), age, "", memory)
    for process in facts["processes"]:
        restarts = str(process["restarts"])
        if process["restarts"] and process["lastExit"]:
            restarts += f" ({process['lastExit']})"
        table.add_row(
            process["name"],
            process["state"],
            str(process["pid"] or ""),
            _age(process["uptime"]) if process["pid"] else "",
            restarts,
            f"{process['memory']:.0f} MB" if process["pid"] else "",
            style="" if process["state"] == "running" else "red",
        )
    print_unwrapped(table)
    if facts["ready"]:
        asyncio.run(_print_pods(lab))


async def _print_pods(lab: Lab) -> None:
    async with lab.client() as client:
        found = await lab.pods(client, everything=True)
    table = Table("POD", "NODE", "READY", "IP", "PORTS", box=None, header_style="cyan")
    for pod in found:
        ports = ", ".join(f"{number}/{protocol}" for protocol, number, _ in pod.ports)
        table.add_row(pod.key, pod.node, "yes" if pod.ready else "no", ", ".join(pod.ips), ports)
    if found:
        print_unwrapped(table)


def _age(seconds: float) -> str:
    if seconds < 120:
        return f"{seconds:.0f}s"
    return f"{seconds / 60:.0f}m" if seconds < 7200 else f"{seconds / 3600:.1f}h"


@main.command()
@cluster_options
@click.option(
    "--from",
    "environment",
    type=click.Path(path_type=Path),
    help="Start them from this virtual environment, which may hold another version.",
)
@click.argument("processes", metavar="PROCESS…", nargs=-1, required=True)
@reporting
def restart(name: str, environment: Path | None, processes: tuple[str, ...]) -> None:
    """Restart processes, one after the other.

    Name them as `status` does: node-1/antrea-agent, antrea-controller."""
    lab = existing(name)
    if environment:
        upgrade.prepare(lab, processes, environment, say)
    for process in processes:
        if environment:
            lab.replace_process(process, environment)
        else:
            lab.stop_process(process)
            lab.start_process(process)
        say(f"{process} has been started again")


@main.command()
@cluster_options
@click.argument("processes", metavar="PROCESS…", nargs=-1, required=True)
@reporting
def stop(name: str, processes: tuple[str, ...]) -> None:
    """Stop processes until `restart` starts them again."""
    for process in processes:
        existing(name).stop_process(process)
        say(f"{process} is stopped")


@main.command()
@cluster_options
@click.argument("processes", metavar="PROCESS…", nargs=-1, required=True)
@reporting
def kill(name: str, processes: tuple[str, ...]) -> None:
    """Crash processes with SIGKILL. The lab restarts them."""
    for process in processes:
        say(f"{process} was killed" if existing(name).kill(process) else f"{process} is not running")


@main.group()
def node() -> None:
    """Add, remove, fail or change the nodes of a running lab."""


@node.command("add")
@cluster_options
@click.argument("node_name", metavar="[NODE]", required=False)
@reporting
def node_add(name: str, node_name: str | None) -> None:
    """Add a node. Without a name it gets the next number."""
    out.print(existing(name).add_node(node_name, say))


@node.command("remove")
@cluster_options
@click.argument("node_name", metavar="NODE")
@reporting
def node_remove(name: str, node_name: str) -> None:
    """Remove a node and delete its pods."""
    existing(name).remove_node(node_name, say)


@node.command("power-off")
@cluster_options
@click.argument("node_name", metavar="NODE")
@reporting
def node_power_off(name: str, node_name: str) -> None:
    """Cut a node's power. The cluster notices after 40 s."""
    existing(name).power_off(node_name, say)


@node.command("power-on")
@cluster_options
@click.argument("node_name", metavar="NODE")
@reporting
def node_power_on(name: str, node_name: str) -> None:
    """Start a node again, with its pods."""
    existing(name).power_on(node_name, say)


@node.command("reboot")
@cluster_options
@click.argument("node_name", metavar="NODE")
@reporting
def node_reboot(name: str, node_name: str) -> None:
    """Reboot a node. Its Pods get new sandboxes."""
    existing(name).reboot(node_name, say)


@node.command("change-address")
@cluster_options
@click.argument("node_name", metavar="NODE")
@click.argument("address", required=False)
@reporting
def node_change_address(name: str, node_name: str, address: str | None) -> None:
    """Give a running node another address. The default is a free one."""
    existing(name).change_address(node_name, address, say)


@node.command("reregister")
@cluster_options
@click.option("--keep-pods", is_flag=True, help="Register before the node's Pods are garbage-collected.")
@click.option("--keep-pod-cidr", is_flag=True, help="Register with the same Pod CIDR. NodeIPAM ignores this.")
@click.argument("node_name", metavar="NODE")
@reporting
def node_reregister(name: str, node_name: str, keep_pods: bool, keep_pod_cidr: bool) -> None:
    """Delete a Node and register it again. It loses its Pods, and gets another Pod CIDR."""
    existing(name).reregister(node_name, say, keep_pods=keep_pods, keep_pod_cidr=keep_pod_cidr)


@main.command("apply")
@cluster_options
@click.option(
    "-n",
    "--namespace",
    default="default",
    show_default=True,
    help="Put objects without a namespace into this one.",
)
@click.option(
    "-f",
    "--filename",
    "files",
    multiple=True,
    required=True,
    type=click.Path(path_type=Path, allow_dash=True),
    help="Read this file or folder; - is stdin.",
)
@reporting
def apply_(name: str, namespace: str, files: tuple[Path, ...]) -> None:
    """Create or merge objects from manifests, as kubectl would."""
    documents: list[manifests.Document] = []
    for file in files:
        documents += (
            manifestfiles.read_stream(sys.stdin.buffer, "stdin")
            if str(file) == "-"
            else manifests.read([file])
        )
    asyncio.run(_apply(existing(name), documents, namespace))


@main.command()
@cluster_options
@click.argument("process", required=False)
@click.option("-n", "lines", default=30, show_default=True, help="Print this many lines.")
@reporting
def logs(name: str, process: str | None, lines: int) -> None:
    """Print the end of a process's log.

    PROCESS is a name from `status`, such as node-1/antrea-agent; the default is the supervisor.
    node-1/np.log is that node's policy audit log."""
    lab = existing(name)
    if process and process.endswith(POLICY_LOG):
        path = _policy_log(lab, process.removesuffix(POLICY_LOG))
    else:
        path = Path(lab.process(process)["log"]) if process else lab.directory.supervisor_log
    for line in path.read_text(errors="replace").splitlines()[-lines:] if path.exists() else []:
        click.echo(line)


def _policy_log(lab: Lab, node: str) -> Path:
    """Return the path of a node's audit log. Raises LabError if it is missing or empty."""
    lab.node_environment(node)  # raises for an unknown node
    path = lab.directory.node(node).log / "networkpolicy" / "np.log"
    if not path.exists() or not path.stat().st_size:
        raise LabError(
            f"no connection has been logged on {node} yet: rules of Antrea's policies are logged with "
            "enableLogging: true, Kubernetes policies in Namespaces with the annotation "
            'networkpolicy.antrea.io/enable-logging: "true"; nodes log what concerns their own pods'
        )
    return path


@main.command()
@click.option("--keep", is_flag=True, help="Leave the lab running afterwards.")
@reporting
def demo(keep: bool) -> None:
    """Show what a policy does to packets, in a temporary lab."""
    from lab.demo import run

    sys.exit(run(keep))


@main.command()
@click.argument("shell", type=click.Choice(["bash", "fish", "zsh"]))
def completion(shell: str) -> None:
    """Print the completion script for a shell.

    In bash, load it with `source <(antrea-lab completion bash)`."""
    script = get_completion_class(shell)
    assert script is not None
    click.echo(script(main, {}, "antrea-lab", "_ANTREA_LAB_COMPLETE").source())


main.add_command(cluster)
main.add_command(matrix)
main.add_command(probe)
main.add_command(exec_)
main.add_command(antctl)
main.add_command(ui)

if __name__ == "__main__":
    main()
