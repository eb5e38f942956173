"""Egress with the default failure detector: a lost Node loses its IPs, and a restarting agent keeps them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import msgspec
import pytest

from agent.features.egress.ring import Ring
from client.errors import ApiError
from client.resources import NODES as NODE_OBJECTS
from client.rest import RestClient
from lab import apply, pods
from lab.handle import Lab
from tests.e2e import egress_lists
from tests.e2e.handover import TCP, UDP, MovingEgress, Pair, deliver, keeping_busy
from tests.e2e.test_egress import API, NODES, Outside, bring_back, drain, is_at, owner, pool_and_egress
from tests.support import release
from tests.support.lab import command, running_lab
from tests.support.waiting import eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.failover, pytest.mark.timeout(600)]


ADDRESS = "172.31.0.100"
POOL = {
    "apiVersion": API,
    "kind": "ExternalIPPool",
    "metadata": {"name": "pool"},
    "spec": {"ipRanges": [{"start": ADDRESS, "end": "172.31.0.120"}], "nodeSelector": {}},
}
EGRESS = {
    "apiVersion": API,
    "kind": "Egress",
    "metadata": {"name": "web"},
    "spec": {"appliedTo": {"podSelector": {"matchLabels": {"app": "web"}}}, "externalIPPool": "pool"},
}


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("failover", nodes=len(NODES), failover=True) as running:
        yield running


async def test_pods_of_all_nodes_leave_with_one_address_that_outlives_its_node(lab: Lab) -> None:
    async with lab.client() as client:
        wanted = [pods.pod(f"web/on-{node}", {"app": "web"}, node=node) for node in NODES]
        await apply.apply_all(client, [pods.namespace("web"), *wanted, POOL])
        running = await lab.wait_pods_ready(client, [f"web/on-{node}" for node in NODES])
        running.sort(key=lambda pod: pod.name)

        with Outside(running) as outside:
            await outside.hears()
            await apply.apply_all(client, [EGRESS])
            await eventually(lambda: is_at(client, NODES), timeout=30)
            await outside.hears(ADDRESS)
        assert [outside.seen(pod) for pod in running] == [[f"172.31.0.{n}", ADDRESS] for n in (1, 2, 3)]

        home = await owner(client)
        others = [node for node in NODES if node != home]
        elsewhere = [pod for pod in running if pod.node != home]
        for lose, restore in (
            (lambda: drain(lab, client, home), lambda: bring_back(lab, client, home)),
            (lambda: cable(lab, home, "down"), lambda: cable(lab, home, "up")),
        ):
            with Outside(running) as outside:
                await lose()
                await eventually(lambda: is_at(client, others), timeout=30)
                await restore()
                await eventually(lambda: is_at(client, [home]), timeout=30)
                await outside.hears()
            assert [outside.seen(pod) for pod in running] == [[ADDRESS]] * 3
            with Outside(elsewhere) as outside:
                await outside.hears()
            assert [outside.seen(pod) for pod in elsewhere] == [[ADDRESS]] * 2


async def test_agents_that_are_all_restarted_move_nothing_and_leak_nothing(lab: Lab) -> None:
    """Given an Egress whose address only one node may have, whose agent is the last to come back; and a
    controller that is away meanwhile."""
    address, last = "172.31.0.130", "node-2"
    objects = pool_and_egress("lone", address, {"matchLabels": {"kubernetes.io/hostname": last}})
    async with lab.client() as client:
        wanted = [pods.pod(f"web/lone-{node}", {"app": "lone"}, node=node) for node in NODES]
        await apply.apply_all(client, [*wanted, *objects])
        running = await lab.wait_pods_ready(
            client, [f"web/{name}-{node}" for name in ("lone", "on") for node in NODES]
        )
        await eventually(lambda: is_at(client, [last], "lone"), timeout=30)
        with Outside([pod for pod in running if pod.name.startswith("lone")]) as outside:
            await outside.hears(address)  # the status does not show whether the other Nodes are ready
        home = await owner(client)
        with Outside(running) as outside:
            await asyncio.to_thread(lab.stop_process, "antrea-controller")
            await asyncio.gather(
                *(
                    asyncio.to_thread(lab.stop_process, f"{node}/antrea-agent", grace)
                    for node, grace in zip(NODES, (0.0, 5.0, 5.0), strict=True)  # SIGKILL, and SIGTERM
                )
            )
            for node in NODES:
                await asyncio.to_thread(lab.start_process, f"{node}/antrea-agent")
            await asyncio.to_thread(lab.kill, f"{last}/antrea-agent", "SIGSTOP")
            for node in sorted(NODES, key=last.__eq__):
                if node == last:
                    await asyncio.to_thread(lab.kill, f"{last}/antrea-agent", "SIGCONT")
                await eventually(lambda node=node: all_alive(lab, node), timeout=90)
            await asyncio.to_thread(lab.start_process, "antrea-controller")
            assert (await owner(client), await owner(client, "lone")) == (home, last)
        await eventually(
            lambda: admitted(client, objects), timeout=90
        )  # the controller is back, for the next test
        for pod in running:
            assert outside.seen(pod) == [address if pod.name.startswith("lone") else ADDRESS], pod.name
        assert outside.lost < 0.05


def test_a_lost_zone_disturbs_only_the_connections_of_its_address(lab: Lab) -> None:
    with egress_lists.ListedEgress(lab, "zones", ["172.31.0.160"], ["172.31.0.170"]) as egress:
        egress.prepare()
        del egress.pods[1]
        egress.place("a", "node-3")
        egress.add("zones", **egress.lists("ba"), strictEnforcement=True)
        egress.wait_until_seen_as("ab")
        pairs = [pair for pair in egress.connections() if pair[1].getpeername()[0] in egress.ips["a"]]
        with Outside(egress.pods) as outside:
            asyncio.run(cable(lab, "node-2", "down"))
            try:
                egress.wait_for_status(a="node-3", b=None)
                egress.wait_until_seen_as("a")
                pairs += egress.connections()
                egress_lists.exchange(pairs)
            finally:
                asyncio.run(cable(lab, "node-2", "up"))
            egress.wait_until_seen_as("ab")
        egress_lists.exchange(pair for pair in pairs if pair[0].type == TCP)
        assert set(outside.seen(egress.pods[0])) <= set(egress.addresses)


def exchange(pairs: Sequence[Pair]) -> None:
    for first, second in pairs:
        deliver(first, second)
        deliver(second, first)


def both_orders(egress: MovingEgress, *kinds: int) -> list[Pair]:
    """Open connections on which the Pod sends first, and others on which the server does."""
    return egress.connect(*kinds) + [(server, client) for client, server in egress.connect(*kinds)]


@pytest.mark.parametrize(("fault", "address"), [("frozen", "172.31.0.153"), ("killed", "172.31.0.155")])
def test_connections_survive_a_cut_link_and_the_return(lab: Lab, fault: str, address: str) -> None:
    """The standby's agent has the fault when the owner's link fails, and again when it returns."""
    home, standby, _ = Ring.of(NODES).walk(address)
    agent = f"{standby}/antrea-agent"

    def without_agent() -> ExitStack:
        repair = ExitStack()
        if fault == "frozen":
            lab.kill(agent, "SIGSTOP")
            repair.callback(lab.kill, agent, "SIGCONT")
        else:
            lab.stop_process(agent, 0.0)
            repair.callback(lab.start_process, agent)
        return repair

    with MovingEgress(lab, f"cut-{fault}", [address]) as egress:
        egress.create(home)
        egress.select(home, standby)
        egress.callback(lambda: asyncio.run(cable(lab, home, "up")))
        idle = both_orders(egress, TCP)
        egress.pods = [pod for pod in egress.pods if pod.node != home]
        old = both_orders(egress, TCP)
        datagrams = both_orders(egress, UDP) if fault == "frozen" else []  # a slow restart could expire them
        wait_until(
            lambda: exchange(datagrams) or egress.is_copied(standby, idle + old + datagrams), timeout=120
        )

        with without_agent():
            asyncio.run(cable(lab, home, "down"))
        wait_until(lambda: egress.owners() == {standby}, timeout=120)
        exchange(datagrams + old)
        new = both_orders(egress, TCP)

        with without_agent():
            asyncio.run(cable(lab, home, "up"))
            wait_until(lambda: egress.owners() == {home}, timeout=120)
            for server, _ in new[len(new) // 2 :]:  # the returning Node does not know these connections yet
                server.sendall(bytes(8))
        egress.wait_at(home)
        exchange(old + new + idle)


@pytest.mark.parametrize(("fault", "address"), [("power-off", "172.31.0.156"), ("reboot", "172.31.0.157")])
def test_connections_survive_when_the_node_with_their_address_loses_power(
    lab: Lab, fault: str, address: str
) -> None:
    home, standby, _ = Ring.of(NODES).walk(address)
    with MovingEgress(lab, fault, [address]) as egress:
        egress.create(home)
        egress.select(home, standby)
        egress.pods = [pod for pod in egress.pods if pod.node != home]
        pairs, idle = both_orders(egress, TCP), both_orders(egress, TCP)
        wait_until(lambda: egress.is_copied(standby, pairs + idle), timeout=120)

        with keeping_busy(pairs):
            if fault == "reboot":
                lab.reboot(home)
            else:
                lab.power_off(home)
                try:
                    wait_until(lambda: egress.owners() == {standby}, timeout=120)
                    idle += both_orders(egress, TCP)
                finally:
                    lab.power_on(home)
            wait_until(lambda: asyncio.run(all_alive(lab, home)), timeout=120)
            egress.wait_at(home)
        exchange(pairs + idle)


@pytest.mark.parametrize(("stays_away", "address"), [(True, "172.31.0.158"), (False, "172.31.0.159")])
def test_connections_survive_when_the_node_with_their_address_is_deleted(
    lab: Lab, stays_away: bool, address: str
) -> None:
    """Its agent still gossips, but other agents refuse a handover from it. So the standby must not wait."""
    home, standby, _ = Ring.of(NODES).walk(address)
    with MovingEgress(lab, f"deleted-{stays_away}".lower(), [address]) as egress:
        egress.create(home)
        egress.select(home, standby)
        egress.pods = [pod for pod in egress.pods if pod.node != home]
        pairs, idle = both_orders(egress, TCP), both_orders(egress, TCP)
        wait_until(lambda: egress.is_copied(standby, pairs + idle), timeout=120)

        with keeping_busy(pairs):
            if stays_away:
                lab.stop_process(f"{home}/kubelet")
                try:
                    egress.call(lambda client: client.request("DELETE", NODE_OBJECTS.path(home)))
                    wait_until(lambda: egress.holders() == {standby}, timeout=120)
                finally:
                    lab.start_process(f"{home}/kubelet")
            else:
                lab.reregister(home, keep_pods=True, keep_pod_cidr=True)
            wait_until(lambda: asyncio.run(all_alive(lab, home)), timeout=120)
            egress.wait_at(home)
        assert egress.warnings("HandoverDelayed") == []
        exchange(pairs + idle)


@pytest.mark.skipif(release.why_not() is not None, reason=release.why_not() or "")
def test_an_address_moves_to_and_from_a_released_agent(lab: Lab, tmp_path: Path) -> None:
    """The last test, because the released agent stays. Its failure detector cannot be configured."""
    release.Installation(tmp_path)
    lab.replace_process("node-2/antrea-agent", tmp_path)
    wait_until(lambda: asyncio.run(all_alive(lab, "node-2")), timeout=120)
    with MovingEgress(lab, "mixed", ["172.31.0.152"]) as egress:
        egress.create("node-2")
        for node in ("node-1", "node-2"):
            egress.move_to(node)
            egress.connect()
        wait_until(
            lambda: any("does not support the handover" in note for note in egress.warnings()), timeout=120
        )


async def admitted(client: RestClient, objects: list[dict[str, Any]]) -> bool:
    try:
        await apply.apply_all(client, objects)
    except ApiError:
        return False
    return True


async def all_alive(lab: Lab, node: str) -> bool:
    """Whether the agent of this node runs, and takes all nodes for alive."""
    asking = [command("antctl"), "get", "memberlist", "-o", "json"]
    answer = await asyncio.to_thread(lab.run_on_node, node, asking, check=False)
    if answer.returncode:
        return False
    return [member["status"] for member in msgspec.json.decode(answer.stdout)] == ["Alive"] * len(NODES)


async def cable(lab: Lab, node: str, state: str) -> None:
    await asyncio.to_thread(lab.run_on_node, node, ["ip", "link", "set", "eth0", state])
