"""Inject faults. Each affects only the lab's own processes, network namespaces and tmpfs mounts."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial

from client.resources import NODES as NODE_OBJECTS
from client.resources import PODS
from client.rest import RestClient
from lab.clusterset import ClusterSet
from lab.handle import Lab
from tests.chaos.cluster import Cluster
from tests.chaos.recovery import require
from tests.chaos.replicas import set_cut_off
from tests.chaos.schedule import NODES, Fault
from tests.support.lab import reboot_with_unit


def inject(
    cluster: Cluster, fault: Fault, repairs: ExitStack, wait_until_serving: Callable[[], object]
) -> None:
    """Begin the fault. Closing ``repairs`` ends it. Both block. A rollback waits for the older version."""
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
        case "cut-api":
            set_cut_off(lab, target, True)
            repairs.callback(set_cut_off, lab, target, False)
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
            cluster.restart(target, released=True)
            wait_until_serving()
        case "power-off":
            lab.power_off(target)
            repairs.callback(lab.power_on, target)
        case "reboot":
            reboot_with_unit(lab, target)
        case "change-address":
            lab.change_address(target)
        case "reregister":
            lab.reregister(target)
        case "reregister-quickly":
            lab.reregister(target, keep_pods=True)
            repairs.callback(_request, lab, partial(_evict, target))
        case "cordon" | "drain":
            _request(lab, partial(_cordon, target, True))
            repairs.callback(_request, lab, partial(_cordon, target, False))
            if fault.kind == "drain":
                _request(lab, partial(_evict, target))
        case "partition":
            clusterset = ClusterSet(lab.name)
            asyncio.run(clusterset.partition(target))
            repairs.callback(lambda: asyncio.run(clusterset.reconnect(target)))
        case _:
            raise ValueError(f"the fault {fault.kind!r} is unknown")


def _request(lab: Lab, action: Callable[[RestClient], Awaitable[bool]]) -> None:
    """Repeat the action until it succeeds. The API may be recovering from another fault."""

    async def repeat() -> None:
        async with lab.client() as client:
            await require("the Kubernetes API", partial(action, client))

    asyncio.run(repeat())


async def _cordon(node: str, cordoned: bool, client: RestClient) -> bool:
    """Also set the taint, as kube-controller-manager does."""
    taints = [{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}] if cordoned else None
    await client.patch(NODE_OBJECTS.path(node), {"spec": {"unschedulable": cordoned, "taints": taints}})
    return True


async def _evict(node: str, client: RestClient) -> bool:
    response = await client.request("GET", PODS.path(), query={"fieldSelector": f"spec.nodeName={node}"})
    for pod in response.json()["items"]:
        name, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        await client.create(PODS.path(name, namespace, "eviction"), eviction)
    return True
