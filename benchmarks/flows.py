"""Measure how fast policy rules become flows: ``python -m benchmarks.flows`` (root, Open vSwitch).

The first rows use the agent's code path, from resolved rules through PolicyFlows and FlowProgrammer to OVS's
barrier reply. "Narrow" rules have a unique peer and port (five flows each, as in upstream's 3,000-policy
test); "wide" rules have 100 peers. "Ordered" rules are narrow Antrea-native rules with distinct priorities
that arrive in random order. Columns:

    s, flows/s     end to end
    declare s      converting rules to desired flows
    CPU s          the agent's total CPU time
    delete s       deleting all rules

The "restart" row starts a process with 3,000 policies on disk and their 15,000 flows already in OVS; ``mods``
counts the modifications it sends. The remaining rows use a full agent in a lab; see `benchmarks.node`.
"""

from __future__ import annotations

import asyncio
import gc
import ipaddress
import json
import pickle
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer, PodConnectivity, PolicyFlows
from agent.net.model import (
    Action,
    Direction,
    NodeConfig,
    OFPort,
    PolicyReference,
    PolicyRule,
    Precedence,
    ServicePort,
)
from benchmarks import common, node
from tests.support.ovs import OpenVSwitch, unique

COLUMNS = (
    "row",
    *("flows", "rules", "s", "flows/s", "declare s", "CPU s", "delete s", "mods"),
    *("p50 ms", "p99 ms", "samples", "MB"),
)

NODE = NodeConfig(
    name="bench",
    transport_ips=(ipaddress.ip_address("192.0.2.1"),),
    pod_cidrs=(ipaddress.ip_network("10.77.1.0/24"),),
    gateway_name="antrea-gw0",
    gateway_mac="82:75:0d:08:31:00",
    gateway_ips=(ipaddress.ip_address("10.77.1.1"),),
    gateway_ofport=32769,
    tunnel_ofport=32768,
)


def rules(count: int, peers: int) -> list[PolicyRule]:
    """Return ingress rules for one Pod, each with unique peers and a unique port."""
    count = common.size(count, smoke=10)
    base = int(ipaddress.ip_address("10.128.0.0"))
    target = frozenset({OFPort(1)})
    return [
        PolicyRule(
            f"rule-{number}",
            PolicyReference("K8sNetworkPolicy", "default", f"policy-{number}", f"uid-{number}"),
            Direction.INGRESS,
            frozenset(ipaddress.IPv4Address(base + number * peers + peer) for peer in range(peers)),
            target,
            (ServicePort("TCP", 1000 + number),),
            isolated=target,
        )
        for number in range(count)
    ]


class Side:
    """The agent's flow programming components."""

    def __init__(self, socket: str, run_dir: Path) -> None:
        self.programmer = FlowProgrammer(socket, NODE, run_dir)
        self.ids = ConjunctionIds(run_dir / "conjunction-ids")
        self.policies = PolicyFlows(self.programmer, NODE, self.ids)
        PodConnectivity(self.programmer, NODE).install_static()
        self.policies.install_static()

    async def stop(self) -> None:
        await self.programmer.stop()
        self.ids.close()


def ordered(count: int) -> list[PolicyRule]:
    """Return narrow Antrea-native rules with closely spaced priorities, in random order."""
    count = common.size(count, smoke=10)
    places = random.Random(1).sample(range(count), count)
    return [
        replace(
            rule,
            policy=replace(rule.policy, type="AntreaNetworkPolicy"),
            action=Action.DROP,
            isolated=frozenset(),
            precedence=Precedence(250, 5 + place / count, 0),
        )
        for rule, place in zip(rules(count, 1), places, strict=True)
    ]


async def throughput(socket: str, run_dir: Path, wanted: list[PolicyRule]) -> dict[str, Any]:
    side = Side(socket, run_dir)
    await side.programmer.start()
    await side.programmer.synchronize()
    gc.collect()
    began, cpu = time.perf_counter(), time.process_time()
    for rule in wanted:
        side.policies.set(rule)
    declared = time.perf_counter()
    result = await side.programmer.commit()
    await side.programmer.barrier()
    ended = time.perf_counter()
    cpu = time.process_time() - cpu
    if result.failures:
        sys.exit(f"the switch refused flows: {result.failures[0]}")
    for rule in wanted:
        side.policies.delete(rule.id)
    await side.programmer.commit()
    await side.programmer.barrier()
    deleted = time.perf_counter() - ended
    await side.stop()
    return {
        "flows": result.added, "rules": len(wanted), "s": ended - began,
        "flows/s": round(result.added / (ended - began)),
        "declare s": declared - began, "CPU s": cpu, "delete s": deleted, "mods": result.total,
    }  # fmt: skip


