"""What a restart may cost: of an agent or the controller nothing, of ovs-vswitchd a short silence.

Conversations of 200 messages a second run between pods of one node and of two, over TCP and UDP, while
processes are killed. How much the agent sends to OVS is read from vswitchd's own log of what it receives.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.datapath.pipeline import conntrack, retired_counters
from agent.datapath.pipeline.snapshot_file import SnapshotFile
from client.resources import SERVICES
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.layer7lab import connect
from tests.e2e.policysets import Operation
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_faults import POLICIES, policy
from tests.support.lab import running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import API_ERRORS, eventually, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

ECHO = str(Path(__file__).with_name("echo.py"))
PORT = 9000
MODS = re.compile(r"received: OFPT_(?:FLOW_MOD|GROUP_MOD|METER_MOD|BUNDLE_ADD_MESSAGE.*\n.*\n).*")
ADDS_ENTRY = re.compile(r"\): ADD priority=\d+,ip .*goto_table")  # in table 0
SERVER, NEIGHBOUR, STRANGER = "x/a", "x/c", "y/c"  # on node 1, node 1 and node 2


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("restarts") as made:
        yield made


@asynccontextmanager
async def arena(lab: Lab, more: list[Operation]) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        for operation in [*POLICIES, *more]:
            await made.operate(operation)
        assert await made.disagreements([("TCP", 80)]) == []
        yield made


def talk_policy() -> Operation:
    """Everyone may talk to x/a on the echo port; x/a may start nothing, so only its answers get out."""
    ports = [{"protocol": "TCP", "port": PORT}, {"protocol": "UDP", "port": PORT}]
    return policy(
        "x",
        "echo",
        podSelector={"matchLabels": {"pod": "a"}},
        policyTypes=["Ingress", "Egress"],
        ingress=[{"from": [{"namespaceSelector": {}}], "ports": ports}],
    )


class Conversation:
    def __init__(self, source: LabPod, protocol: str, host: str) -> None:
        assert source.netns is not None
        self.name = f"{source.key} {protocol}"
        self._process = subprocess.Popen(
            ["nsenter", f"--net={source.netns}", sys.executable, ECHO, "talk", protocol, host, str(PORT)],
            # Queues must hold what is sent while somebody waits for a processor, and TCP backs off meanwhile.
            env={
                "ECHO_INTERVAL": str(stretched(0.005)),
                "ECHO_PATIENCE": str(45 if protocol == "tcp" else 10),
                **os.environ,
            },
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "talking\n", f"{self.name} could not begin"

    def counts(self) -> tuple[int, int]:
        """Return the numbers of sent and echoed messages so far."""
        assert self._process.stdout is not None
        print(file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line[:1].isdigit(), f"{self.name} has ended: {line}"
        sent, echoed = map(int, line.split())
        return sent, echoed

    def end(self) -> dict[str, float]:
        output, _ = self._process.communicate("", timeout=stretched(60))
        return dict(json.loads(output))

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()


def wait_for_echoes(talking: list[Conversation], count: int, timeout: float = 30) -> None:
    """Wait until each conversation has received ``count`` more echoes."""
    targets = [(each, each.counts()[1] + count) for each in talking]
    wait_until(
        lambda: [each.name for each, target in targets if each.counts()[1] < target],
        "no conversation is stalled",
        equals=[],
        timeout=timeout,
    )


@contextmanager
def conversations(made: Arena) -> Iterator[list[Conversation]]:
    pods = {pod.key: pod for pod in made.pods}
    server = pods[SERVER]
    assert server.netns is not None
    echo = subprocess.Popen(
        ["nsenter", f"--net={server.netns}", sys.executable, ECHO, "serve", str(PORT)],
        stdout=subprocess.PIPE,
        text=True,
    )
    talking: list[Conversation] = []
    try:
        assert echo.stdout is not None
        assert echo.stdout.readline() == "ready\n"
        host = server.ip(4)
        assert host is not None
        for key in (NEIGHBOUR, STRANGER):
            for protocol in ("tcp", "udp"):
                talking.append(Conversation(pods[key], protocol, host))
        wait_for_echoes(talking, 10)
        yield talking
    finally:
        for each in talking:
            each.kill()
        echo.kill()
        echo.wait()


def received_mods(lab: Lab, node: str) -> list[str]:
    """The modifications that vswitchd has received since its log was asked to list messages."""
    log = lab.directory.node(node).log / "ovs-vswitchd.log"
    return MODS.findall(log.read_text(errors="replace"))


async def settled_mods(lab: Lab, node: str) -> list[str]:
    """Return ``received_mods`` once the agent has stopped sending.

    The counter flows of a deleted rule outlive it by up to two delays, also into the next test.
    """
    mods = None
    while mods != (mods := received_mods(lab, node)):
        await asyncio.sleep(2 * retired_counters.DELAY + stretched(0.5))
    return mods


async def wait_until_flows_settle(lab: Lab, node: str) -> None:
    """Wait until earlier changes have reached the node, including the late removal of counter flows."""
    dump, flows = ["ovs-ofctl", "-O", "OpenFlow15", "--no-stats", "dump-flows", "br-int"], None
    while flows != (flows := set(lab.run_on_node(node, dump).stdout.splitlines())):
        await asyncio.sleep(2 * retired_counters.DELAY + stretched(0.5))


def list_messages(lab: Lab, node: str) -> None:
    """Make vswitchd write down every OpenFlow message that it receives, without a limit on their rate."""
    for command in (["vlog/disable-rate-limit", "vconn"], ["vlog/set", "vconn:console:dbg"]):
        lab.run_on_node(node, ["ovs-appctl", *command])


def wait_until_connections_are_known(lab: Lab, node: str) -> None:
    """Wait until the agent's snapshot has the present connections, or they have gone."""

    def present() -> set[conntrack.Connection]:
        return set(conntrack.parse(lab.run_on_node(node, ["ovs-appctl", "dpctl/dump-conntrack"]).stdout))

    file, wanted = SnapshotFile(lab.directory.node(node).run), present()
    wait_until(lambda: wanted & present() <= set(file.load()), f"the agent of {node} takes a snapshot")


