"""Egress in a cluster: from the objects that a user writes to the address by which others know the pods."""

from __future__ import annotations

import asyncio
import itertools
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from types import MappingProxyType
from typing import Any

import msgspec
import pytest

from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.nodes.objects import REFUSED_ANNOTATION
from agent.features.egress.connections import flush_returning
from agent.features.egress.handover.guard import RESET_DELAY
from agent.features.egress.ring import Ring
from client.resources import EGRESSES
from client.resources import NODES as NODES_API
from client.rest import RestClient
from lab import apply, pods
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.egress_lists import SCENARIOS, ListedEgress, assert_connections_keep_their_address, exchange
from tests.e2e.handover import TCP, MovingEgress, deliver, keeping_busy
from tests.e2e.tunnelport import assert_tunnel_port_is_reserved
from tests.support.lab import running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import eventually, wait_until

pytestmark = pytest.mark.lab

API = "crd.antrea.io/v1beta1"
NODES = ("node-1", "node-2", "node-3")


def pool_and_egress(
    name: str, address: str, selector: Mapping[str, Any] = MappingProxyType({})
) -> list[dict[str, Any]]:
    """With one address, for pods that have the name as their label ``app``."""
    pool = {"ipRanges": [{"start": address, "end": address}], "nodeSelector": dict(selector)}
    spec = {"appliedTo": {"podSelector": {"matchLabels": {"app": name}}}, "externalIPPool": name}
    return [
        {"apiVersion": API, "kind": kind, "metadata": {"name": name}, "spec": spec}
        for kind, spec in (("ExternalIPPool", pool), ("Egress", spec))
    ]


class Outside:
    """Asks the host outside from several pods, again and again, by which address it knows them.

    Each question is a connection of its own: what is known of an earlier one is not met again."""

    _ports = itertools.cycle(range(20_000, 65_000))  # too many for fresh_port

    def __init__(self, running: Sequence[LabPod]) -> None:
        self._pods = running
        self._answers: list[tuple[float, str, str]] = []  # when asked, pod, address
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Outside:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._end.set()
        self._thread.join()

    def _run(self) -> None:
        asked: dict[socket.socket, tuple[float, str]] = {}
        slowness = stretched(1)
        while asked or not self._end.is_set():
            for pod in () if self._end.is_set() else self._pods:
                asked[self._ask(pod)] = time.monotonic(), pod.name
            time.sleep(0.01 * slowness)
            answered = select.select(list(asked), [], [], 0)[0]
            for sock, (begun, name) in list(asked.items()):
                if sock in answered or time.monotonic() - begun > 0.5 * slowness:
                    address = "lost"
                    with suppress(OSError):
                        address = sock.recv(100, socket.MSG_DONTWAIT).decode().strip()
                    self._answers.append((begun, name, address))
                    sock.close()
                    del asked[sock]

    def _ask(self, pod: LabPod) -> socket.socket:
        with inside(pod.netns):
            sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with suppress(OSError):
            sock.bind(("", next(self._ports)))
            sock.connect((OUTSIDE[4], 80))
            sock.send(b"?\n")
        return sock

    def seen(self, pod: LabPod) -> list[str]:
        """The addresses in their order, each once in a row, without what got lost."""
        mine = [address for _, name, address in sorted(self._answers) if name == pod.name]
        return [address for address, _ in itertools.groupby(filter("lost".__ne__, mine))]

    async def hears(self, address: str = "") -> None:
        """Waits until each pod has the answer to a question that it asks from now on; this one, if given."""
        now, names = time.monotonic(), {pod.name for pod in self._pods}

        async def all_have() -> bool:
            fresh = [(name, said) for asked, name, said in self._answers if asked > now and said != "lost"]
            return names == {name for name, said in fresh if address in ("", said)}

        await eventually(all_have, timeout=30)

    @property
    def lost(self) -> float:
        """The share of questions that nobody answered."""
        return sum(address == "lost" for _, _, address in self._answers) / len(self._answers)


async def owner(client: RestClient, name: str = "web") -> str:
    egress: dict[str, Any] = msgspec.json.decode(await client.get(EGRESSES.path(name)))
    return str((egress.get("status") or {}).get("egressNode", ""))


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("egress", nodes=len(NODES), family="dual") as running:
        yield running