async def restart(socket: str, run_dir: Path) -> dict[str, Any]:
    """Install the flows, then time a new process that reconciles them."""
    wanted = rules(3000, 1)
    side = Side(socket, run_dir)
    await side.programmer.start()
    await side.programmer.synchronize()
    for rule in wanted:
        side.policies.set(rule)
    flows = (await side.programmer.commit()).added
    await side.stop()
    (run_dir / "rules").write_bytes(pickle.dumps(wanted))
    began = time.perf_counter()
    command = [sys.executable, "-m", "benchmarks.flows", "--successor", socket, str(run_dir)]
    answer = await asyncio.to_thread(
        subprocess.run, command, capture_output=True, text=True, check=False, timeout=common.TIMEOUT
    )
    if answer.returncode != 0:
        sys.exit(f"the second process failed: {answer.stderr}")
    found = json.loads(answer.stdout)
    return {
        "flows": flows,
        "rules": len(wanted),
        "s": found["ended"] - began,
        "mods": found["mods"],
        "CPU s": found["cpu"],
    }


async def successor(socket: str, run_dir: Path) -> None:
    """Act as the restarted agent: declare the same rules, synchronize and print the measurements."""
    side = Side(socket, run_dir)
    for rule in pickle.loads((run_dir / "rules").read_bytes()):  # written by restart() above
        side.policies.set(rule)
    await side.programmer.start()
    result = await side.programmer.synchronize()
    print(
        json.dumps({"ended": time.perf_counter(), "mods": result.total, "cpu": time.process_time()}),
        flush=True,
    )
    await side.stop()


Measure = Callable[[str, Path], Coroutine[Any, Any, dict[str, Any]]]


def with_bridge(measure: Measure) -> dict[str, Any]:
    """Call ``measure(management socket, agent run directory)`` with a dedicated Open vSwitch."""
    with (
        tempfile.TemporaryDirectory(prefix="bf") as directory,
        OpenVSwitch(Path(directory), unique("aofb")) as ovs,
    ):
        ovs.vsctl(
            "add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev",
            "fail_mode=secure", "protocols=OpenFlow10,OpenFlow15",
        )  # fmt: skip
        return asyncio.run(measure(str(ovs.run_dir / "br-int.mgmt"), Path(directory) / "agent"))


def shape(make: Callable[..., list[PolicyRule]], *size: int) -> Callable[[], dict[str, Any]]:
    return lambda: with_bridge(lambda socket, run_dir: throughput(socket, run_dir, make(*size)))


# Rows that need a full agent (restart, CNI ADD, memory) come from benchmarks.node.
def node_row(name: str) -> dict[str, Any]:
    return node.measured()[name]


ROWS: dict[str, Callable[[], dict[str, Any]]] = {
    "1,000 flows, narrow rules": shape(rules, 200, 1),
    "20,000 flows, narrow rules": shape(rules, 4000, 1),
    "100,000 flows, narrow rules": shape(rules, 20000, 1),
    "1,000 flows, wide rules": shape(rules, 10, 96),
    "20,000 flows, wide rules": shape(rules, 192, 100),
    "100,000 flows, wide rules": shape(rules, 962, 100),
    "20,000 flows, ordered rules": shape(ordered, 3333),
    "restart, 15,000 flows of 3,000 policies": lambda: with_bridge(restart),
    **{name: partial(node_row, name) for name in node.NAMES},
}


def main() -> None:
    if sys.argv[1:2] == ["--successor"]:
        asyncio.run(successor(sys.argv[2], Path(sys.argv[3])))
        return
    arguments = common.parser("From policy rules to OVS's barrier reply.", list(ROWS)).parse_args()
    common.run(
        "Flows through the agent's reconciler", COLUMNS, list(ROWS), lambda row, _: ROWS[row](), arguments
    )


if __name__ == "__main__":
    main()
