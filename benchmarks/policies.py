"""Measure the cost of policies on a node: ``python -m benchmarks.policies`` (root, Open vSwitch).

Each row runs the agent's policy and flow components in a new process, from the bytes of the controller's
stream to OVS's commit reply:

    s, CPU s          wall time and agent CPU time until all policies are realized
    change ms         time to realize one more policy, CIDR or member
    delete s          time to delete everything
    longest step ms   longest event-loop step in all three phases, in CPU time, including garbage collection
    MB                RSS with all policies realized
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import ipaddress
import json
import pickle
import random
import sys
import time
from collections.abc import AsyncIterator, Callable
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from agent.policies.controller import PolicyController
from agent.policies.objects import Kind
from agent.policies.readiness import Readiness

from benchmarks import common
from benchmarks.flows import Side, with_bridge
from benchmarks.steps import Clock, memory
from runtime.tasks import Supervisor
from tests.agent.policies import support as wire

COLUMNS = ("row", "flows", "s", "CPU s", "change ms", "delete s", "longest step ms", "MB")
LAYER7_COLUMNS = ("requests/s", "plain/s", "added ms")  # see benchmarks.layer7
PODS = 10
CHUNK = 1 << 16  # bytes of one read

Events = tuple[bytes, bytes, bytes]  # (create all, change one, delete all)


def _address(number: int) -> str:
    """Return an IP that is not adjacent to any other, so that none can be merged."""
    return str(ipaddress.IPv4Address("10.128.0.0") + 8 * number)


def _policy(number: int, place: tuple[int, float] | None = None, **fields: Any) -> bytes:
    rule = {"direction": "In", "action": "Allow", "services": [("TCP", 1000 + number, None)], **fields}
    message = wire.policy_message(f"policy-{number}", [rule], [f"pod-{number % PODS}"], place=place)
    return wire.added(Kind.NETWORK_POLICY, message)


def _deleted(count: int) -> bytes:
    return b"".join(wire.deleted(Kind.NETWORK_POLICY, f"policy-{number}") for number in range(count))


def rules(count: int, *, ordered: bool = False) -> Events:
    """Return events for one-rule policies with unique peers and ports; ``ordered`` adds random priorities."""
    *most, last = (
        _policy(number, (250, 1 + at / 2) if ordered else None, blocks=[(f"{_address(number)}/32", [])])
        for number, at in enumerate(random.Random(1).sample(range(count + 1), count + 1))
    )
    return b"".join(most), last, _deleted(count + 1)


def cidrs(count: int) -> Events:
    blocks: list[tuple[str, list[str]]] = [(f"{_address(number)}/30", []) for number in range(count + 1)]
    return _policy(0, blocks=blocks[:-1]), _policy(0, blocks=blocks), _deleted(1)


def members(count: int, **fields: Any) -> Events:
    *most, last = (
        {"pod": ("peers", f"peer-{number}"), "ips": [_address(number)], "ports": [("http", "TCP", 80)]}
        for number in range(count + 1)
    )
    group = wire.added(Kind.ADDRESS_GROUP, wire.group_message(Kind.ADDRESS_GROUP, "peers", most))
    return (
        group + _policy(0, groups=["peers"], **fields),
        wire.frame("MODIFIED", "AddressGroupPatch", wire.patch_message("peers", [last])),
        _deleted(1) + wire.deleted(Kind.ADDRESS_GROUP, "peers"),
    )


class Node:
    """An agent's policy controller with ten Pods, fed by a simulated controller stream."""

    def __init__(self, socket: str, run_dir: Path) -> None:
        self.side = Side(socket, run_dir)
        self._chunks: asyncio.Queue[bytes] = asyncio.Queue()
        self._told = 0
        pods = (wire.pod_interface("ns", f"pod-{at}", at + 1, f"10.77.1.{at + 2}") for at in range(PODS))
        self._policies = PolicyController(
            node="bench",
            directory=run_dir / "networkpolicy",
            connect=self._connect,
            flows=self.side.policies,
            commit=self.side.programmer.commit,
            interfaces=wire.store_of(*pods),
            families=frozenset({4}),
        )

    async def start(self, supervisor: Supervisor) -> None:
        await self.side.programmer.start()
        await self.side.programmer.synchronize()
        supervisor.start("watch", self._policies.watcher.run)
        self._policies.start_reconciling(supervisor)
        kind = Kind.APPLIED_TO_GROUP
        for name in (f"pod-{at}" for at in range(PODS)):
            self._chunks.put_nowait(wire.added(kind, wire.group_message(kind, name, [{"pod": ("ns", name)}])))
        self._chunks.put_nowait(wire.bookmark("1"))
        async with common.waiting_for("the initial policy state"):
            await self._policies.synced.wait()

    async def _connect(self) -> Any:
        return self

    @contextlib.asynccontextmanager
    async def stream(self, path: str, **options: object) -> AsyncIterator[AsyncIterator[bytes]]:
        async def chunks() -> AsyncIterator[bytes]:
            while True:
                yield await self._chunks.get()
                await asyncio.sleep(0)

        yield chunks()

    async def tell(self, events: bytes) -> float:
        """Send the events and return the seconds until they are realized."""
        self._told += 1
        uid = f"uid-{self._told}"
        events += wire.marker("ns", "pod-0", uid)
        for at in range(0, len(events), CHUNK):
            self._chunks.put_nowait(events[at : at + CHUNK])
        began = time.perf_counter()
        if await self._policies.readiness.wait(uid, 600) is not Readiness.REALIZED:
            sys.exit("the policies did not come into force")
        return time.perf_counter() - began

    @property
    def flows(self) -> int:
        return len(self.side.programmer._installer.installed)