@pytest.mark.parametrize(
    ("name", "address", "subnet"),
    [
        ("elsewhere", "203.0.113.11", {}),
        ("subnet", "10.20.0.11", {"subnetInfo": {"gateway": "10.20.0.1", "prefixLength": 24}}),
    ],
)
async def test_an_egress_ip_of_no_nodes_subnet_leads_back(
    lab: Lab, name: str, address: str, subnet: dict[str, Any]
) -> None:
    """As in the examples of Antrea's documentation, with a gateway and without."""
    pool, egress = pool_and_egress(name, address)
    pool["spec"] |= subnet
    async with lab.client() as client:
        wanted = [pods.pod(f"default/{name}-{node}", {"app": name}, node=node) for node in NODES]
        await apply.apply_all(client, [*wanted, pool, egress])
        running = await lab.wait_pods_ready(client, [f"default/{name}-{node}" for node in NODES])
        await eventually(lambda: is_at(client, NODES, name), timeout=30)
    with Outside(running) as outside:

        async def all_answered() -> bool:
            return all(outside.seen(pod)[-1:] == [address] for pod in running)

        await eventually(all_answered, timeout=30)


async def test_another_node_takes_what_one_cannot_have(lab: Lab) -> None:
    """Given a node for which the address is that of a gateway."""
    name, address = "refused", "172.31.0.140"
    unable = Ring.of(NODES).owner(address) or ""
    lab.run_on_node(unable, ["ip", "route", "add", "198.51.100.0/24", "via", address])
    async with lab.client() as client:
        wanted = [pods.pod(f"default/{name}-{node}", {"app": name}, node=node) for node in NODES]
        await apply.apply_all(client, [*wanted, *pool_and_egress(name, address)])
        running = await lab.wait_pods_ready(client, [f"default/{name}-{node}" for node in NODES])
        await eventually(lambda: is_at(client, [node for node in NODES if node != unable], name), timeout=30)
        with Outside(running) as outside:
            await outside.hears(address)
        assert [outside.seen(pod)[-1:] for pod in running] == [[address]] * len(NODES)


@pytest.mark.timeout(600)
def test_connections_survive_a_new_selector_a_drain_and_a_return(lab: Lab) -> None:
    address = "172.31.0.150"
    home, substitute, first = Ring.of(NODES).walk(address)
    with MovingEgress(lab, "moving", [address]) as egress:
        egress.create(first)
        with egress.connections_survive():
            egress.select(home, substitute)
            egress.wait_at(home)
        with egress.connections_survive():
            with egress.connections_survive():
                egress.call(lambda client: drain(lab, client, home))
                egress.wait_at(substitute)
            with egress.connections_survive():
                egress.call(lambda client: bring_back(lab, client, home))
                egress.wait_at(home)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_lists_of_addresses_in_both_families(lab: Lab, scenario) -> None:
    number = SCENARIOS.index(scenario)
    a, b = ([f"172.31.0.{pool}{number}", f"fd00:31::{pool}{number}"] for pool in (16, 17))
    with ListedEgress(lab, f"lists-{number}", a, b) as egress:
        scenario(egress)


@pytest.mark.timeout(600)
def test_a_list_of_addresses_in_a_separate_subnet(lab: Lab) -> None:
    subnet = {"gateway": "10.22.0.1", "prefixLength": 24}
    with ListedEgress(lab, "lists-subnet", ["10.22.0.11"], ["10.22.0.12"], subnet) as egress:
        assert_connections_keep_their_address(egress)


@pytest.mark.timeout(600)
def test_connections_survive_the_conversion_to_a_list_and_a_restart(lab: Lab) -> None:
    with ListedEgress(lab, "converted", ["172.31.0.168"], ["172.31.0.178"]) as egress:
        egress.prepare()
        egress.add("converted", externalIPPool="converted-a")
        egress.wait_until_seen_as("a", "a")
        pairs = egress.connections()
        egress.patch("converted", egressIP=None, externalIPPool=None, **egress.lists("ab"))
        egress.wait_until_seen_as("ab", "ab")
        pairs += egress.connections()
        egress.patch("converted", egressIPs=["", ""])  # as a reapplied manifest does
        egress.wait_until_seen_as("ab", "ab")
        exchange(pairs)
        lab.stop_process("node-1/antrea-agent", 0.0)
        egress.patch("converted", **egress.lists("ba"))
        egress.give_each_node_a_zone()
        lab.start_process("node-1/antrea-agent")
        egress.wait_until_seen_as("a", "b")
        exchange(pair for pair in pairs if pair[0].type == TCP)  # UDP entries could expire during the restart


