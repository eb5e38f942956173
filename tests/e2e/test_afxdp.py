"""Who gets an AF_XDP port on node-1, and what happens when none can be had.

test_acceleration.py has the features that must work through such ports. The Pod ``one`` accepts only
``client``, and ``stranger`` sends to it throughout.
"""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.datapath.uplink import KERNEL_END
from agent.datapath.uplink import PORT as UPLINK
from agent.features.afxdp.feature import COMPONENT, EVENT_REASON
from agent.features.afxdp.requests import ANNOTATION
from client.resources import GROUP_EVENTS, PACKET_CAPTURES, PODS
from lab.handle import Lab
from lab.probing import Outcome, Prober
from tests.e2e.test_port_repair import NODE, POLICY, Bed
from tests.support.findings import published
from tests.support.lab import running_lab
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SWITCH = f"{NODE}/ovs-vswitchd"
# Binds an AF_XDP socket to the first queue of each device, which Open vSwitch then cannot have.
OCCUPY_QUEUES = """
import ctypes, mmap, socket, struct, sys
kept = []
for device in sys.argv[1:]:
    sock, memory = socket.socket(44, socket.SOCK_RAW), mmap.mmap(-1, 4096)
    address = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    sock.setsockopt(283, 4, struct.pack("QQII", address, 4096, 4096, 0))
    for ring in (2, 5, 6):
        sock.setsockopt(283, ring, 1)
    target = struct.pack("HHIII", 44, 0, socket.if_nametoindex(device), 0, 0)
    assert ctypes.CDLL(None).bind(sock.fileno(), target, len(target)) == 0
    kept.append((sock, memory))
print("bound", flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def lab(image_ovs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    config = tmp_path_factory.mktemp("afxdp") / "antrea-agent.conf"
    config.write_text("afxdpMaxPods: 1\n")
    gates = {"PacketCapture": True}
    with running_lab(
        "afxdp", family="dual", acceleration="afxdp", agent_config=config, feature_gates=gates
    ) as running:
        yield running


class Node(Bed):
    async def ask(self, pod: str, value: str | None = "true") -> None:
        patch = {"metadata": {"annotations": {ANNOTATION: value}}}
        await self.client.patch(PODS.path(pod, "default"), patch)

    async def has_afxdp(self, *expected: str) -> None:
        """Wait until exactly these Pods and the uplink have an open AF_XDP port, and an XDP program."""

        async def found() -> list[list[str]]:
            ports = [
                line.split()[0]
                for line in (await self.run("ovs-appctl dpif/show")).splitlines()
                if "(afxdp" in line
            ]
            links = [link["ifname"] for link in json.loads(await self.run("ip -json link")) if "xdp" in link]
            return [
                sorted(name if name == UPLINK else name.split("-")[0] for name in each)
                for each in (ports, links)
            ]

        await eventually(found, equals=[sorted(expected)] * 2, ignoring=subprocess.CalledProcessError)

    async def has_event(self, pod: str, text: str) -> None:
        async def notes() -> str:
            events = json.loads(await self.client.get(GROUP_EVENTS.path(namespace="default")))["items"]
            own = [
                each for each in events if (each["reason"], each["regarding"]["name"]) == (EVENT_REASON, pod)
            ]
            return " ".join(each["note"] for each in own)

        async def is_there() -> bool:
            return text in await notes()

        await eventually(is_there, f"{pod} has an Event with {text!r}")

    async def has_finding(self, text: str) -> None:
        async def is_there() -> bool:
            return any(text in cause for _, cause in await published(self.lab, NODE, COMPONENT))

        await eventually(is_there, f"the Node reports {text!r}", interval=0.5)

    async def program(self) -> str:
        """Return the ID of the XDP program of ``one``, which changes whenever its port is reopened."""
        return str(json.loads(await self.run("ip -json link show dev {port}"))[0]["xdp"]["prog"]["id"])

    def host_ignores_pod(self) -> None:
        with inside(self.namespace(NODE)), socket.socket(type=socket.SOCK_DGRAM) as receiver:
            receiver.bind(("", 0))
            receiver.settimeout(0.3)
            with inside(self.namespace("one")), socket.socket(type=socket.SOCK_DGRAM) as sender:
                sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
                sender.sendto(b"?", ("255.255.255.255", receiver.getsockname()[1]))
            with pytest.raises(TimeoutError):
                receiver.recv(1)

    def configure(self, **settings: Any) -> None:
        path = self.lab.directory.node(NODE).agent_config
        path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | settings))


@pytest.fixture
async def node(lab: Lab) -> AsyncIterator[Node]:
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = Node(lab, client, prober)
            await made.prepare()
            await made.ask("client", None)
            await made.ask("one")
            await made.has_afxdp(UPLINK, "one")
            async with made.given(POLICY):
                await made.expect("stranger", [made.pods["one"].ip(4)], {Outcome.TIMEOUT.value}, times=1)
                async with made.stranger_stays_out():
                    yield made


async def test_tunnel_packets_use_the_uplink(node: Node) -> None:
    async def packets() -> list[int]:
        (link,) = json.loads(await node.run(f"ip -json -stats link show dev {KERNEL_END}"))
        return [link["stats64"][direction]["packets"] for direction in ("rx", "tx")]

    before = await packets()
    await node.expect("client", node.pods["two"].ips, {"two"}, times=10)
    assert all(now >= earlier + 40 for earlier, now in zip(before, await packets(), strict=True))
    await node.works()
    assert await node.run("ovs-vsctl get Open_vSwitch . other_config") in (
        '{pmd-sleep-max="500"}',
        '{pmd-maxsleep="500"}',
    )


async def test_waiting_pod_works_and_gets_the_freed_place(node: Node) -> None:
    number = await node.run("ovs-vsctl get Interface {port} ofport")
    await node.ask("client")
    await node.has_event("client", "the Node has reached its limit, afxdpMaxPods: 1. Raise the limit")
    await node.has_afxdp(UPLINK, "one")
    await node.works()
    await node.ask("one", "yes")
    await node.has_event("one", 'is neither "true" nor "false". Correct its value.')
    await node.has_afxdp(UPLINK, "client")
    await node.works()
    assert await node.run("ovs-vsctl get Interface {port} ofport") == number


async def test_pod_keeps_its_port_through_restarts(node: Node) -> None:
    await node.ask("client")
    program = await node.program()
    async with node.agent_down():
        pass
    await node.works()
    assert await node.program() == program
    await asyncio.to_thread(node.lab.kill, SWITCH)
    await node.works()
    await node.has_afxdp(UPLINK, "one")


async def test_repaired_ports_get_afxdp_again(node: Node) -> None:
    await node.run(f"ip link delete {UPLINK}; ovs-vsctl del-port {{port}}")
    await node.has_afxdp(UPLINK, "one")
    await node.works()


async def test_capture_sees_both_directions(node: Node) -> None:
    ends = {
        side: {"pod": {"namespace": "default", "name": name}}
        for side, name in (("source", "one"), ("destination", "client"))
    }
    spec = {**ends, "direction": "Both", "timeout": 300, "captureConfig": {"firstN": {"number": 2}}}
    capture = {
        "apiVersion": PACKET_CAPTURES.api_version,
        "kind": "PacketCapture",
        "metadata": {"name": "xdp"},
        "spec": spec,
    }

    async def status() -> dict[str, Any]:
        return dict(json.loads(await node.client.get(PACKET_CAPTURES.path("xdp"))).get("status", {}))

    async def has_started() -> bool:
        return "Progressing" in str(await status())

    async def captured() -> int:
        return int((await status()).get("numberCaptured", 0))

    async with node.given(capture):
        await eventually(has_started)
        with inside(node.namespace("one")), socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.sendto(b"?\n", (node.pods["client"].ip(4), 80))
        await eventually(captured, equals=2)


async def test_large_mtu_on_any_port_turns_afxdp_off(node: Node) -> None:
    other = await node.run("ovs-vsctl list-ports br-int | grep ^client-")
    await node.run(f"ovs-vsctl set Interface {other} mtu_request=9000")
    await node.has_afxdp()
    await node.has_event("one", f"an MTU of at most 3500 on all of the Node's ports, and {other} has 9000")
    await node.works()
    await node.run(f"ovs-vsctl set Interface {other} mtu_request=1450")


async def test_refused_ports_work_as_ordinary_ones(node: Node) -> None:
    """The agent starts after ovs-vswitchd was killed, and has then failed to open both ports."""
    occupy = [
        "nsenter",
        f"--net={node.namespace(NODE)}",
        sys.executable,
        "-c",
        OCCUPY_QUEUES,
        UPLINK,
        node.port,
    ]
    async with node.agent_down():
        await asyncio.to_thread(node.lab.stop_process, SWITCH, grace=0)
        assert await node.program()  # it has no socket, and passes frames to the kernel
        await asyncio.to_thread(node.host_ignores_pod)
        other = await asyncio.create_subprocess_exec(*occupy, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert await other.stdout.readline() == b"bound\n"
        await asyncio.to_thread(node.lab.start_process, SWITCH)
        await eventually(lambda: node.run("ovs-vsctl get Interface {port} ofport"), equals="-1")
    try:
        await node.has_event("one", "Open vSwitch or the kernel refused it")
        await node.has_finding(
            f"The uplink {UPLINK} does not use AF_XDP: Open vSwitch or the kernel refused it"
        )
        await node.has_afxdp()
        await node.works()
    finally:
        await other.communicate(b"")
    await asyncio.to_thread(node.lab.kill, SWITCH)
    await node.has_afxdp(UPLINK, "one")


async def test_turning_the_mode_off_leaves_nothing(node: Node) -> None:
    async with node.agent_down():
        node.configure(ovsAcceleration="none")
    await node.has_afxdp()
    await node.has_event("one", "the Node does not run with ovsAcceleration: afxdp")
    await node.works()
    await eventually(lambda: node.run(f"(ip link; ovs-vsctl show) | grep -c {UPLINK} || true"), equals="0")
    async with node.agent_down():
        node.configure(ovsAcceleration="afxdp")
