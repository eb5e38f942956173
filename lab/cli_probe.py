"""antrea-lab matrix, probe, exec and antctl: the commands that enter pods and nodes."""

from __future__ import annotations

import asyncio
import ipaddress
import json
import os
import sys
from collections.abc import Sequence

import click

from client.resources import NODES, SERVICES
from lab import matrix as matrices
from lab.addressing import outside_address
from lab.clusterset import ClusterSet
from lab.console import cluster_options, existing, name_option, out, reporting
from lab.errors import LabError
from lab.handle import Lab
from lab.inventory import LabPod, find, port_number, probe_between
from lab.nodes import external, netns
from lab.probing import Probe, Prober
from lab.probing.model import PROTOCOLS
from lab.probing.prober import DEFAULT_TIMEOUT
from lab.supervisor import flows

WORLD = "outside"  # a host outside the cluster that replies with the client's source IP

_protocol = click.option(
    "--protocol",
    "-T",
    type=click.Choice(PROTOCOLS, case_sensitive=False),
    default="TCP",
    show_default=True,
    help="Probe with this protocol.",
)
_timeout = click.option(
    "--timeout",
    default=DEFAULT_TIMEOUT,
    show_default=True,
    help="Count a probe as dropped after this many seconds.",
)
_family = click.option(
    "--ip-family",
    type=click.Choice(["ipv4", "ipv6"]),
    default=None,
    help="Probe with this IP family. The default is IPv4 if the lab has it.",
)


def _version(lab: Lab, family: str | None) -> int:
    if family is None:
        return 6 if lab.directory.facts().family == "ipv6" else 4
    return 6 if family == "ipv6" else 4


async def _pods(lab: Lab, namespaces: Sequence[str] = ()) -> list[LabPod]:
    if not lab.directory.facts().with_nodes:
        raise LabError(
            "this lab has only the control plane (--nodes 0) and runs no pods; make one with nodes"
        )
    async with lab.client() as client:
        return await lab.pods(client, namespaces)


@click.command()
@name_option
@click.option(
    "--port",
    "-p",
    default="80",
    show_default=True,
    help="Probe this port: a number, or a name that pods declare.",
)
@_protocol
@click.option(
    "-n",
    "--namespace",
    "namespaces",
    multiple=True,
    help="Probe only the pods of this namespace. Repeat it for several.",
)
@_family
@_timeout
@click.option(
    "-o",
    "--output",
    type=click.Choice(["table", "json"]),
    default="table",
    show_default=True,
    help="Print in this format.",
)
@click.option("--cluster", metavar="CLUSTER", help="Probe only the pods of this cluster of a ClusterSet.")
@reporting
def matrix(
    name: str,
    port: str,
    protocol: str,
    namespaces: tuple[str, ...],
    ip_family: str | None,
    timeout: float,
    output: str,
    cluster: str | None = None,
) -> None:
    """Show which pods reach each other, using real packets."""
    lab, clusterset = existing(name), ClusterSet(name)
    members = [clusterset.cluster(cluster)] if cluster else clusterset.clusters
    pods = [pod for member in members for pod in asyncio.run(_pods(member, namespaces))]
    if not pods:
        where = f" in {', '.join(namespaces)}" if namespaces else ""
        raise LabError(f"no pods run{where} (yet); apply some: antrea-lab apply -f FILE")
    with Prober(clusterset.probe_ports) as prober:
        measured = matrices.measure(
            prober, pods, pods, port, protocol.upper(), _version(lab, ip_family), timeout
        )
    if output == "json":
        click.echo(json.dumps(measured.json(), indent=2))
        return
    if not measured.cells:
        version = _version(lab, ip_family)
        if port.isdigit():
            raise LabError(f"the running pods have no IPv{version} addresses; --ip-family chooses the other")
        raise LabError(f"no running pod with an IPv{version} address declares a {protocol} port {port!r}")
    out.print(measured.table(width=out.width))
    out.print(measured.legend())