def wait_until_up(lab: Lab, process: str, restarts: int, timeout: float = 15.0) -> None:
    def restarted() -> bool:
        row = lab.process(process)
        return row["state"] == "running" and int(row["restarts"]) > restarts

    wait_until(restarted, lambda: lab.process(process), timeout=timeout, interval=0.05)


def kill_and_wait(lab: Lab, process: str) -> None:
    before = int(lab.process(process)["restarts"])
    lab.kill(process)
    wait_until_up(lab, process, before)


async def test_killed_agents_and_controllers_cost_no_packet_and_send_nothing(lab: Lab) -> None:
    async with arena(lab, [talk_policy()]) as made:
        node = lab.directory.nodes()[0]
        list_messages(lab, node)

        def faults() -> list[tuple[str, dict[str, float]]]:
            with conversations(made) as talking:
                for _ in range(3):
                    kill_and_wait(lab, f"{node}/antrea-agent")
                    time.sleep(2.0)
                    kill_and_wait(lab, "antrea-controller")
                    time.sleep(2.0)
                return [(each.name, each.end()) for each in talking]

        before = await settled_mods(lab, node)
        for name, found in await asyncio.to_thread(faults):
            assert found["echoed"] == found["sent"], f"{name} lost messages: {found}"
        assert received_mods(lab, node) == before, "a restart with nothing changed sent modifications to OVS"

        # The count can fail: a policy that is new does send something.
        await made.operate(policy("x", "another", podSelector={}, policyTypes=["Egress"]))
        assert await made.disagreements([("TCP", 80)]) == []
        assert len(received_mods(lab, node)) > len(before)


async def test_a_killed_vswitchd_ends_no_allowed_connection(lab: Lab) -> None:
    async with arena(lab, [talk_policy()]) as made:
        node = lab.directory.nodes()[0]

        def faults() -> list[tuple[str, dict[str, float]]]:
            with conversations(made) as talking:
                for _ in range(3):
                    time.sleep(2.0)  # of talk between two silences
                    wait_until_connections_are_known(lab, node)
                    kill_and_wait(lab, f"{node}/ovs-vswitchd")
                    wait_for_echoes([each for each in talking if each.name.endswith("udp")], 100)
                time.sleep(3.0)
                return [(each.name, each.end()) for each in talking]

        for name, found in await asyncio.to_thread(faults):
            if name.endswith("tcp"):
                assert found["echoed"] == found["sent"], f"{name} broke: {found}"
            else:
                assert found["echoed"] > found["sent"] / stretched(2), f"{name} did not go on: {found}"


async def test_connections_survive_a_restart_of_both_the_agent_and_vswitchd(lab: Lab) -> None:
    """The policy that allowed the connections is deleted, so only their conntrack entries let them pass."""
    async with arena(lab, [talk_policy()]) as made:
        node = lab.directory.nodes()[0]
        with conversations(made) as talking:
            selector = {"matchLabels": {"pod": "a"}}
            await made.operate(policy("x", "echo", podSelector=selector, policyTypes=["Ingress", "Egress"]))
            await wait_until_flows_settle(lab, node)
            wait_until_connections_are_known(lab, node)
            lab.stop_process(f"{node}/antrea-agent")
            try:
                kill_and_wait(lab, f"{node}/ovs-vswitchd")
            finally:
                lab.start_process(f"{node}/antrea-agent")
            wait_for_echoes([each for each in talking if each.name.endswith("tcp")], 100, timeout=90)
        assert await made.disagreements([("TCP", 80)]) == []


