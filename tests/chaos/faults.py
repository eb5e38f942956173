"""Inject faults. Each affects only the lab's own processes, network namespaces and tmpfs mounts."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Callable
from contextlib import ExitStack

from lab.clusterset import ClusterSet
from lab.directory import write_atomically
from runtime import userfiles, yamlwriting
from tests.chaos.cluster import Cluster
from tests.chaos.schedule import AGENTS, NODES, Fault


def inject(
    cluster: Cluster, fault: Fault, repairs: ExitStack, wait_until_serving: Callable[[], object]
) -> None:
    """Begin the fault. Closing ``repairs`` ends it. Both block. A rollback waits after each of its steps."""
    lab, target = cluster.lab, fault.target
    match fault.kind:
        case "kill":
            lab.kill(target)
        case "stop" | "stop-multicluster":
            lab.stop_process(target)
            repairs.callback(lab.start_process, target)
        case "freeze":
            lab.kill(target, "SIGSTOP")
            repairs.callback(lab.kill, target, "SIGCONT")
        case "cut-underlay" | "cut-management":
            link = f"{'u' if fault.kind == 'cut-underlay' else 'm'}{NODES.index(target) + 1}"
            command = ["ip", "-n", lab.directory.control_netns, "link", "set", link]
            subprocess.run([*command, "down"], check=True)
            repairs.callback(subprocess.run, [*command, "up"], check=True)
        case "full-disk":
            for disk in cluster.disks[target]:
                disk.fill()
                repairs.callback(disk.empty)
        case "clock-jump":
            cluster.set_clock(target, fault.offset)
            repairs.callback(cluster.set_clock, target, 0)
        case "ovs-gone":
            for daemon in ("ovs-vswitchd", "ovsdb-server"):
                lab.kill(f"{target}/{daemon}", "SIGSTOP")  # so that it cannot clean up on SIGTERM
                lab.stop_process(f"{target}/{daemon}", grace=0)
                repairs.callback(lab.start_process, f"{target}/{daemon}")
        case "flush-nftables":
            lab.run_on_node(target, ["nft", "flush", "ruleset"])
        case "rollback":
            repairs.callback(cluster.restart, target)
            if target in AGENTS:
                _disable_new_features(cluster, fault, repairs)
                wait_until_serving()
            cluster.restart(target, released=True)
            wait_until_serving()
        case "power-off":
            lab.power_off(target)
            repairs.callback(lab.power_on, target)
        case "partition":
            clusterset = ClusterSet(lab.name)
            asyncio.run(clusterset.partition(target))
            repairs.callback(lambda: asyncio.run(clusterset.reconnect(target)))
        case _:
            raise ValueError(f"the fault {fault.kind!r} is unknown")


def _disable_new_features(cluster: Cluster, fault: Fault, repairs: ExitStack) -> None:
    """Restart an agent without the features that the release lacks, as docs/upgrade.md requires."""
    path = cluster.lab.directory.node(fault.host).agent_config
    text = path.read_text()
    repairs.callback(write_atomically, path, text)
    settings = userfiles.document(text, str(path))
    del settings["packetCapture"], settings["multicast"], settings["protectNFTables"]
    for gate in ("BGPPolicy", "NodeLatencyMonitor", "PacketCapture", "TrafficControl"):
        del settings["featureGates"][gate]
    write_atomically(path, yamlwriting.dump(settings))
    cluster.restart(fault.target)
