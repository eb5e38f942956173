"""A minimal agent process: OVS, node setup, CNI and peer nodes, without Kubernetes or policies.

    nsenter --net=… python -m tests.support.mini_agent DIRECTORY OVS_RUN_DIR POD_CIDR[,POD_CIDR]
        [--name NODE] [--ips IP,IP] [--gate SECONDS] [--egress] [--datapath TYPE]

Prints "ready N" once it serves DIRECTORY/cni.sock; N counts the modifications sent to OVS at startup. Tests
control it through files in DIRECTORY:

- die: ``before:NAME`` or ``after:NAME``, read on SIGUSR2. The agent prints "armed", then sends itself SIGKILL
  at that step of the next request.
- pods: the local Pods, one NAMESPACE/NAME per line. A missing file means that the API is unavailable.
- nodes.json: a list of Nodes, reloaded on SIGHUP. The agent prints "nodes" after reconciling it.
- realized (with ``--gate``, which simulates a connected controller): policies are realized once it exists.
- egress.json (with ``--egress``): see ``Leaving``. Read on SIGUSR1; "egress" is printed once it is applied.
"""

from __future__ import annotations

import argparse
import asyncio
import ipaddress
import os
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import uvloop

from agent.core.cni.attach import PodAttacher
from agent.core.cni.ipam import HostLocalIPAM
from agent.core.cni.pods import LocalPod
from agent.core.cni.readiness import NoPolicies
from agent.core.cni.server import CNIServer
from agent.core.interfaces import InterfaceStore
from agent.core.nodes.controller import NodeController
from agent.core.nodes.objects import NodeFacts
from agent.core.nodes.prepare import NodeSettings, prepare_node
from agent.core.policies.readiness import Readiness
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.pod_connectivity import PodConnectivity
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.restoration import Moment
from agent.datapath.underlay import Underlay
from agent.features.egress.flows import EgressFlows
from agent.features.egress.model import Bandwidth, LocalIP, PodEgress
from agent.features.egress.snat import SourceNAT
from agent.host import links, veth
from agent.host.foreign_addresses import ForeignAddresses
from agent.host.mac_mark import MACMark
from agent.host.netlink import Netlink
from agent.net.model import NodeConfig

IPS = "192.0.2.1,2001:db8::1"


async def run(arguments: argparse.Namespace) -> None:
    directory, ovs_run_dir = arguments.directory, arguments.ovs_run_dir
    netlink = Netlink()
    database = Database(ovs_run_dir)
    await database.connect(patience=10)
    bridge = OVSBridge(database, datapath_type=arguments.datapath)
    pod_cidrs = tuple(ipaddress.ip_network(text) for text in arguments.pod_cidrs.split(","))
    families = {cidr.version for cidr in pod_cidrs}
    ips = tuple(ip for ip in map(ipaddress.ip_address, arguments.ips.split(",")) if ip.version in families)
    settings = NodeSettings(
        ovs_run_dir=ovs_run_dir,
        datapath_type=arguments.datapath,
        egress=arguments.egress,
        traffic_shaping=arguments.egress,
    )
    node = await prepare_node(settings, NodeFacts(arguments.name, ips, ips, pod_cidrs), bridge, netlink)
    control = unixctl.socket_of_vswitchd(ovs_run_dir)
    programmer = FlowProgrammer(bridge.management_socket, node, directory, unixctl=control)
    await programmer.start()
    connectivity = PodConnectivity(programmer, node)
    connectivity.install_static()
    interfaces = InterfaceStore()
    underlay = Underlay(node, database, netlink) if node.userspace_datapath else None
    tasks = []
    if underlay is not None:
        tasks.append(asyncio.create_task(underlay.run()))
        programmer.restoration.on(Moment.BEFORE_FLOWS, "the tunnels' way out", underlay.restore)
    if arguments.egress:
        egress = Egress(directory / "egress.json", node, programmer, interfaces, underlay, netlink)
        tasks.append(asyncio.create_task(egress.run()))
    ipam = HostLocalIPAM(directory / "networks" / "antrea", pod_cidrs, ForeignAddresses())
    attacher = PodAttacher(
        node=node,
        bridge=bridge,
        interfaces=interfaces,
        ipam=ipam,
        netlink=netlink,
        connectivity=connectivity,
        programmer=programmer,
        readiness=Gate(directory / "realized") if arguments.gate else NoPolicies(),
        policy_wait_timeout=arguments.gate,
        wait_enforced=programmer.wait_enforced if arguments.revalidate else None,
    )
    server = CNIServer(directory / "cni.sock", attacher, interfaces)
    await server.restore(known_pods(directory / "pods"))
    result = await programmer.synchronize()
    await server.discard_stale()

    def doom() -> None:
        moment, _, step = (directory / "die").read_text().partition(":")
        holder: dict[str, Any] = {
            "allocate_each": ipam,
            "create_pair": veth,
            "configure_pod_end": veth,
            "add_pod_port": bridge,
            "add": interfaces,
            "install_pod": connectivity,
            "commit": programmer,
            "uninstall_pod": connectivity,
            "delete_port": bridge,
            "delete": links,
            "release": ipam,
        }
        arm(holder[step], step, moment)
        print("armed", flush=True)

    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, doom)
    await server.start()
    server.ready.set()
    print(f"ready {result.total}", flush=True)
    nodes = NodeController(node, connectivity, programmer, netlink, underlay)
    tasks.append(asyncio.create_task(follow_nodes(directory / "nodes.json", nodes)))
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await stop.wait()
    for task in tasks:
        task.cancel()
    await server.stop()
    await programmer.stop()
    await database.close()
    netlink.close()


