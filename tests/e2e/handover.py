"""Connections from Pods to the lab's external host, and an Egress that moves while they are open."""

from __future__ import annotations

import asyncio
import itertools
import json
import select
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any

from agent.features.egress.handover.copies import Copies
from agent.net.wellknown import GOSSIP_PORT
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, GROUP_EVENTS
from lab import apply, pods
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.flowlab import outside
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

TIMEOUT = 120.0
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
Pair = tuple[socket.socket, socket.socket]  # the Pod's end and the server's


def deliver(sender: socket.socket, receiver: socket.socket) -> None:
    """Send a message and wait until it arrives. A datagram is repeated, but never prompted by a reply."""
    message, deadline = time.monotonic_ns().to_bytes(8), time.monotonic() + TIMEOUT
    receiver.settimeout(TIMEOUT if sender.type == TCP else 0.5)
    while time.monotonic() < deadline:
        sender.sendall(message)
        with suppress(TimeoutError):
            while (received := receiver.recv(8)) != message:
                assert received, f"{receiver} was closed"
            return
    raise AssertionError(f"nothing arrives from {sender}")


@contextmanager
def keeping_busy(pairs: Sequence[Pair]) -> Iterator[None]:
    """Exchange messages on the connections throughout the context, and fail if one of them breaks."""
    done = threading.Event()

    def exchange() -> None:
        while not done.wait(0.05):
            for client, server in list(pairs):
                deliver(server, client)
                deliver(client, server)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(exchange)
        try:
            yield
        finally:
            done.set()
        running.result()