@click.command()
@cluster_options
@click.option(
    "-n", "--namespace", default="default", show_default=True, help="Look for pods in this namespace."
)
@_protocol
@_family
@_timeout
@click.option(
    "--count", "-c", default=1, show_default=True, help="Send this many probes, one after the other."
)
@click.argument("source")
@click.argument("destination", metavar="DESTINATION:PORT")
@reporting
def probe(
    name: str,
    namespace: str,
    protocol: str,
    ip_family: str | None,
    timeout: float,
    count: int,
    source: str,
    destination: str,
) -> None:
    """Test one connection with real packets.

    SOURCE is a pod, node/NODE or outside. DESTINATION is one of these, service/NAME or an address. PORT/udp
    is short for --protocol UDP. The exit status is 0 if the destination answers.

    The destination outside:80 is a host outside the cluster that reports the source address it sees.

    In a ClusterSet, prefix either with its cluster: cluster-2/web. The destination's default cluster is the
    source's. An imported Service is service/antrea-mc-NAME."""
    clusterset = ClusterSet(name)
    lab, source = clusterset.locate(source, existing(name))
    remote, destination = clusterset.locate(destination, lab)
    target, colon, port_text = destination.rpartition(":")
    if not colon or not target or not port_text:
        raise LabError(f"write the destination as POD:PORT or ADDRESS:PORT, not {destination!r}")
    port_text, slash, written = port_text.partition("/")
    if slash and (protocol := written.upper()) not in PROTOCOLS:
        raise LabError(f"the protocol {written!r} is unknown; known are {', '.join(PROTOCOLS)}")
    pods = asyncio.run(_pods(lab))
    targets = pods if remote.name == lab.name else asyncio.run(_pods(remote))
    version = _version(lab, ip_family)
    if target.startswith("service/"):
        target = asyncio.run(_cluster_ip(remote, namespace, target.removeprefix("service/"), version))
    elif target.startswith("node/") and all(pod.key != target for pod in targets):
        target = asyncio.run(_node_ip(remote, target.removeprefix("node/"), version))
    peer = (
        outside_address(version, remote.directory.facts().cluster) if target == WORLD else target.strip("[]")
    )
    chosen = _probe(lab, pods, targets, source, peer, port_text, protocol.upper(), version, namespace)
    members = clusterset.clusters if chosen.expect is None and lab.directory.facts().clusterset else []
    everywhere = [pod for member in members for pod in asyncio.run(_pods(member))]
    reached = True
    with Prober(clusterset.probe_ports) as prober:
        for _ in range(count):
            result = prober.probe(chosen, timeout)
            reached = result.allowed
            seen = ""
            if result.answer and chosen.expect is None:
                # Pods answer with their name, and the outside host with the client's address.
                seen = f"{'as' if _as_address(result.answer) else 'by'} {result.answer}"
                if len(places := [pod.cluster for pod in everywhere if pod.key == result.answer]) == 1:
                    seen += f" in {places[0]}"
            detail = f" ({result.detail or seen})" if result.detail or seen else ""
            style = "green" if reached else "red"
            click.secho(
                f"{chosen}: {result.outcome.value}{detail} after {result.seconds * 1000:.1f} ms", fg=style
            )
    sys.exit(0 if reached else 1)


def _as_address(text: str) -> str | None:
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None


def _probe(
    lab: Lab,
    pods: list[LabPod],
    targets: list[LabPod],
    source: str,
    target: str,
    port_text: str,
    protocol: str,
    version: int,
    namespace: str,
) -> Probe:
    address = _as_address(target)
    destination = None if address else find(targets, target, namespace)
    port = (
        destination.port(port_text, protocol)
        if destination
        else port_number(port_text)
        if port_text.isdigit()
        else None
    )
    if port is None:
        raise LabError(f"{target} declares no {protocol} port named {port_text!r}")
    if source == WORLD or source.startswith("node/"):
        if source == WORLD:
            path = str(netns.path_of(lab.directory.control_netns))
        else:
            node = source.removeprefix("node/")
            lab.node_environment(node)  # raises for an unknown node
            path = str(lab.node_netns(node))
        reach = address or (destination.ip(version) if destination else None)
        if reach is None:
            raise LabError(f"{target} has no IPv{version} address")
        owner = destination or _owner(targets, reach)
        listening = owner is not None and owner.listens(port, protocol)
        return Probe(source, path, reach, port, protocol, owner.key if owner else None, listening)
    origin = find(pods, source, namespace)
    if address:
        assert origin.netns is not None
        owner = _owner(targets, address)
        listening = owner is not None and owner.listens(port, protocol)
        return Probe(
            origin.full_name, origin.netns, address, port, protocol, owner.key if owner else None, listening
        )
    assert destination is not None
    found = probe_between(origin, destination, port, protocol, version)
    if found is None:
        raise LabError(f"{origin.key} and {destination.key} do not both have IPv{version} addresses")
    return found


async def _cluster_ip(lab: Lab, namespace: str, name: str, version: int) -> str:
    """The address of a Service, "name" or "ns/name"."""
    space, _, name = name.rpartition("/")
    async with lab.client() as client:
        service = (await client.request("GET", SERVICES.path(name, space or namespace))).json()
    for address in service["spec"].get("clusterIPs") or ():
        if address != "None" and (":" in address) == (version == 6):
            return str(address)
    raise LabError(f"the Service {name} has no IPv{version} address of its own")