class Leaving(msgspec.Struct):
    """The Egress configuration in DIRECTORY/egress.json."""

    ips: dict[str, int] = {}  # the node's Egress IPs and their marks
    limits: dict[str, tuple[int, int]] = {}  # kbit/s and kbit, by address
    pods: dict[str, str] = {}  # Egress IPs by Pod name
    excepted: list[str] = []  # destination CIDRs for which the node's IP is used


class Egress:
    """The agent's Egress SNAT and flows. The test assigns the IPs to interfaces."""

    def __init__(
        self,
        path: Path,
        node: NodeConfig,
        programmer: FlowProgrammer,
        interfaces: InterfaceStore,
        ends: Underlay | None,
        netlink: Netlink,
    ) -> None:
        self._path = path
        self._programmer = programmer
        self._interfaces = interfaces
        self._crossing = MACMark(node)
        self._nat = SourceNAT(node, self._crossing, netlink)
        self._flows = EgressFlows(programmer, node, *([ends.follow] if ends is not None else []))
        self._ends = ends
        self._flows.install_static([])

    async def run(self) -> None:
        again = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, again.set)
        while True:
            await again.wait()
            again.clear()
            wanted = msgspec.json.decode(self._path.read_bytes(), type=Leaving)
            ips = [
                LocalIP(
                    ipaddress.ip_address(ip),
                    mark,
                    bandwidth=Bandwidth(*wanted.limits[ip]) if ip in wanted.limits else None,
                )
                for ip, mark in wanted.ips.items()
            ]
            pods = [
                PodEgress(pod, ipaddress.ip_address(ip), wanted.ips.get(ip, 0))
                for pod in self._interfaces
                for ip in wanted.pods.get(pod.pod, "").split()
            ]
            await self._nat.apply(ips)
            await self._crossing.apply([local.mark for local in ips])
            self._flows.install_static([ipaddress.ip_network(cidr) for cidr in wanted.excepted])
            self._flows.apply(ips, pods)
            if self._ends is not None:
                await self._ends.found()
            await self._programmer.commit()
            print("egress", flush=True)


class Gate:
    """Report policies as realized once the test creates a file."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        try:
            async with asyncio.timeout(timeout):
                while not self._path.exists():
                    await asyncio.sleep(0.01)
        except TimeoutError:
            return Readiness.TIMED_OUT
        return Readiness.REALIZED


def read_nodes(path: Path) -> list[msgspec.Raw] | None:
    return msgspec.json.decode(path.read_bytes(), type=list[msgspec.Raw]) if path.exists() else None


async def follow_nodes(path: Path, nodes: NodeController) -> None:
    again = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, again.set)
    announced = asyncio.Event()
    announced.set()
    reconcile = nodes.reconcile

    async def announce() -> None:
        """Reconcile, and print "nodes" only if a new list triggered this pass."""
        follows_list = not announced.is_set()
        await reconcile()
        if follows_list:
            print("nodes", flush=True)
            announced.set()

    nodes.reconcile = announce  # type: ignore[method-assign]
    running = asyncio.create_task(nodes.run())
    try:
        while True:
            objects = read_nodes(path)
            if objects is not None:
                await nodes.list_started()
                await nodes.list_page(objects)
                await nodes.list_finished()
                announced.clear()
                nodes.datapath_restarted()  # reconcile even if the list is unchanged
                await announced.wait()
            await again.wait()
            again.clear()
    finally:
        running.cancel()


def known_pods(path: Path) -> list[LocalPod] | None:
    if not path.exists():
        return None
    return [LocalPod(*line.split("/"), uid="") for line in path.read_text().split()]


def arm(holder: Any, name: str, moment: str) -> None:
    """Wrap a function so that the process kills itself before or after the call."""
    original: Callable[..., Any] = getattr(holder, name)

    def end() -> None:
        os.kill(os.getpid(), signal.SIGKILL)

    def synchronous(*args: Any, **kwargs: Any) -> Any:
        if moment == "before":
            end()
        result = original(*args, **kwargs)
        end()
        return result

    async def asynchronous(*args: Any, **kwargs: Any) -> Any:
        if moment == "before":
            end()
        result = await original(*args, **kwargs)
        end()
        return result

    setattr(holder, name, asynchronous if asyncio.iscoroutinefunction(original) else synchronous)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("directory", type=Path)
    parser.add_argument("ovs_run_dir", type=Path)
    parser.add_argument("pod_cidrs")
    parser.add_argument("--name", default="node-1")
    parser.add_argument("--ips", default=IPS)
    parser.add_argument("--revalidate", action="store_true")
    parser.add_argument("--gate", type=float, default=0)
    parser.add_argument("--egress", action="store_true")
    parser.add_argument("--datapath", default="netdev")
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:  # as the agent itself runs
        runner.run(run(parser.parse_args()))


if __name__ == "__main__":
    main()
