"""Measure how long Pods lose external connectivity when their Egress IP moves to another node.

    python -m benchmarks.failover [--only ROW] [--json FILE] [--repeat N]

In a three-node lab, Pods probe an external host every 5 ms from a fixed port, and the host echoes their
source IP. "Silence" is the longest gap between replies, for Pods that are not on the failed node.

- **node lost**: the link of the node that owns the IP goes down.
- **BGP with BFD**: the same in a second lab, whose router learns the IP by BGP, with BFD at 3 x 100 ms.
- **agent killed**: its agent gets SIGKILL and restarts at once, so the IP may not move.
- **agent stopped**: the node is cordoned, as before a reboot; its agent gets SIGTERM and stays down.
- **node comes back**: the IP returns to the node that the hash ring selects.
- **planned move**: the pool stops selecting the node, while a Pod has 20,000 idle connections (5,000 TCP and
  15,000 UDP). Afterwards the server sends on each, and those on which nothing arrives count as lost.
- **one of two Nodes**: an Egress has two IPs on two nodes, and one node's link goes down. A Pod on the third
  opens a UDP connection every 5 ms, and "silence" lasts from the first that fails until all succeed again.
- **one of two zones**: the same, but the lost IP's pool has no other node.
"""

from __future__ import annotations

import asyncio
import socket
import statistics
import sys
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

import msgspec

from agent.features.egress.memberlist import timing
from agent.features.egress.ring import Ring
from benchmarks import common
from benchmarks.common import Progress
from benchmarks.idle_connections import IdleConnections
from client.resources import EGRESSES, EXTERNAL_IP_POOLS
from client.resources import NODES as NODES_API
from client.rest import RestClient
from lab import apply, pods
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from lab.probing import Probe, Prober, Stream
from lab.supervisor import bgp
from tests.e2e.handover import document, selecting
from tests.support.lab import running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually, wait_until

LOST, KILLED, STOPPED, BACK = "node lost", "agent killed", "agent stopped", "node comes back"
PLANNED = "planned move"
TWO_NODES, TWO_ZONES = "one of two Nodes", "one of two zones"
ROWS = [LOST, KILLED, STOPPED, BACK, TWO_NODES, TWO_ZONES, PLANNED]
BGP = "BGP with BFD"
COLUMNS = ["what happens", "samples", "silence p50 ms", "longest ms", "seen as the node", "connections lost"]
NODES = 3
INTERVAL = 0.005  # seconds between a Pod's probes
SERIES = 20  # consecutive connections that must succeed
PATIENCE = 30.0
AFTER = 1.0  # seconds of further probing after the IP has moved
OBJECTION = timing.OBJECTION + 1  # a node that returns sooner gets a longer failure timeout next time
RESTART = 4.0  # seconds allowed for an agent restart
ADDRESS = "172.31.0.100"
TWO_ADDRESSES = {"first": "172.31.0.101", "second": "172.31.0.102"}  # by pool
API = "crd.antrea.io/v1beta1"
OBJECTS = [
    {
        "apiVersion": API,
        "kind": "ExternalIPPool",
        "metadata": {"name": "pool"},
        "spec": {"ipRanges": [{"start": ADDRESS, "end": ADDRESS}], "nodeSelector": {}},
    },
    {
        "apiVersion": API,
        "kind": "Egress",
        "metadata": {"name": "egress"},
        "spec": {"appliedTo": {"podSelector": {"matchLabels": {"app": "client"}}}, "externalIPPool": "pool"},
    },
]
ROUTED_ADDRESS = "198.18.0.100"  # the lab's router reaches it only through BGP
BFD = {"enabled": True, "minReceiveIntervalMilliseconds": 100, "minTransmitIntervalMilliseconds": 100}
ROUTED_POOL = {"ipRanges": [{"start": ROUTED_ADDRESS, "end": ROUTED_ADDRESS}], "nodeSelector": {}}
BGP_OBJECTS = [
    {**OBJECTS[0], "spec": ROUTED_POOL},
    OBJECTS[1],
    {
        "apiVersion": "crd.antrea.io/v1alpha1",
        "kind": "BGPPolicy",
        "metadata": {"name": "egress"},
        "spec": {
            "nodeSelector": {},
            "localASN": 64512,
            "advertisements": {"egress": {}},
            "bgpPeers": [{"address": OUTSIDE[4], "asn": bgp.ROUTER_ASN, "bfd": BFD}],
        },
    },
]