@pytest.mark.timeout(600)
def test_a_new_address_in_ipv4_mapped_form_works_and_resets_idle_connections(lab: Lab) -> None:
    with ListedEgress(lab, "edited", ["172.31.0.180"], ["172.31.0.181"]) as egress:
        egress.prepare()
        egress.add("edited", externalIPPool="edited-a")
        egress.wait_until_seen_as("a", "a")
        clients = [client for client, _ in egress.connections() if client.type == TCP]
        egress.patch("edited", egressIP="::ffff:ac1f:b5", externalIPPool="edited-b")
        egress.wait_until_seen_as("b", "b")
        for client in clients:
            with pytest.raises(ConnectionResetError):
                client.recv(1)


def test_an_egress_with_a_nodes_own_address_leaves_its_connections_alone(lab: Lab) -> None:
    with ListedEgress(lab, "own", ["172.31.0.169"], ["172.31.0.179"]) as egress:
        egress.prepare()
        selected, _ = egress.connect_from(egress.pods[0], OUTSIDE[4], TCP, fresh_port())
        egress.pods = [egress.add_unselected_pod(node) for node in ("node-1", "node-2")]
        pairs = egress.connections()
        egress.add("own", egressIP="172.31.0.1", appliedTo={})
        wait_until(egress.owners, equals={"node-1"}, timeout=120)

        egress.add("own-strict", **egress.lists("a"), strictEnforcement=True)
        with pytest.raises(ConnectionResetError):  # shows that the agent has scanned its conntrack table
            selected.recv(1)
        exchange(map(reversed, pairs))  # the server sends first, which needs the NAT entries


@pytest.mark.timeout(600)
def test_pod_traffic_is_never_taken_for_tunnel_traffic(lab: Lab) -> None:
    assert_tunnel_port_is_reserved(lab, ["172.31.0.159"])


@pytest.mark.timeout(600)
def test_a_node_without_nat_state_delays_resets(lab: Lab) -> None:
    address = "172.31.0.154"
    with MovingEgress(lab, "unknown", [address]) as egress:
        egress.create("node-1")
        (same_port, its_server), *_ = egress.connect(TCP)
        closed, (other_port, _), _ = egress.connect(TCP)
        closed[1].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        closed[1].close()
        with pytest.raises(ConnectionResetError):
            closed[0].recv(1)
        with inside(f"/run/netns/{lab.directory.node_netns('node-1')}"):
            asyncio.run(flush_returning(ConntrackReconciler(), [ip_address(address)]))

        its_server.sendall(bytes(8))
        deliver(same_port, its_server)
        deliver(its_server, same_port)

        started = time.monotonic()
        other_port.sendall(bytes(8))
        with pytest.raises(ConnectionResetError):
            other_port.recv(1)
        assert time.monotonic() - started > RESET_DELAY - 1


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("node", "fault", "address"),
    [
        ("node-1", "hangs", "172.31.0.151"),
        ("node-2", "hangs", "172.31.0.152"),
        ("node-1", "restarts", "172.31.0.153"),
        pytest.param("node-2", "restarts", "172.31.0.155", marks=pytest.mark.soak),
    ],
)
def test_a_move_waits_for_an_agent_that_does_not_respond(
    lab: Lab, node: str, fault: str, address: str
) -> None:
    agent = f"{node}/antrea-agent"
    with MovingEgress(lab, f"{fault}-{node}", [address]) as egress:
        egress.create("node-1")
        pairs = egress.connect(TCP)
        with keeping_busy(pairs):
            with ExitStack() as repair:
                if fault == "hangs":
                    lab.kill(agent, "SIGSTOP")
                    repair.callback(lab.kill, agent, "SIGCONT")
                else:
                    lab.stop_process(agent, 0.0)
                    repair.callback(lab.start_process, agent)
                egress.select("node-2")
                (warning,) = wait_until(lambda: egress.warnings("HandoverDelayed"), timeout=120)
                assert warning.startswith(f"Node {node} ")
                assert egress.holders() == {"node-1"}
                pairs += egress.connect(TCP)
            egress.wait_at("node-2")
        exchange(map(reversed, pairs))


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("node", "address"), [("node-1", "172.31.0.161"), ("node-2", "172.31.0.162")])
def test_a_move_waits_for_an_agent_that_hangs_during_the_copy(lab: Lab, node: str, address: str) -> None:
    agent = f"{node}/antrea-agent"
    with MovingEgress(lab, f"copy-{node}", [address]) as egress:
        egress.create("node-1")
        pairs = [pair for _ in range(20) for pair in egress.connect(TCP)]
        with ExitStack() as repair:
            with egress.copying("node-1", "node-2"):
                lab.kill(agent, "SIGSTOP")
                repair.callback(lab.kill, agent, "SIGCONT")
            (warning,) = wait_until(
                lambda: egress.warnings("HandoverDelayed") or egress.holders() - {"node-1"}, timeout=120
            )
            assert egress.holders() == {"node-1"}
            assert warning.startswith(f"Node {node} ")
            pairs += egress.connect(TCP)
        egress.wait_at("node-2")
        assert egress.warnings() == []
        exchange(map(reversed, pairs))


