"""Send datagrams between all sandboxes, from the end of CNI ADD until CNI DEL removes them.

Sandboxes come from the kubelets' records, because a Pod has a network before and after the API says so.
Each round has a new source port, so that every datagram opens a connection. A datagram names its sender, so
a reused address cannot confuse the check.
"""

from __future__ import annotations

import json
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import permutations
from typing import NamedTuple

from lab.nodes import netns
from tests.podchurn.policies import PORTS, is_allowed

MIN_INTERVAL = 0.04  # seconds between rounds
PROCESSOR_SHARE = 0.2  # a slow machine has fewer rounds
SOURCE_PORTS = range(10_000, 60_000)


@dataclass(frozen=True)
class Pod:
    uid: str
    name: str
    node: str
    role: str

    def __str__(self):
        return f"{self.name} ({self.role} on {self.node})"


class Path(NamedTuple):
    source: Pod
    destination: Pod
    port: int
    family: socket.AddressFamily

    @property
    def allowed(self):
        return is_allowed(self.source.role, self.destination.role, self.port)

    def __str__(self):
        return f"{self.source} to {self.destination}, port {self.port}, {self.family.name}"


@dataclass
class Sandbox:
    container: str
    netns: str
    addresses: dict[socket.AddressFamily, str]
    since: float = field(default_factory=time.monotonic)
    listeners: dict[tuple[int, socket.AddressFamily], socket.socket] = field(default_factory=dict)

    def close(self):
        for each in self.listeners.values():
            each.close()


class Mesh:
    """Every round probes all denied paths, and the allowed ones that are new or in ``awaited``.

    The attributes are read by the test's thread, and replaced or extended by the mesh's.
    """

    def __init__(self, lab):
        self._records = [lab.directory.node(node).kubelet / "sandboxes" for node in lab.directory.nodes()]
        self.pods: dict[str, Pod] = {}  # by UID; the test adds them
        self.sandboxes: dict[Pod, Sandbox] = {}
        self.rounds = 0
        self.leaks: list[Path] = []
        self.first_lost: set[Path] = set()  # allowed paths whose first datagram has not arrived
        self.awaited: set[Path] = set()  # a path leaves it when a datagram arrives
        self._known: set[Path] = set()
        self._stopped = threading.Event()

    @contextmanager
    def running(self):
        with ThreadPoolExecutor(1) as thread:  # its network namespace changes
            self._result = thread.submit(self._run)
            try:
                yield self
            finally:
                self._stopped.set()
                self._result.result()

    def check(self):
        """Raise the error that has ended the mesh's thread, if any."""
        if self._result.done():
            self._result.result()

    def paths(self):
        sandboxes = self.sandboxes
        return [
            Path(source, destination, port, family)
            for source, destination in permutations(sandboxes, 2)
            for port, family in sandboxes[destination].listeners
        ]

    def _run(self):
        try:
            cost = 0.0
            while not self._stopped.wait(max(MIN_INTERVAL, cost / PROCESSOR_SHARE)):
                began = time.thread_time()
                self._receive()
                self._follow_kubelets()
                self._send()
                self.rounds += 1
                cost = time.thread_time() - began
            self._receive()
        finally:
            for each in self.sandboxes.values():
                each.close()

    def _follow_kubelets(self):
        found = {}
        for path in (each for directory in self._records for each in directory.glob("*.json")):
            with suppress(OSError):  # kubelet has removed the record or the namespace
                record = json.loads(path.read_text())
                if (pod := self.pods.get(record["uid"])) and record["ips"] and netns.inode(record["netns"]):
                    known = self.sandboxes.get(pod)
                    found[pod] = (
                        known if known and known.container == record["container_id"] else _open(record)
                    )
        for pod, sandbox in self.sandboxes.items():
            if found.get(pod) is not sandbox:
                sandbox.close()
        self.sandboxes = found

    def _send(self):
        due = {}
        for path in self.paths():
            is_first = path not in self._known
            if is_first or not path.allowed or path in self.awaited:
                due.setdefault((path.source, path.family), []).append((path, is_first))
            if is_first and path.allowed:
                self.first_lost.add(path)
            self._known.add(path)
        for (source, family), paths in due.items():
            with suppress(OSError):  # the sandbox is being removed
                netns.enter(netns.path_of(self.sandboxes[source].netns))
                with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
                    sender.bind(("", SOURCE_PORTS[self.rounds % len(SOURCE_PORTS)]))
                    for path, is_first in paths:
                        address = self.sandboxes[path.destination].addresses[family]
                        with suppress(BlockingIOError):  # datagrams wait for a neighbor that is gone
                            sender.sendto(f"{source.uid} {is_first:d}".encode(), (address, path.port))

    def _receive(self):
        for pod, sandbox in self.sandboxes.items():
            for (port, family), listener in sandbox.listeners.items():
                with suppress(BlockingIOError):
                    while True:
                        uid, is_first = listener.recv(100).decode().split()
                        path = Path(self.pods[uid], pod, port, family)
                        self.awaited.discard(path)
                        if not path.allowed:
                            self.leaks.append(path)
                        elif is_first == "1":
                            self.first_lost.discard(path)


def _open(record):
    addresses = {socket.AF_INET6 if ":" in ip else socket.AF_INET: ip for ip in record["ips"]}
    sandbox = Sandbox(record["container_id"], record["netns"], addresses)
    netns.enter(netns.path_of(sandbox.netns))
    for family in addresses:
        for port in PORTS:
            listener = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            listener.bind(("", port))
            sandbox.listeners[port, family] = listener
    return sandbox