Step = Callable[[], object]
Sample = tuple[list[float], int]


class Asking:
    """Probe continuously from a Pod until ``end``. ``silence`` is the longest reply gap in seconds."""

    def __init__(self, pod: LabPod, target: str = OUTSIDE[4]) -> None:
        with inside(pod.netns):
            self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._socket.connect((target, 80))
        self._socket.settimeout(INTERVAL)
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._heard = time.monotonic()
        self.silence = 0.0
        self.strange = 0  # replies that show a source IP other than the Egress IP
        self._thread.start()

    def _run(self) -> None:
        while not self._over.is_set():
            sent = time.monotonic()
            with suppress(OSError):
                self._socket.send(b"?\n")
                answer = self._socket.recv(100)
                self.strange += answer.strip() not in (ADDRESS.encode(), ROUTED_ADDRESS.encode())
                self._note()
            time.sleep(max(0.0, sent + INTERVAL - time.monotonic()))
        self._note()

    def _note(self) -> None:
        now = time.monotonic()
        self.silence, self._heard = max(self.silence, now - self._heard), now

    def end(self) -> None:
        self._over.set()
        self._thread.join()
        self._socket.close()


async def _wait_for_sources(stream: Stream, addresses: set[str]) -> None:
    """Wait until a series of new connections all succeed, with exactly these source IPs."""
    since = time.monotonic()

    def sources() -> set[str]:
        finished = time.monotonic() - 2 * stream.timeout  # a failure is known only after its timeout
        results = sorted((each.sent_at, each.answer) for each in stream.results(since))
        answers = [answer.strip() for sent, answer in results if sent < finished]
        return set(answers[-SERIES:]) if len(answers) >= SERIES else set()

    await eventually(sources, equals=addresses, timeout=PATIENCE)


