"""Start Pods on a chained Node without Antrea's plugin, as a cloud does on a new Node."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from agent.host.offload import disable_checksum_offload
from client.resources import AGENT_INFOS, PODS
from lab.inventory import LabPod
from tests.e2e.runner import Arena
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

NODE = "node-1"
AGENT = f"{NODE}/antrea-agent"


async def delete(arena: Arena, pods: list[LabPod]) -> None:
    async def are_gone() -> bool:
        left = await arena.lab.pods(arena.client, sorted({pod.namespace for pod in pods}), everything=True)
        return {pod.key for pod in left}.isdisjoint(pod.key for pod in pods)

    for pod in pods:
        await arena.client.delete(PODS.path(pod.name, pod.namespace))
    await eventually(are_gone, timeout=60 * arena.patience)


@asynccontextmanager
async def before_the_agent(arena: Arena) -> AsyncIterator[list[LabPod]]:
    """Recreate the arena's Pods on NODE with only the primary plugin. The agent starts at the end."""
    lab, kubelet = arena.lab, f"{NODE}/kubelet"
    path = lab.directory.node(NODE).kubelet / "config.json"
    original = path.read_text()

    async def restart_kubelet(config: str) -> None:
        await asyncio.to_thread(lab.stop_process, kubelet)
        path.write_text(config)
        await asyncio.to_thread(lab.start_process, kubelet)

    await delete(arena, [pod for pod in arena.pods if pod.node == NODE])
    config = json.loads(original)
    chain = json.loads(config["cni_config"])
    chain["plugins"].pop()
    await asyncio.to_thread(lab.stop_process, AGENT)
    try:
        await restart_kubelet(json.dumps(config | {"cni_config": json.dumps(chain)}))
        await arena.prepare(lab.directory.nodes())
        early = [pod for pod in arena.pods if pod.node == NODE]
        for pod in early:  # the other Node's userspace datapath needs checksums
            with inside(pod.netns):
                disable_checksum_offload("eth0")
        yield early
    finally:
        await restart_kubelet(original)
        await asyncio.to_thread(lab.start_process, AGENT)


async def protection(arena: Arena) -> dict[str, str]:
    """Return NODE's condition PodsProtected."""
    info = json.loads(await arena.client.get(AGENT_INFOS.path(NODE)))
    return next((each for each in info["agentConditions"] if each["type"] == "PodsProtected"), {})


def ports(arena: Arena) -> set[str]:
    """Return the names of the Pods' ports on NODE."""
    listed = arena.lab.run_on_node(NODE, ["ovs-vsctl", "list-ports", "br-int"]).stdout.split()
    return {name for name in listed if name.startswith("veth")}


@contextmanager
def connection(source: LabPod, destination: LabPod, version: int) -> Iterator[list[socket.socket]]:
    """Yield the client's and the server's socket of a TCP connection."""
    family = socket.AF_INET6 if version == 6 else socket.AF_INET
    with inside(destination.netns):
        listener = socket.create_server((str(destination.ip(version)), 0), family=family)
    with inside(source.netns):
        client = socket.socket(family)
    with listener, client:
        client.settimeout(stretched(20))
        client.connect(listener.getsockname())
        with listener.accept()[0] as server:
            server.settimeout(stretched(20))
            yield [client, server]


def exchange(ends: list[socket.socket]) -> None:
    for sender, receiver in (ends, reversed(ends)):
        sender.sendall(b"x")
        assert receiver.recv(1) == b"x"