class MovingEgress(ExitStack):
    """One Egress for each address, all from one pool, with a selected Pod on every node."""

    def __init__(self, lab: Lab, name: str, addresses: Sequence[str]) -> None:
        super().__init__()
        self.lab, self.name, self.addresses = lab, name, addresses
        self.egresses = [f"{name}-{index}" for index in range(len(addresses))]
        self.pods: list[LabPod] = []

    def call(self, request: Callable[[Any], Any]) -> Any:
        async def run() -> Any:
            async with self.lab.client() as client:
                return await request(client)

        return asyncio.run(run())

    def create(self, node: str, subnet: dict[str, Any] | None = None, **spec: Any) -> None:
        """Create the objects, and wait until all Pods leave through ``node``."""
        labels, nodes = {"app": self.name}, self.lab.directory.nodes()
        keys = [f"default/{self.name}-{each}" for each in nodes]
        pool = {"ipRanges": [{"start": ip, "end": ip} for ip in self.addresses], **selecting(node)}
        spec |= {"appliedTo": {"podSelector": {"matchLabels": labels}}, "externalIPPool": self.name}
        documents = [
            document("ExternalIPPool", self.name, pool | ({"subnetInfo": subnet} if subnet else {})),
            *(pods.pod(key, labels, node=each) for key, each in zip(keys, nodes, strict=True)),
        ]
        self.apply(documents)
        self.pods = self.call(lambda client: self.lab.wait_pods_ready(client, keys, TIMEOUT))
        for name, ip in zip(self.egresses, self.addresses, strict=True):
            self.apply([document("Egress", name, spec | {"egressIP": ip})])
        self.wait_at(node)
        wait_until(
            lambda: all(_leaves_as(pod, ip) for pod in self.pods for ip in self.addresses), timeout=120
        )

    def apply(self, documents: Sequence[dict[str, Any]]) -> None:
        self.call(lambda client: apply.apply_all(client, documents))
        for document in documents:
            self.callback(self.call, lambda client, each=document: apply.Applier(client).delete(each))

    def select(self, *nodes: str) -> None:
        self.call(lambda client: client.patch(EXTERNAL_IP_POOLS.path(self.name), {"spec": selecting(*nodes)}))

    def move_to(self, node: str) -> None:
        self.select(node)
        self.wait_at(node)

    @contextmanager
    def copying(self, old: str, new: str) -> Iterator[None]:
        """Start a move, and hold up its first page of connections, which must fill a packet."""
        peer, nft = f"172.31.0.{new.removeprefix('node-')}", partial(self._nft, old)
        rule = f"ip daddr {peer} tcp sport {GOSSIP_PORT} meta length > 1400 counter drop"
        nft(f"table ip held {{ chain pages {{ type filter hook output priority 0; {rule}; }}; }}")
        try:
            self.select(new)
            wait_until(lambda: "packets 0 " not in nft("list table ip held"), timeout=120)
            yield
        finally:
            nft("delete table ip held")

    def _nft(self, node: str, command: str) -> str:
        return self.lab.run_on_node(node, ["nft", command], TIMEOUT).stdout

    def get(self, path: str) -> Any:
        return json.loads(self.call(lambda client: client.get(path)))

    def owners(self) -> set[str]:
        return {self.get(EGRESSES.path(name)).get("status", {}).get("egressNode") for name in self.egresses}

    def holders(self) -> set[str]:
        """Return the nodes whose kernel has one of the addresses."""

        def has_one(node: str) -> bool:
            assigned = self.lab.run_on_node(node, ["ip", "-o", "address"], TIMEOUT).stdout
            return any(f" {ip}/" in assigned for ip in self.addresses)

        return set(filter(has_one, self.lab.directory.nodes()))

    def wait_at(self, node: str) -> None:
        """Wait until only this node has the addresses, and it has finished the handover."""
        wait_until(lambda: self.owners() == {node}, timeout=120)
        wait_until(lambda: self.holders() <= {node}, timeout=120)
        wait_until(lambda: "handover" not in self._nft(node, "list tables"), timeout=120)

    def is_copied(self, standby: str, pairs: Sequence[Pair]) -> bool:
        """Return whether the standby of the only address has stored these connections."""
        (address,) = self.addresses
        copies = Copies(self.lab.directory.node(standby).run / "egress-connections")
        copied = {
            (each.destination_port, each.egress_port) for each in copies.take(socket.inet_aton(address))
        }
        servers = [end for pair in pairs for end in pair if end.getpeername()[0] == address]
        return copied >= {(end.getsockname()[1], end.getpeername()[1]) for end in servers}

    def warnings(self, reason: str = "HandoverIncomplete") -> list[str]:
        return [
            event["note"]
            for event in self.get(GROUP_EVENTS.path())["items"]
            if event["reason"] == reason and event["regarding"]["name"] in self.egresses
        ]

    def connect(self, *kinds: int) -> list[Pair]:
        """Connect from every Pod through every address. The Pods share a port, so NAT has to change it."""
        pairs = []
        for address, kind in itertools.product(self.addresses, kinds or (TCP, UDP)):
            port = fresh_port()
            pairs += [self.connect_from(pod, _server(address)[1], kind, port) for pod in self.pods]
            assert {server.getpeername()[0] for _, server in pairs[-len(self.pods) :]} == {address}
        return pairs

    def connect_from(self, pod: LabPod, server_ip: str, kind: int, port: int) -> Pair:
        family, _ = _server(server_ip)
        with inside(pod.netns):
            client = self.enter_context(socket.socket(family, kind))
        with outside(self.lab):
            server = self.enter_context(socket.socket(family, kind))
        for end, ip in ((client, ""), (server, server_ip)):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            end.settimeout(TIMEOUT)
            end.bind((ip, port))
        if kind == TCP:
            with server as listener:
                listener.listen()
                client.connect((server_ip, port))
                server = self.enter_context(listener.accept()[0])
        else:
            client.connect((server_ip, port))
            wait_until(lambda: client.send(b"hello") and is_readable(server), timeout=120)
            server.connect(server.recvfrom(8)[1])
        deliver(server, client)
        return client, server

    @contextmanager
    def connections_survive(self) -> Iterator[None]:
        """Assert that busy and idle connections outlive the context, whichever side sends first."""
        busy, pod_first, server_first, closing = *(self.connect() for _ in range(3)), self.connect(TCP)
        with keeping_busy(busy):
            yield
        assert self.warnings() == []
        for first, second in (*map(reversed, busy), *pod_first, *map(reversed, server_first)):
            deliver(first, second)
            deliver(second, first)
        for client, server in closing:
            server.close()
            assert client.recv(1) == b""


def document(kind: str, name: str, spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def selecting(*nodes: str) -> dict[str, Any]:
    requirement = {"key": "kubernetes.io/hostname", "operator": "In", "values": list(nodes)}
    return {"nodeSelector": {"matchExpressions": [requirement]}}


def is_readable(sock: socket.socket) -> bool:
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(1000))


def _server(address: str) -> tuple[int, str]:
    return (socket.AF_INET6, OUTSIDE[6]) if ":" in address else (socket.AF_INET, OUTSIDE[4])


def _leaves_as(pod: LabPod, address: str) -> bool:
    family, server_ip = _server(address)
    with suppress(OSError), inside(pod.netns), socket.socket(family, UDP) as sock:
        sock.settimeout(2)
        sock.sendto(b"?\n", (server_ip, 80))
        return sock.recv(100).decode().strip() == address
    return False