class Bench:
    def __init__(self, lab: Lab, client: RestClient, running: Sequence[LabPod]) -> None:
        self._lab = lab
        self._client = client
        self._pods = running
        self.home = ""  # the node that owns the IP while all nodes are healthy

    @property
    def _agent(self) -> str:
        return f"{self.home}/antrea-agent"

    async def owner(self, name: str = "egress") -> str:
        egress: dict[str, Any] = msgspec.json.decode(await self._client.get(EGRESSES.path(name)))
        return str((egress.get("status") or {}).get("egressNode", ""))

    async def until(self, condition: Callable[[str], bool]) -> str:
        async with common.waiting_for("the Egress IP to move", stretched(PATIENCE)):
            while not condition(owner := await self.owner()):
                await asyncio.sleep(0.02)
        return owner

    def _elsewhere(self, owner: str) -> bool:
        return owner not in ("", self.home)

    def _cable(self, state: str) -> None:
        self._lab.run_on_node(self.home, ["ip", "link", "set", "eth0", state])

    async def sample(self, step: Step, moved: Callable[[str], bool]) -> Sample:
        """Run ``step``; return the other nodes' reply gaps in ms and the count of wrong source IPs."""
        asking = [Asking(pod) for pod in self._pods if pod.node != self.home]
        try:
            await asyncio.sleep(0.3)
            await asyncio.to_thread(step)
            await self.until(moved)
            await common.pause(AFTER)
        finally:
            for each in asking:
                await asyncio.to_thread(each.end)
        return [each.silence * 1000 for each in asking], sum(each.strange for each in asking)

    async def lost(self) -> Sample:
        found = await self.sample(lambda: self._cable("down"), self._elsewhere)
        await common.pause(OBJECTION)
        await asyncio.to_thread(self._cable, "up")
        return found

    async def lost_behind_bgp(self) -> Sample:
        """Sample the loss of a node once the router has all BFD sessions and exactly one route to the IP."""
        router = bgp.router_files(self._lab.directory)
        async with common.waiting_for("the router's BGP and BFD sessions", stretched(PATIENCE)):
            for query, word, count in (
                ("protocols", "Established", NODES),
                ("bfd sessions", " Up ", NODES),
                ("route", "via ", 1),
            ):
                while sum(word in line for line in await router.command(f"show {query}")) != count:
                    await asyncio.sleep(0.1)
        await common.pause(AFTER)
        return await self.lost()

    async def killed(self) -> Sample:
        """Sample an agent crash. The lab restarts the agent."""
        return await self.sample(lambda: (self._lab.kill(self._agent), time.sleep(RESTART)), bool)

    async def stopped(self) -> Sample:
        await self._cordon(True)
        found = await self.sample(lambda: self._lab.stop_process(self._agent), self._elsewhere)
        await self._cordon(False)
        await asyncio.to_thread(self._lab.start_process, self._agent)
        return found

    async def _cordon(self, cordoned: bool) -> None:
        await self._client.patch(NODES_API.path(self.home), {"spec": {"unschedulable": cordoned}})

    async def back(self) -> Sample:
        await asyncio.to_thread(self._cable, "down")
        await self.until(self._elsewhere)
        await common.pause(OBJECTION)
        return await self.sample(lambda: self._cable("up"), lambda owner: owner == self.home)

    async def _select_nodes(self, requirements: list[dict[str, Any]]) -> None:
        patch = {"spec": {"nodeSelector": {"matchExpressions": requirements}}}
        await self._client.patch(EXTERNAL_IP_POOLS.path("pool"), patch)

    def _wait_for_handover(self) -> None:
        list_tables = partial(self._lab.run_on_node, self.home, ["nft", "list tables"])
        wait_until(lambda: "handover" not in list_tables().stdout, "the handover ends", interval=0.2)

    async def planned(self, rounds: int) -> Mapping[str, Any]:
        loop, lost = asyncio.get_running_loop(), [0]
        others = [{"key": "kubernetes.io/hostname", "operator": "NotIn", "values": [self.home]}]

        def move() -> None:
            asyncio.run_coroutine_threadsafe(self._select_nodes(others), loop).result()
            asyncio.run_coroutine_threadsafe(self.until(self._elsewhere), loop).result()
            self._wait_for_handover()

        async def one() -> Sample:
            await asyncio.to_thread(self._wait_for_handover)
            found = await self.sample(move, self._elsewhere)
            lost.append(await asyncio.to_thread(connections.count_lost))
            await self._select_nodes([])
            return found

        with IdleConnections() as connections:
            pod = next(pod for pod in self._pods if pod.node != self.home)
            await asyncio.to_thread(connections.open, self._lab, pod)
            return {**await self._repeat(one, rounds), "connections lost": max(lost)}

    async def one_of_two(self, rounds: int, movable: bool) -> Mapping[str, Any]:
        pod, survivor = (pod for pod in self._pods if pod.node != self.home)
        assert pod.netns is not None
        nodes = {"first": [self.home, survivor.node] if movable else [self.home], "second": [survivor.node]}
        objects = [
            document(
                "ExternalIPPool", pool, {"ipRanges": [{"start": ip, "end": ip}], **selecting(*nodes[pool])}
            )
            for pool, ip in TWO_ADDRESSES.items()
        ]
        spec = {
            "appliedTo": {"podSelector": {}},
            "externalIPPools": list(TWO_ADDRESSES),
            "destinations": [{"cidr": f"{OUTSIDE[4]}/32"}],  # overrules the other rows' Egress
        }
        objects.append(document("Egress", "two", spec))
        probe, both = Probe(pod.key, pod.netns, OUTSIDE[4], 80, "UDP"), set(TWO_ADDRESSES.values())

        async def one() -> Sample:
            await eventually(partial(self.owner, "two"), equals=self.home, timeout=PATIENCE)
            await asyncio.to_thread(self._wait_for_handover)
            with Prober(self._lab.directory.probe_ports) as prober:
                stream = prober.stream(probe, common.size(1 / INTERVAL, smoke=20), 0.5, repeat=False)
                await _wait_for_sources(stream, both)
                began = time.monotonic()
                await asyncio.to_thread(self._cable, "down")
                await _wait_for_sources(stream, both if movable else {TWO_ADDRESSES["second"]})
                results = stream.results(began)
            await common.pause(OBJECTION)
            await asyncio.to_thread(self._cable, "up")
            failed = [each.sent_at for each in results if not each.allowed] or [began]
            strange = sum(each.answer.strip() not in both for each in results if each.allowed)
            return [1000 * (max(failed) - min(failed) + stream.interval)], strange

        await apply.apply_all(self._client, objects)
        row = await self._repeat(one, rounds)
        for each in reversed(objects):
            await apply.Applier(self._client).delete(each)
        with Prober(self._lab.directory.probe_ports) as prober:
            await _wait_for_sources(prober.stream(probe, SERIES, 0.5), {ADDRESS})
        return {**row, "connections lost": None}

    async def measure(self, row: str, rounds: int) -> Mapping[str, Any]:
        if row in (TWO_NODES, TWO_ZONES):
            return await self.one_of_two(rounds, movable=row == TWO_NODES)
        if row == PLANNED:
            return await self.planned(rounds)
        one = {
            LOST: self.lost,
            BGP: self.lost_behind_bgp,
            KILLED: self.killed,
            STOPPED: self.stopped,
            BACK: self.back,
        }[row]
        return {**await self._repeat(one, rounds), "connections lost": None}

    async def _repeat(self, one: Callable[[], Awaitable[Sample]], rounds: int) -> Mapping[str, Any]:
        silences: list[float] = []
        strange = 0
        for _ in range(rounds):
            found, odd = await one()
            silences += found
            strange += odd
            await self.until(lambda owner: owner == self.home)
            await common.pause(AFTER)
        return {
            "samples": len(silences),
            "silence p50 ms": statistics.median(silences),
            "longest ms": max(silences),
            "seen as the node": strange,
        }


