"""Hold many idle connections from a Pod to the lab's external host, for ``benchmarks.failover``."""

from __future__ import annotations

import resource
import socket
from contextlib import ExitStack, suppress
from pathlib import Path

from benchmarks.common import size
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes.netns import path_of
from tests.support.podnet import inside

TCP_CONNECTIONS = 5_000
UDP_CLIENTS, UDP_SERVERS = 300, 50  # each pair is a connection, which saves file descriptors
TOTAL = TCP_CONNECTIONS + UDP_CLIENTS * UDP_SERVERS
TIMEOUT = 2.0  # seconds


class IdleConnections(ExitStack):
    """Owns both ends of ``TOTAL`` connections."""

    def __init__(self) -> None:
        super().__init__()
        self._streams: list[tuple[socket.socket, socket.socket]] = []  # the Pod's end and the server's
        self._servers: list[socket.socket] = []
        self._sources: dict[socket.socket, list[tuple[str, int]]] = {}  # as each server sees a UDP client

    def open(self, lab: Lab, pod: LabPod) -> None:
        _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        for node in lab.directory.nodes():  # by default, idle UDP connections expire after 30 s
            with inside(str(lab.node_netns(node))):
                Path("/proc/sys/net/netfilter/nf_conntrack_udp_timeout").write_text("600")
        with inside(str(path_of(lab.directory.control_netns))):
            listener = self.enter_context(socket.create_server((OUTSIDE[4], 0)))
            self._servers = [self._udp_socket(OUTSIDE[4]) for _ in range(size(UDP_SERVERS, smoke=2))]
        with inside(pod.netns):
            for _ in range(size(TCP_CONNECTIONS, smoke=2)):
                client = self.enter_context(socket.create_connection(listener.getsockname(), 5 * TIMEOUT))
                self._streams.append((client, self.enter_context(listener.accept()[0])))
            for _ in range(size(UDP_CLIENTS, smoke=2)):
                client = self._udp_socket("")
                for server in self._servers:
                    client.sendto(b"?", server.getsockname())
                self._sources[client] = [server.recvfrom(1)[1] for server in self._servers]

    def _udp_socket(self, address: str) -> socket.socket:
        sock = self.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        sock.settimeout(5 * TIMEOUT)
        sock.bind((address, 0))
        return sock

    def count_lost(self) -> int:
        """Send from the server on every connection, and count those on which nothing arrives."""
        lost = 0
        for client, sources in self._sources.items():
            for server, source in zip(self._servers, sources, strict=True):
                server.sendto(b"!", source)
            lost += _count_silent([client] * len(sources))
        for start in range(0, len(self._streams), UDP_SERVERS):
            batch = self._streams[start : start + UDP_SERVERS]
            for _, server in batch:
                with suppress(OSError):
                    server.send(b"!")
            lost += _count_silent([client for client, _ in batch])
        return lost


def _count_silent(receivers: list[socket.socket]) -> int:
    silent = 0
    for receiver in receivers:
        receiver.settimeout(0 if silent else TIMEOUT)
        try:
            silent += not receiver.recv(1)
        except OSError:
            silent += 1
    return silent
