"""Open connections in a lab, and check whether they continue or have ended."""

from __future__ import annotations

import socket
import struct
from contextlib import contextmanager, suppress

import pytest

from lab import apply, pods
from lab.addressing import OUTSIDE
from tests.e2e.flowlab import outside
from tests.e2e.handover import TCP, TIMEOUT, UDP, MovingEgress, deliver, document, is_readable
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

END = {"policy.antrea.io/open-connections": "end"}
NODE_1 = ("172.31.0.1", "fd00:31::1")
NODE_2 = ("172.31.0.2", "fd00:31::2")
SERVERS = (OUTSIDE[4], OUTSIDE[6])
PORTS = (("TCP", 80), ("UDP", 80))
SERVICES = "/api/v1/namespaces/default/services"


class Cluster(MovingEgress):
    """Creates Pods, Services and sockets for one test. A place is a Pod, a Node's name, or "outside"."""

    def __init__(self, lab, name):
        super().__init__(lab, name, [])
        self.kills = 0  # of ovs-vswitchd

    def add_pods(self, **nodes):
        keys = [f"default/{self.name}-{name}" for name in nodes]
        manifests = zip(keys, nodes.items(), strict=True)
        self.apply([pods.pod(key, {self.name: name}, PORTS, node=node) for key, (name, node) in manifests])
        ready = self.call(lambda client: self.lab.wait_pods_ready(client, keys, TIMEOUT))
        return sorted(ready, key=lambda pod: keys.index(pod.key))

    def delete_pod(self, pod):
        self.call(lambda client: client.delete(f"/api/v1/namespaces/default/pods/{pod.name}"))

    def label(self, pod, **labels):
        path = f"/api/v1/namespaces/default/pods/{pod.name}"
        self.call(lambda client: client.patch(path, {"metadata": {"labels": labels}}))

    def delete(self, manifest):
        self.call(lambda client: apply.Applier(client).delete(manifest))

    def service(self, name, port=80, **spec):
        """Create or update a Service for TCP and UDP, and return its spec."""
        ports = [{"name": kind.lower(), "protocol": kind, "port": port} for kind in ("TCP", "UDP")]
        spec = {"ports": ports, "ipFamilyPolicy": "RequireDualStack", **spec}
        self.apply([{"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}])
        return self.get(f"{SERVICES}/{name}")["spec"]

    def endpoints(self, service, port, *endpoints):
        """Set the EndpointSlices of a Service without a selector. An endpoint is a Pod with conditions."""
        for version in (4, 6):
            name, labels = f"{service}-{version}", {"kubernetes.io/service-name": service}
            manifest = {
                "apiVersion": "discovery.k8s.io/v1",
                "kind": "EndpointSlice",
                "metadata": {"name": name, "labels": labels},
                "addressType": f"IPv{version}",
                "ports": [{"name": kind.lower(), "protocol": kind, "port": port} for kind in ("TCP", "UDP")],
                "endpoints": [
                    {"addresses": [pod.ip(version)], "nodeName": pod.node, "conditions": conditions}
                    for pod, conditions in endpoints
                ],
            }
            self.apply([manifest])

    def socket(self, place, ip, kind, protocol=0):
        name = place if isinstance(place, str) else None
        path = str(self.lab.node_netns(name)) if name and name != "outside" else getattr(place, "netns", None)
        with inside(path) if path else outside(self.lab):
            sock = socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, kind, protocol)
        sock.settimeout(TIMEOUT)
        return self.enter_context(sock)

    def steady(self, place, ip, port=80):
        """Return a function that sends from one UDP socket, and returns the responder's answer or ""."""
        sock = self.socket(place, ip, UDP)

        def ask():
            sock.sendto(b"?\n", (ip, port))
            answer = b""
            with suppress(BlockingIOError):
                sock.settimeout(None)
                while is_readable(sock) if not answer else True:
                    answer = sock.recv(100, socket.MSG_DONTWAIT)
            return answer.decode().strip().removeprefix("default/")

        return ask

    def fresh(self, place, ip, port=80):
        """Return the responder's answer to a new TCP connection, or ""."""
        with self.socket(place, ip, TCP) as sock, suppress(OSError):
            sock.settimeout(1)
            sock.connect((ip, port))
            sock.send(b"?\n")
            return sock.recv(100).decode().strip().removeprefix("default/")
        return ""

    def open(self, client, server, ip, kind, port=None, target_port=None):
        """Connect to ``ip``, which leads to ``server``, and return the client's and the server's socket."""
        port = port or fresh_port()
        listener = self.socket(server, ip, kind)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if ":" in ip:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind((ip if server == "outside" else "", target_port or port))
        if kind == UDP:
            sock = self.socket(client, ip, kind)
            wait_until(lambda: sock.sendto(b"hello", (ip, port)) and is_readable(listener), timeout=TIMEOUT)
            sock.connect((ip, port))
            listener.connect(listener.recvfrom(8)[1])
            pair = sock, listener
        else:

            def connect():
                sock = self.socket(client, ip, kind)
                sock.connect((ip, port))
                return sock

            with listener:
                listener.listen()
                sock = wait_until(connect, timeout=TIMEOUT, ignoring=ConnectionRefusedError)
                pair = sock, self.enter_context(listener.accept()[0])
        exchange([pair])
        return pair

    @contextmanager
    def without_agent(self, node):
        self.lab.stop_process(f"{node}/antrea-agent")
        try:
            yield
        finally:
            self.lab.start_process(f"{node}/antrea-agent")

    def policy(self, kind, name, annotations, **spec):
        manifest = document(kind, name, spec)
        manifest["metadata"]["annotations"] = annotations
        self.apply([manifest])
        return manifest


def exchange(pairs):
    for client, server in pairs:
        deliver(client, server)
        deliver(server, client)


def assert_reset(sock):
    """Assert that an idle socket gets a reset."""
    sock.settimeout(TIMEOUT)
    with pytest.raises(ConnectionResetError):
        while sock.recv(100):
            pass


def passing(pairs):
    """Send a datagram each way on all pairs, and return the sockets at which one arrives."""
    message = struct.pack("Q", fresh_port())
    ends = [end for pair in pairs for end in pair]
    for end in ends:
        with suppress(OSError):
            end.send(message)
    arrived = set()
    if ends:
        is_readable(ends[-1])
    for end in ends:
        end.settimeout(None)
        with suppress(OSError):
            while True:
                if end.recv(8, socket.MSG_DONTWAIT) == message:
                    arrived.add(end)
    return arrived


def assert_ended(pairs):
    for client, _ in pairs:
        if client.type == TCP:
            assert_reset(client)
    datagrams = [pair for pair in pairs if pair[0].type == UDP]
    wait_until(lambda: passing(datagrams), equals=set(), timeout=TIMEOUT)
    assert passing(datagrams) == set()


def wait_for_answers(clients, expected):
    for ask in clients:
        wait_until(ask, equals=expected, timeout=TIMEOUT)


def wait_for_scan(cluster, client, server):
    """Wait until the client's Node has scanned conntrack, which a UDP client of a late Service shows."""
    name = f"scan-{fresh_port()}"
    spec = cluster.service(name, selector=server.labels)
    cluster.call(lambda api: api.delete(f"{SERVICES}/{name}"))
    ask = cluster.steady(client, spec["clusterIP"])
    wait_for_answers([ask], "")
    cluster.service(name, **spec)
    wait_for_answers([ask], server.name)