async def test_a_restored_service_connection_waits_for_the_flows_to_other_nodes(lab: Lab) -> None:
    """The Kubernetes API is frozen, so the client sends before the new agent knows the other Node."""
    async with arena(lab, [talk_policy()]) as made:
        pods = {pod.key: pod for pod in made.pods}
        spec = {"selector": {"pod": "a"}, "ports": [{"port": PORT}]}
        created = await made.client.create(
            SERVICES.path(namespace="x"), {"metadata": {"name": "echo"}, "spec": spec}
        )

        def shows(command: str, text: str) -> bool:
            return text in lab.run_on_node("node-2", command.split(), check=False).stdout

        flows, address = "ovs-ofctl -O OpenFlow15 dump-flows br-int", json.loads(created)["spec"]["clusterIP"]
        await eventually(
            lambda: shows(flows, f"nat(dst={pods[SERVER].ip(4)}:{PORT})"),
            "the endpoint",
            timeout=120,
            ignoring=API_ERRORS,
        )
        with inside(pods[SERVER].netns):
            listener = socket.create_server(("", PORT))
        with listener, connect(pods[STRANGER], address, PORT, 180) as client, listener.accept()[0] as server:
            server.settimeout(180)
            wait_until_connections_are_known(lab, "node-2")
            lab.stop_process("node-2/antrea-agent")
            kill_and_wait(lab, "node-2/ovs-vswitchd")
            lab.kill("api", "SIGSTOP")
            try:
                lab.start_process("node-2/antrea-agent")
                await eventually(
                    lambda: shows(flows, "goto_table"),
                    "the agent's first flows",
                    timeout=120,
                    ignoring=API_ERRORS,
                )
                client.sendall(b"?")
                await asyncio.sleep(2)
            finally:
                lab.kill("api", "SIGCONT")
            assert server.recv(1) == b"?"
            server.sendall(b"!")
            assert client.recv(1) == b"!"
        await made.client.request("DELETE", SERVICES.path("echo", "x"))


async def test_renumbered_tables_get_node_and_service_flows_in_the_first_bundle(lab: Lab) -> None:
    """Without them, packets take a detour through the gateway, which breaks Service connections for good."""
    node = lab.directory.node("node-1")
    log, original = node.log / "ovs-vswitchd.log", node.agent_config.read_text()
    settings = yaml.safe_load(original)
    settings["featureGates"]["TrafficControl"] = True  # adds a table in the middle of the pipeline
    async with arena(lab, []) as made:  # shows that the agents have installed their flows
        service = (await made.client.request("GET", SERVICES.path("kubernetes", "default"))).json()
    list_messages(lab, node.name)
    tables = ["ovs-ofctl", "-O", "OpenFlow15", "--names", "--no-stats", "dump-flows", "br-int"]
    for config in (yaml.safe_dump(settings), original):
        lab.stop_process("node-1/antrea-agent")
        node.agent_config.write_text(config)
        start = log.stat().st_size
        lab.start_process("node-1/antrea-agent")
        # The agent names the tables after its first bundle.
        await eventually(
            lambda: "TrafficControl" in lab.run_on_node(node.name, tables).stdout,
            equals=config != original,
            interval=1,
        )
        bundles = log.read_bytes()[start:].decode().split("type=COMMIT_REQUEST")
        added = re.findall(
            r"\): ADD .*nw_dst=([\d./]+)", next(each for each in bundles if ADDS_ENTRY.search(each))
        )
        assert {"10.10.2.0/24", service["spec"]["clusterIP"]} <= set(added)


async def test_every_process_ends_within_five_seconds_of_sigterm(lab: Lab) -> None:
    async with arena(lab, []) as made:
        node = lab.directory.nodes()[0]

        def stop_all() -> dict[str, float]:
            found = {}
            for process in (f"{node}/antrea-agent", f"{node}/kubelet", "antrea-controller", "api"):
                found[process] = lab.stop_process(process, grace=100.0)
                lab.start_process(process)
            return found

        seconds: dict[str, Any] = await asyncio.to_thread(stop_all)
        # start_process does not wait, and four simultaneous starts can outlast a request's timeout.
        await eventually(
            lambda: made.client.get("/apis/controlplane.antrea.io/v1beta2/networkpolicies"),
            "the API and the controller serve again",
            timeout=120,
            ignoring=API_ERRORS,
        )
        assert {name: spent for name, spent in seconds.items() if spent >= min(stretched(5), 90)} == {}
        assert await made.disagreements([("TCP", 80)]) == []