async def _node_ip(lab: Lab, name: str, version: int) -> str:
    """The address of a Node or an external node."""
    lab.node_environment(name)  # raises for an unknown node
    facts = lab.directory.facts()
    machines = [external.ExternalMachine(lab.directory, facts, n + 1) for n in range(facts.external_nodes)]
    addresses = [ip for machine in machines if machine.name == name for ip in machine.addresses.underlay]
    if not addresses:
        async with lab.client() as client:
            status = (await client.request("GET", NODES.path(name))).json().get("status") or {}
        addresses = [
            each["address"] for each in status.get("addresses") or () if each["type"] == "InternalIP"
        ]
    for address in addresses:
        if (":" in address) == (version == 6):
            return address
    raise LabError(f"{name} has no IPv{version} address; --ip-family chooses the other")


def _owner(pods: list[LabPod], address: str) -> LabPod | None:
    """Return the Pod with this IP, ignoring hostNetwork Pods."""
    return next((pod for pod in pods if address in pod.ips and not pod.host_network), None)


@click.command("exec", context_settings={"ignore_unknown_options": True})
@cluster_options
@click.option(
    "-n", "--namespace", default="default", show_default=True, help="Look for the pod in this namespace."
)
@click.argument("target", metavar="POD|node/NODE|antrea-controller|outside")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@reporting
def exec_(name: str, namespace: str, target: str, command: tuple[str, ...]) -> None:
    """Run a command in the network namespace of a pod or node.

    The command is one of this machine. On a node, the Open vSwitch tools and antctl talk to that node's
    switch and agent. At antrea-controller, antctl talks to the controller, as `query endpoint` requires.
    The host outside belongs to no cluster; its device underlay sees everything that nodes send."""
    lab = existing(name)
    environment = dict(os.environ)
    path: str | None
    # Process names from `status` take precedence; use NAMESPACE/antrea-controller for a Pod of that name.
    if target in (controllers := lab.controllers()):
        place, its_own = lab.controller_place(controllers.index(target))
        environment.update(its_own)
        path = str(place) if place else None
    elif target == flows.NAME and flows.wanted(lab.directory.facts()):
        place, _ = lab.controller_place()
        environment.update(flows.environment(lab.directory))
        path = str(place) if place else None
    elif target == WORLD:
        place, _ = lab.controller_place()
        if place is None:
            raise LabError("this lab has no nodes, so it has no outside host")
        path = str(place)
    elif target.startswith("node/"):
        node = target.removeprefix("node/")
        environment.update(lab.node_environment(node))
        path = str(lab.node_netns(node))
    else:
        pod = find(asyncio.run(_pods(lab)), target, namespace)
        assert pod.netns is not None
        environment.update({"POD_NAMESPACE": pod.namespace, "HOSTNAME": pod.name})
        path = pod.netns
    _become(path, command, environment)


@click.command(context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@cluster_options
@click.argument("words", metavar="[ANTCTL'S WORDS]", nargs=-1, type=click.UNPROCESSED)
@reporting
def antctl(name: str, words: tuple[str, ...]) -> None:
    """Run antctl inside the lab, as the cluster's administrator.

    There it reaches the agents of all nodes, which `supportbundle` and `proxy --agent-node` require."""
    lab = existing(name)
    nodes = lab.directory.nodes()
    if not nodes:
        raise LabError("this lab has no nodes: run antctl directly")
    place, kubeconfig = lab.node_netns(nodes[0]), lab.directory.inner_kubeconfig
    if lab.directory.facts().clusterset:  # the router reaches every cluster's API and nodes
        place, kubeconfig = netns.path_of(lab.directory.control_netns), lab.directory.clusterset_kubeconfig
    _become(str(place), ("antctl", *words), {**os.environ, "KUBECONFIG": str(kubeconfig), "POD_NAME": ""})


@click.command(context_settings={"ignore_unknown_options": True})
@cluster_options
@click.argument("words", metavar="[FLAGS OF ANTCTL UI]", nargs=-1, type=click.UNPROCESSED)
@reporting
def ui(name: str, words: tuple[str, ...]) -> None:
    """Show the lab in a browser.

    Runs `antctl ui` as the lab's administrator, and takes its flags: --port, --no-browser."""
    environment = {**os.environ, "KUBECONFIG": str(existing(name).kubeconfig), "POD_NAME": ""}
    _become(None, ("antctl", "ui", *words), environment)


def _become(path: str | None, command: Sequence[str], environment: dict[str, str]) -> None:
    """Exec a command in the network namespace at ``path`` (None: the current one). Raises LabError."""
    # The project's own commands are found also when its environment is not activated.
    environment["PATH"] = f"{os.path.dirname(sys.executable)}:{environment.get('PATH', '')}:/usr/sbin:/sbin"
    try:
        if path:
            netns.enter(path)
        os.execvpe(command[0], list(command), environment)  # noqa: S606 - that is what exec is for
    except FileNotFoundError:
        raise LabError(f"{command[0]} is not a command of this machine") from None
    except PermissionError:
        raise LabError("entering a namespace needs root") from None