@pytest.mark.timeout(600)
def test_a_cordoned_node_keeps_its_address_if_the_next_agent_hangs(lab: Lab) -> None:
    address = "172.31.0.156"
    home, successor, _ = Ring.of(NODES).walk(address)
    with MovingEgress(lab, "no-successor", [address]) as egress:
        egress.create(home)
        egress.select(home, successor)
        lab.kill(f"{successor}/antrea-agent", "SIGSTOP")
        egress.callback(egress.call, lambda client: bring_back(lab, client, home))
        try:
            egress.call(lambda client: drain(lab, client, home))
            assert egress.holders() == {home}
            egress.connect(TCP)
        finally:
            lab.kill(f"{successor}/antrea-agent", "SIGCONT")


@pytest.mark.timeout(600)
@pytest.mark.soak("test_a_move_waits_for_an_agent_that_does_not_respond")
def test_an_address_moves_although_its_old_agent_stays_down(lab: Lab) -> None:
    with MovingEgress(lab, "killed", ["172.31.0.157"]) as egress:
        egress.create("node-1")
        lab.stop_process("node-1/antrea-agent", 0.0)
        try:
            egress.select("node-2")
            wait_until(egress.warnings, timeout=180)
        finally:
            lab.start_process("node-1/antrea-agent")
        egress.wait_at("node-2")
        assert egress.warnings()[0].startswith("No connections were received from Node node-1: ")
        egress.connect()


@pytest.mark.timeout(600)
def test_connections_survive_a_reboot_that_is_shorter_than_the_failure_timeout(lab: Lab) -> None:
    address = "172.31.0.158"
    home, standby, _ = Ring.of(NODES).walk(address)
    with MovingEgress(lab, "rebooted", [address]) as egress:
        egress.create(home)
        egress.select(home, standby)
        egress.pods = [pod for pod in egress.pods if pod.node != home]
        pairs = egress.connect(TCP)
        wait_until(lambda: egress.is_copied(standby, pairs), timeout=120)
        lab.reboot(home)
        wait_until(egress.holders, equals={home}, timeout=120)
        exchange(map(reversed, pairs))


async def is_at(client: RestClient, nodes: Sequence[str], egress: str = "web") -> bool:
    return await owner(client, egress) in nodes


async def drain(lab: Lab, client: RestClient, node: str) -> None:
    """Cordon the Node, and stop its agent once that has seen the cordon. Earlier, it would keep its IPs.

    The same patch adds an obsolete annotation, which the agent removes when it gets the update.
    """
    path, metadata = NODES_API.path(node), {"annotations": {REFUSED_ANNOTATION: '{"192.0.2.1": "obsolete"}'}}

    async def is_seen() -> bool:
        return b"obsolete" not in await client.get(path)

    await client.patch(path, {"metadata": metadata, "spec": {"unschedulable": True}})
    await eventually(is_seen, f"the agent of {node} has seen the cordon")
    await asyncio.to_thread(lab.stop_process, f"{node}/antrea-agent", 30.0)


async def bring_back(lab: Lab, client: RestClient, node: str) -> None:
    await client.patch(NODES_API.path(node), {"spec": {"unschedulable": None}})
    await asyncio.to_thread(lab.start_process, f"{node}/antrea-agent")
