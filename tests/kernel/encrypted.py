"""A lab whose nodes encrypt, with somebody who listens between them."""

from __future__ import annotations

import asyncio
import os
import select
import socket
import struct
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPSConnection
from typing import Any

import msgspec
import yaml
from prometheus_client.parser import text_string_to_metric_families

from client.endpoint import tls_context
from client.resources import AGENT_INFOS
from lab import apply, pods
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns, topology
from runtime import yamlwriting
from tests.support.lab import command, running_lab
from tests.support.podnet import inside
from tests.support.waiting import wait_until

SECRET = b"for pods only. "
PATIENCE = 180.0  # seconds; agents start within them
UNKNOWN = ("10.10.99.2", "fd00:10:10:99::2")  # pods of a node that nobody has heard of
KINDS = {
    (socket.IPPROTO_ESP, 0): "ESP",
    (socket.IPPROTO_UDP, 4500): "ESP in UDP",
    (socket.IPPROTO_UDP, 51820): "WireGuard",
    (socket.IPPROTO_UDP, 6081): "readable",
    (socket.IPPROTO_UDP, 4789): "readable",
    (socket.IPPROTO_GRE, 0): "readable",
}
ETH_P_ALL, SOL_PACKET, ADD_MEMBERSHIP, PROMISCUOUS, STATISTICS, SO_RCVBUFFORCE = 3, 263, 1, 1, 6, 33


def kind_of(frame: bytes) -> str:
    if SECRET in frame:
        return "readable"
    if frame[12:14] == b"\x08\x00":
        protocol, payload, fragment = frame[23], frame[34:], bool(int.from_bytes(frame[20:22]) & 0x3FFF)
    elif frame[12:14] == b"\x86\xdd":
        protocol, payload, fragment = frame[20], frame[54:], frame[20] == socket.IPPROTO_FRAGMENT
    else:
        return "other"
    port = int.from_bytes(payload[2:4]) if protocol == socket.IPPROTO_UDP else 0
    ike = port == 4500 and payload[8:12] == bytes(4)
    return "fragment" if fragment else "other" if ike else KINDS.get((protocol, port), "other")


class Underlay:
    """Every frame of the switch between the nodes, from now on. The kernel keeps them until they are read."""

    def __init__(self, lab: Lab) -> None:
        with inside(str(netns.path_of(lab.directory.control_netns))):
            self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
            request = struct.pack("iHH8x", socket.if_nametoindex(topology.SWITCHES[0]), PROMISCUOUS, 0)
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 128 << 20)
        self.socket.setsockopt(SOL_PACKET, ADD_MEMBERSHIP, request)
        self.socket.bind((topology.SWITCHES[0], ETH_P_ALL))

    def seen(self) -> set[str]:
        """The kinds of pods' packets since the last call."""
        kinds = set()
        with suppress(BlockingIOError):
            while True:
                frame = self.socket.recv(65536, socket.MSG_DONTWAIT)
                if (kind := kind_of(frame)) == "readable" and kind not in kinds:
                    print("readable:", frame[:100].hex())
                kinds.add(kind)
        assert struct.unpack("II", self.socket.getsockopt(SOL_PACKET, STATISTICS, 8))[1] == 0, "frames missed"
        return kinds - {"other"}


def connect(pod: LabPod, address: str, kind: int = socket.SOCK_STREAM) -> socket.socket:
    with inside(pod.netns):
        made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    made.settimeout(PATIENCE)
    made.connect((address, 80))
    return made


def answers(connection: socket.socket) -> bool:
    """To a question that fills packets of the pod's whole MTU."""
    while select.select([connection], [], [], 0)[0]:
        assert connection.recv(65536), "the connection has ended"
    connection.sendall(SECRET * 200 + b"\n")
    return bool(connection.recv(65536))


def reaches(pod: LabPod, address: str) -> bool:
    with connect(pod, address, socket.SOCK_DGRAM) as asking, suppress(OSError):
        asking.send(SECRET)
        asking.settimeout(1.0)
        return bool(asking.recv(100))
    return False


@contextmanager
def talking(*ways: tuple[LabPod, str]) -> Iterator[None]:
    """Pods send the secret to these addresses all the time, whether it arrives or not."""
    end = threading.Event()
    with ExitStack() as stack:
        sockets = [stack.enter_context(connect(*way, socket.SOCK_DGRAM)) for way in ways]

        def talk() -> None:
            while not end.wait(0.1):
                for each in sockets:
                    with suppress(OSError):
                        each.send(SECRET)

        thread = threading.Thread(target=talk)
        thread.start()
        stack.callback(thread.join)
        stack.callback(end.set)
        yield