@asynccontextmanager
async def running(progress: Progress, routed: bool = False) -> AsyncIterator[Bench]:
    progress(f"a lab of {NODES} nodes")
    gates = {"BGPPolicy": True} if routed else {}
    with running_lab("failover", nodes=NODES, feature_gates=gates, failover=True) as lab:
        async with lab.client() as client:
            nodes = [f"node-{number}" for number in range(1, NODES + 1)]
            wanted = [pods.pod(f"bench/on-{node}", {"app": "client"}, node=node) for node in nodes]
            await apply.apply_all(
                client, [pods.namespace("bench"), *wanted, *(BGP_OBJECTS if routed else OBJECTS)]
            )
            names = [f"bench/on-{node}" for node in nodes]
            bench = Bench(lab, client, await lab.wait_pods_ready(client, names))
            address = ROUTED_ADDRESS if routed else ADDRESS
            bench.home = await bench.until(lambda owner: owner == Ring.of(nodes).owner(address))
            await common.pause(AFTER)
            yield bench


def main() -> None:
    parser = common.parser("How long an Egress IP is away when its node is lost.", [*ROWS, BGP])
    parser.add_argument("--repeat", type=common.count, default=10, help="rounds per row (default 10)")
    arguments = parser.parse_args()
    selected = set(common.chosen([*ROWS, BGP], arguments.only))
    if BGP in selected and not bgp.is_installed():
        print(f"Skipping {BGP!r}: {bgp.NOT_INSTALLED}", file=sys.stderr)
        selected.remove(BGP)
    measured = []
    for rows, routed in ((ROWS, False), ([BGP], True)):
        if selected.intersection(rows):
            bench = partial(running, routed=routed)
            measured += asyncio.run(common.measure_in_turn(bench, rows, COLUMNS[0], arguments))
    common.finish(common.conditions(), COLUMNS, measured, arguments)


if __name__ == "__main__":
    main()