def time_collections() -> list[float]:
    """Configure the garbage collector as the agent does; return a list that records each collection's CPU
    time. A collection in any thread blocks the event loop.
    """
    if find_spec("runtime.garbage"):  # benchmarks.compare runs this with older agents too
        from runtime import garbage

        garbage.keep_collections_short()  # type: ignore[attr-defined]  # its name in older revisions
    seconds = [0.0]
    gc.callbacks.append(
        lambda phase, _: seconds.append(time.thread_time() - (seconds.pop() if phase == "stop" else 0))
    )
    return seconds


async def agent(socket: str, run_dir: Path, events: Events) -> common.Row:
    node, supervisor, clock = Node(socket, run_dir), Supervisor(), Clock()
    await node.start(supervisor)
    collections = time_collections()
    clock.start(turns=False)
    before, cpu = node.flows, time.process_time()
    row: common.Row = {"s": await node.tell(events[0]), "CPU s": time.process_time() - cpu}
    row |= {"flows": node.flows - before, "MB": memory("VmRSS:")}
    row |= {"change ms": 1000 * await node.tell(events[1]), "delete s": await node.tell(events[2])}
    row["longest step ms"] = 1000 * max(clock.steps + collections)
    if node.flows != before:
        sys.exit(f"{node.flows - before} flows are left")
    await supervisor.close(1.0)
    await node.side.stop()
    return row


def shape(make: Callable[..., Events], count: int, **options: Any) -> Callable[[], common.Row]:
    async def measure(socket: str, run_dir: Path) -> common.Row:
        command = [sys.executable, "-m", "benchmarks.policies", "--agent", socket, str(run_dir)]
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
        answer, _ = await process.communicate(pickle.dumps(make(common.size(count, smoke=10), **options)))
        return sys.exit("the agent's side failed") if process.returncode else json.loads(answer)

    return partial(with_bridge, measure)


def layer7() -> common.Row:
    from benchmarks.layer7 import measure  # a top-level import would inflate other rows' memory

    return measure()


# Maps each row to the function that measures it.
ROWS: dict[str, Callable[[], common.Row]] = {
    "1,000 rules": shape(rules, 1_000),
    "10,000 rules": shape(rules, 10_000),
    "10,000 priorities": shape(rules, 10_000, ordered=True),
    "50,000 priorities": shape(rules, 50_000, ordered=True),
    "one rule, 5,000 CIDRs": shape(cidrs, 5_000),
    "one rule, 50,000 CIDRs": shape(cidrs, 50_000),
    "one rule, 50,000 pods": shape(members, 50_000),
    "one rule, a named port of 50,000 pods": shape(
        members, 50_000, direction="Out", services=[("TCP", "http", None)]
    ),
    "layer 7, HTTP": layer7,
}


def main() -> None:
    if sys.argv[1:2] == ["--agent"]:
        print(json.dumps(asyncio.run(agent(sys.argv[2], Path(sys.argv[3]), pickle.load(sys.stdin.buffer)))))
        return
    arguments = common.parser("What a node needs for policies.", list(ROWS)).parse_args()
    title = f"Policies on a node; {common.conditions()}"
    common.run(title, COLUMNS + LAYER7_COLUMNS, list(ROWS), lambda row, _: ROWS[row](), arguments)


if __name__ == "__main__":
    main()
