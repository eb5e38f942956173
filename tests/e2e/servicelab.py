"""A lab with Services: who asks from where, and who answers."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from client.rest import RestClient
from lab import pods
from lab.apply import Applier, Document
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from lab.probing import Outcome, Probe, Prober, Stream
from tests.e2e.test_restarts import ECHO, PORT, Conversation
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

PATIENCE = 30.0  # seconds for a change to be in force
SILENCE = (1.0, 8.0)  # seconds without an answer that count as lost, at first and at most
UNANSWERED = {Outcome.TIMEOUT.value, Outcome.MUTE.value}
MANY = 24  # connections: that all of them fall on one of two endpoints by chance is out of the question
BOTH = (("TCP", 80), ("UDP", 80))
PODS = {"one": "node-1", "two": "node-2", "client": "node-1", "stranger": "node-2"}

Answers = frozenset[str]


@dataclass(frozen=True)
class Service:
    """Where it is reached: at a ClusterIP of each family; TCP and UDP have a NodePort each, if any."""

    name: str
    ips: tuple[str, ...]
    node_ports: Mapping[str, int]
    document: Document


class ServiceLab:
    """Pods ``one`` and ``two`` (label app=web), ``client`` and ``stranger``; beside them ``node-1``,
    ``node-2`` and ``outside`` can ask as well."""

    def __init__(self, lab: Lab, client: RestClient, prober: Prober) -> None:
        self.lab = lab
        self.client = client
        self.pods: dict[str, LabPod] = {}
        self._prober = prober
        self._applier = Applier(client)

    async def prepare(self) -> None:
        """The pods that are missing are made."""
        for name, node in PODS.items():
            labels = {"app": "web" if name in ("one", "two") else name}
            await self._applier.apply(pods.pod(f"default/{name}", labels, BOTH, node=node))
        found = await self.lab.wait_pods_ready(self.client, [f"default/{name}" for name in PODS])
        self.pods = {pod.name: pod for pod in found}

    @asynccontextmanager
    async def given(self, *documents: Document) -> AsyncIterator[None]:
        """They are there inside of the block."""
        try:
            for document in documents:
                await self._applier.apply(document)
            yield
        finally:
            for document in reversed(documents):
                await self._applier.delete(document)

    @asynccontextmanager
    async def service(
        self, name: str, app: str = "web", annotations: Mapping[str, str] | None = None, **spec: Any
    ) -> AsyncIterator[Service]:
        """Port 80 of the pods with the label ``app``, over TCP and UDP, in both families."""
        ports = [{"name": protocol.lower(), "protocol": protocol, "port": 80} for protocol, _ in BOTH]
        spec = {"selector": {"app": app}, "ports": ports, "ipFamilyPolicy": "PreferDualStack", **spec}
        metadata = {"name": name, "annotations": dict(annotations or {})}
        document = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        async with self.given(document):
            yield await self.read(name)

    async def read(self, name: str) -> Service:
        document = (await self.client.request("GET", f"/api/v1/namespaces/default/services/{name}")).json()
        spec = document["spec"]
        ports = {port["protocol"]: port["nodePort"] for port in spec["ports"] if port.get("nodePort")}
        return Service(name, tuple(spec["clusterIPs"]), ports, document)

    # --- asking ---

    def namespace(self, who: str) -> str:
        if who == "outside":
            return str(netns.path_of(self.lab.directory.control_netns))
        if who in PODS:
            return str(self.pods[who].netns)
        return str(self.lab.node_netns(who))

    async def answers(
        self,
        who: str,
        ips: Iterable[str],
        port: int = 80,
        protocol: str = "TCP",
        times: int = MANY,
        silence: float = SILENCE[0],
    ) -> dict[str, Answers]:
        """By address: the names of the pods that answered ``times`` connections, or what became of them."""
        # All count their ports together: a pod that asks itself and its node look the same to that pod.
        probes = [Probe("all", self.namespace(who), ip, port, protocol) for ip in ips for _ in range(times)]
        found: dict[str, set[str]] = {}
        for result in await asyncio.to_thread(self._prober.probe_all, probes, silence):
            answer = result.answer.strip().removeprefix("default/")
            found.setdefault(result.probe.address, set()).add(
                answer if result.outcome is Outcome.ALLOWED else result.outcome.value
            )
        return {ip: frozenset(answers) for ip, answers in found.items()}

    async def expect(
        self,
        who: str,
        ips: Iterable[str],
        wanted: set[str],
        *,
        port: int = 80,
        protocol: str = "TCP",
        times: int = MANY,
    ) -> None:
        """At each address these answer and no others, once a change has arrived.

        A machine with too little time for all these connections would lose them for ever if each try gave up
        before the answers are there, and left its packets to the next one: the later ones wait longer."""
        ips, deadline = tuple(ips), time.monotonic() + stretched(PATIENCE)
        silence, most = SILENCE
        while True:
            found = await self.answers(who, ips, port, protocol, times, silence)
            if found == dict.fromkeys(ips, frozenset(wanted)):
                return
            if any(answers & UNANSWERED - wanted for answers in found.values()):
                silence = min(2 * silence, most)
            assert time.monotonic() < deadline, f"{who} asks at {protocol} {port}, wanted {wanted}: {found}"

    async def only_answer(self, who: str, ip: str) -> str:
        """Who answers all connections. What a client opens at once with its first one may go elsewhere: Open
        vSwitch takes up to half a second to see that there is a choice for it."""
        async with asyncio.timeout(stretched(PATIENCE)):
            while True:
                found = (await self.answers(who, [ip]))[ip]
                if len(found) == 1 and found <= PODS.keys():
                    return next(iter(found))

    def stream(self, who: str, ip: str) -> Stream:
        """A connection every 50 ms, until it is stopped."""
        return self._prober.stream(Probe("all", self.namespace(who), ip, 80), rate=20, timeout=stretched(1))

    @contextmanager
    def udp_clients(self, who: str, ip: str) -> Iterator[Callable[[], Awaitable[set[str]]]]:
        """Open many UDP sockets, and yield a function that sends one datagram from each.

        The function returns the names of the Pods that last answered each socket, with "" for no answer yet.
        """
        with ExitStack() as stack:
            with inside(self.namespace(who)):
                latest = {stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)): "" for _ in range(MANY)}

            async def ask() -> set[str]:
                for sock in latest:
                    sock.sendto(b"?\n", (ip, 80))
                    await asyncio.sleep(0.002)
                    with suppress(BlockingIOError):
                        while answer := sock.recv(100, socket.MSG_DONTWAIT):
                            latest[sock] = answer.decode().strip().removeprefix("default/")
                return set(latest.values())

            yield ask

    @asynccontextmanager
    async def new_agent(self, node: str) -> AsyncIterator[None]:
        """The agent that is started inside of the block is ready at its end."""
        log = self.lab.directory.node(node).log / "antrea-agent.log"
        end = log.stat().st_size
        yield
        await eventually(lambda: b" is ready" in log.read_bytes()[end:])

    # --- outside of the cluster ---

    @contextmanager
    def led_to_node_1(self, ip: str) -> Iterator[None]:
        """The world outside sends there what is for this address, as a load balancer's router would."""
        route = ["ip", "-n", self.lab.directory.control_netns, "route"]
        subprocess.run([*route, "replace", ip, "via", "172.31.0.1"], check=True)
        try:
            yield
        finally:
            subprocess.run([*route, "del", ip], check=True)

    async def known_as(
        self, client: str, server: str, ip: str, port: int, asked: int | None = None, question: bytes = b"?"
    ) -> str:
        """By which address the server, a pod at ``port``, knows a client that asks a Service, once
        the question has come back. ``asked``: the Service's port, if that is another one."""
        family = socket.AF_INET6 if ":" in ip else socket.AF_INET
        with inside(self.namespace(server)):
            listening = socket.socket(family, socket.SOCK_DGRAM)
        with inside(self.namespace(client)):
            asking = socket.socket(family, socket.SOCK_DGRAM)
        with listening, asking:
            listening.bind(("", port))
            asking.connect((ip, asked or port))
            for sock in (listening, asking):
                sock.setblocking(False)
            async with asyncio.timeout(stretched(PATIENCE)):
                while True:
                    with suppress(OSError):
                        asking.send(question)
                    await asyncio.sleep(0.05)
                    with suppress(OSError):
                        said, sender = listening.recvfrom(len(question) + 1)
                        listening.sendto(said, sender)
                        await asyncio.sleep(0.05)
                        assert asking.recv(len(question) + 1) == question
                        return str(sender[0])

    async def expect_http_status(self, ip: str, port: int, status: int) -> None:
        """Wait until the port is open and returns this status to a client outside the cluster."""
        await eventually(lambda: self.http_status(ip, port), equals=status, ignoring=ConnectionRefusedError)

    async def http_status(self, ip: str, port: int, path: str = "/") -> int:
        """What somebody outside is answered."""
        with inside(self.namespace("outside")):
            sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        with sock:
            sock.setblocking(False)
            async with asyncio.timeout(stretched(PATIENCE)):
                loop = asyncio.get_running_loop()
                await loop.sock_connect(sock, (ip, port))
                await loop.sock_sendall(sock, f"GET {path} HTTP/1.1\r\nHost: node\r\n\r\n".encode())
                return int((await loop.sock_recv(sock, 4096)).split()[1])


@contextmanager
def conversations(client: LabPod, server: LabPod, host: str) -> Iterator[list[Conversation]]:
    """One over TCP and one over UDP. The server is reached at ``host``."""
    command = ["nsenter", f"--net={server.netns}", sys.executable, ECHO, "serve", str(PORT)]
    echo = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    talking: list[Conversation] = []
    try:
        assert echo.stdout is not None
        assert echo.stdout.readline() == "ready\n"
        for protocol in ("tcp", "udp"):
            talking.append(Conversation(client, protocol, host))
        yield talking
    finally:
        for each in talking:
            each.kill()
        echo.kill()
        echo.wait()
