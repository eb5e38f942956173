"""An Egress IP moves to another node while pods send: nobody is ever seen with a node's address."""

from __future__ import annotations

import ipaddress
import socket
import threading
import time
from collections.abc import Iterator

import pytest

from tests.agent.egress.cluster import OUTSIDE, PORT, Cluster, EgressNode, ask
from tests.support.patience import stretched
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

EGRESS = {4: "192.0.2.110", 6: "2001:db8::110"}
LISTENING = 9000


class Watch:
    """Every pod web-N sends datagrams all the time, each over a connection of its own; the host outside notes
    when and from which address they arrive."""

    def __init__(self, cluster: Cluster, version: int) -> None:
        self.seen: list[tuple[float, int, str]] = []  # time, node of the pod, source address
        self._over = threading.Event()
        self._listening = cluster.outside.listening(LISTENING, version)
        self._listening.settimeout(0.1)
        self._threads = [threading.Thread(target=self._listen)]
        for node in cluster.nodes:
            self._threads.append(threading.Thread(target=self._send, args=(node, version)))

    def __enter__(self) -> Watch:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()
        self._listening.close()

    def _send(self, node: EgressNode, version: int) -> None:
        while not self._over.wait(0.005):
            with node.opened(f"web-{node.number}", version, socket.SOCK_DGRAM) as sock:
                sock.sendto(bytes([node.number]), (OUTSIDE[version], LISTENING))

    def _listen(self) -> None:
        while not self._over.is_set():
            try:
                data, (source, *_) = self._listening.recvfrom(10)
            except TimeoutError:
                continue
            self.seen.append((time.monotonic(), data[0], str(ipaddress.ip_address(source))))

    def heard_from_all(self, since: float) -> bool:
        return {node for when, node, _ in self.seen if when > since} == {1, 2, 3}


@pytest.fixture(params=[4, 6], ids=["IPv4", "IPv6"])
def version(made: Cluster, request: pytest.FixtureRequest) -> Iterator[int]:
    """The first node has the address of this family, and web's pods use it on all nodes."""
    first, *others = made.nodes
    take(first, EGRESS[request.param])
    for node in others:
        leave_to_others(node, EGRESS[request.param])
    yield request.param
    for node in made.nodes:
        node.leave({})
        if node is first:
            node.has(EGRESS[request.param], False)


def take(node: EgressNode, ip: str) -> None:
    """In the order in which an agent does it: address, source NAT, flows, and only then the announcement."""
    node.has(ip)
    node.leave({f"web-{node.number}": ip}, {ip: 1})
    node.announce(ip)


def leave_to_others(node: EgressNode, ip: str) -> None:
    node.leave({f"web-{node.number}": ip})


def test_nobody_is_seen_with_a_nodes_address(made: Cluster, version: int) -> None:
    """There and back, twice: once both nodes have the address for a moment, once neither has. Connections
    over which the pod speaks next outlive all of it, with the same address and port."""
    ip, (first, second, _) = EGRESS[version], made.nodes
    connections = []
    for node in made.nodes:
        connections.append(node.opened(f"web-{node.number}", version))
        connections[-1].settimeout(stretched(5))
        connections[-1].connect((OUTSIDE[version], PORT))
    with Watch(made, version) as watch:
        wait_until(lambda: watch.heard_from_all(0), timeout=10)
        for old, new in ((first, second), (second, first)):
            take(new, ip)
            leave_to_others(old, ip)
            old.has(ip, False)
            moved = time.monotonic()
            wait_until(lambda moved=moved: watch.heard_from_all(moved), timeout=10)  # type: ignore[misc]
            assert [ask(connection) for connection in connections] == [ip] * 3
        for old, new in ((first, second), (second, first)):
            leave_to_others(old, ip)
            old.has(ip, False)
            take(new, ip)
            moved = time.monotonic()
            wait_until(lambda moved=moved: watch.heard_from_all(moved), timeout=10)  # type: ignore[misc]
            assert [ask(connection) for connection in connections] == [ip] * 3
    assert {source for _, _, source in watch.seen} == {ip}
    for connection in connections:
        connection.close()