class Cluster:
    """Pod ``a`` is on node-1, ``b`` on node-2. ``underlay`` has listened since before they were made."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.underlay = lab, Underlay(lab)
        self._first = {
            n: yaml.safe_load(lab.directory.node(n).agent_config.read_text()) for n in lab.directory.nodes()
        }
        self.a, self.b = self.pods(a="node-1", b="node-2")

    def api(self, work: Callable[[Any], Any]) -> Any:
        async def run() -> Any:
            async with self.lab.client() as client:
                return await work(client)

        return asyncio.run(run())

    def get(self, path: str) -> Any:
        return msgspec.json.decode(self.api(lambda client: client.get(path)))

    def pods(self, **nodes: str) -> list[LabPod]:
        ports = (("TCP", 80), ("UDP", 80))
        documents = [pods.pod(name, {"app": "secret"}, ports, node) for name, node in nodes.items()]
        self.api(lambda client: apply.apply_all(client, documents))
        keys = [f"default/{name}" for name in nodes]
        ready = self.api(lambda client: self.lab.wait_pods_ready(client, keys, PATIENCE))
        return sorted(ready, key=lambda pod: pod.name)

    def run(self, node: str, line: str) -> str:
        return self.lab.run_on_node(node, line.split(), PATIENCE).stdout

    def log(self, node: str) -> str:
        return (self.lab.directory.node(node).log / "antrea-agent.log").read_text()

    def restart_agents(self, *nodes: str) -> None:
        def starts(node: str) -> int:
            return self.log(node).count(f"antrea-agent of node {node} is ready")

        before = {node: starts(node) for node in nodes}
        for node in nodes:
            self.lab.kill(f"{node}/antrea-agent")
        wait_until(lambda: all(starts(node) > before[node] for node in nodes), timeout=PATIENCE)

    def configure(self, *nodes: str, **settings: Any) -> None:
        """These agents, or all, run with the lab's first settings but for those given."""
        changed = []
        for node in nodes or self._first:
            path, wanted = self.lab.directory.node(node).agent_config, self._first[node] | settings
            if yaml.safe_load(path.read_text()) != wanted:
                path.write_text(yamlwriting.dump(wanted))
                changed.append(node)
        self.restart_agents(*changed)

    @contextmanager
    def agent_with_key(self, node: str, key: str) -> Iterator[subprocess.Popen[bytes]]:
        """In the place of the lab's."""
        lab, files = self.lab, self.lab.directory.node(node)
        lab.stop_process(f"{node}/antrea-agent")
        argv = ["nsenter", f"--net={lab.node_netns(node)}", command("antrea-agent")]
        argv += ["--config", str(files.agent_config), "--log_dir", str(files.log)]
        with open(files.log / "antrea-agent.log", "ab") as log:
            agent = subprocess.Popen(argv, stderr=log, env={**os.environ, "ANTREA_IPSEC_PSK": key})
        try:
            yield agent
        finally:
            agent.kill()
            agent.wait()
            lab.start_process(f"{node}/antrea-agent")

    def condition(self, node: str) -> str:
        for each in self.get(AGENT_INFOS.path(node)).get("agentConditions", ()):
            if each["type"] == "TrafficEncrypted":
                return "{status} {reason} {message}".format(**each)
        return ""

    def reports(self, node: str, words: str) -> None:
        wait_until(lambda: words in self.condition(node), lambda: self.condition(node), timeout=PATIENCE)

    def metric(self, node: str, name: str, /, **labels: str) -> float:
        """The sum of the samples with these labels; 0 while the agent does not answer."""
        token = (self.lab.directory.node(node).run / "apiserver" / "loopback-client-token").read_text()
        connection = HTTPSConnection("127.0.0.1", 10350, context=tls_context(insecure=True), timeout=PATIENCE)
        text = ""
        with inside(str(self.lab.node_netns(node))), closing(connection), suppress(ConnectionError):
            connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
            text = connection.getresponse().read().decode()
        lines = "".join(line for line in text.splitlines(True) if line.startswith(f"antrea_agent_{name}"))
        samples = (sample for family in text_string_to_metric_families(lines) for sample in family.samples)
        return sum(sample.value for sample in samples if labels.items() <= sample.labels.items())

    def dropped(self, node: str, reason: str) -> float:
        return self.metric(node, "encryption_dropped_packets_total", reason=reason)

    def established(self) -> None:
        """Both agents say so, and packets of all families pass."""
        wait_until(
            lambda: (
                self.metric("node-1", "encryption_peer_up", node="node-2")
                and self.metric("node-2", "encryption_peer_up", node="node-1")
                and all(reaches(self.a, address) for address in self.b.ips)
            ),
            lambda: [self.condition(node) for node in self._first],
            timeout=PATIENCE,
        )


@contextmanager
def cluster(encryption: str, family: str, **options: Any) -> Iterator[Cluster]:
    """Whose pods talk to one another, and to ``UNKNOWN``, for as long as it lives."""
    with running_lab("secret", family=family, datapath="kernel", encryption=encryption, **options) as lab:
        made = Cluster(lab)
        unknown = [(made.b, UNKNOWN[":" in address]) for address in made.b.ips]
        with made.underlay.socket, talking((made.a, made.b.ips[0]), (made.b, made.a.ips[-1]), *unknown):
            yield made
