"""Nodes with Open vSwitch and a host outside of the cluster, on one underlay: who is seen there as whom.

The nodes run mini agents; which address is where, and which pod uses it, is what a test says.
"""

from __future__ import annotations

import ipaddress
import json
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from agent.core.cni import plugin
from tests.agent.nodes.test_lab import LabNode, node_object, prepare_underlay
from tests.support.ovs import Namespace, OpenVSwitch, unique
from tests.support.patience import stretched
from tests.support.podnet import inside

OUTSIDE = {4: "192.0.2.200", 6: "2001:db8::200"}
SECOND = {4: "192.0.2.201", 6: "2001:db8::201"}  # the same host by another address
PORT = 80
SO_RCVBUFFORCE = 33


class EgressNode(LabNode):
    """A node that lets its pods leave with Egress IPs."""

    datapath = "netdev"
    _added: dict[str, Any]

    device = "eth1"  # the one with the node's own address

    def options(self) -> list[str]:
        return [*super().options(), "--egress", "--datapath", self.datapath]

    @property
    def mac(self) -> str:
        (link,) = json.loads(self.ovs.namespace.run("ip", "-j", "link", "show", self.device))
        return str(link["address"])

    def has(self, ip: str, present: bool = True) -> None:
        """The address comes to this node, or leaves it."""
        command = [
            "addr",
            "add" if present else "del",
            f"{ip}/{128 if ':' in ip else 32}",
            "dev",
            self.device,
        ]
        if ":" in ip and present:  # deprecated: the kernel takes it as source for nobody who has not asked
            command += ["nodad", "preferred_lft", "0"]
        self.ovs.namespace.run("ip", *command)

    def announce(self, ip: str) -> None:
        """Tells the underlay that the address is here: a gratuitous ARP, an unsolicited advertisement."""
        with inside(self.ovs.namespace.path):
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        with sock:
            sock.bind((self.device, 0))
            sock.send(announcement_of(ip, self.mac))

    def leave(
        self,
        pods: Mapping[str, str],
        ips: Mapping[str, int] = {},
        limits: Mapping[str, tuple[int, int]] = {},
        excepted: Sequence[str] = (),
    ) -> None:
        """Returns when the node's pods leave the cluster so: see ``mini_agent.Leaving``."""
        wanted = {"pods": pods, "ips": ips, "limits": limits, "excepted": excepted}
        (self.directory / "egress.json").write_text(json.dumps(wanted))
        assert self.agent is not None
        assert self.agent.stdout is not None
        self.agent.send_signal(signal.SIGUSR1)
        assert self.agent.stdout.readline() == "egress\n", (self.directory / "agent.log").read_text()[-3000:]
        self.ovs.appctl("revalidator/wait")  # OVS answers before its datapath has forgotten the old flows

    def own(self, version: int) -> str:
        return f"192.0.2.{self.number}" if version == 4 else f"2001:db8::{self.number}"

    def add(self, pod: str) -> Any:
        result = self._added[pod] = super().add(pod)
        return result

    def address_of(self, pod: str, version: int) -> str:
        return self.address(self._added[pod], version)

    def opened(self, pod: str, version: int, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        """One that the pod has opened."""
        with inside(self.namespace(pod).path):
            return socket.socket(socket.AF_INET if version == 4 else socket.AF_INET6, kind)

    def seen_as(
        self, pod: str, target: str, kind: socket.SocketKind = socket.SOCK_STREAM, timeout: float = 3
    ) -> str:
        """By which address the host outside knows the pod; it has answered, so the way back is there too."""
        with self.opened(pod, 6 if ":" in target else 4, kind) as sock:
            sock.settimeout(stretched(timeout))
            sock.connect((target, PORT))
            return ask(sock)


def ask(sock: socket.socket) -> str:
    """The address by which the other end knows this one."""
    sock.send(b"?\n")
    return sock.recv(100).decode().strip()


def announcement_of(ip: str, mac: str) -> bytes:
    """The frame of a gratuitous ARP, or of an unsolicited neighbour advertisement."""
    sender, address = bytes.fromhex(mac.replace(":", "")), ipaddress.ip_address(ip)
    if address.version == 4:
        asked = (
            struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1) + sender + address.packed + b"\xff" * 6 + address.packed
        )
        frame = b"\xff" * 6 + sender + b"\x08\x06" + asked
    else:
        everybody = ipaddress.ip_address("ff02::1").packed
        body = struct.pack("!BBHI", 136, 0, 0, 0x20000000) + address.packed + b"\2\1" + sender
        counted = address.packed + everybody + struct.pack("!II", len(body), 58) + body
        total = sum(struct.unpack(f"!{len(counted) // 2}H", counted))
        total = (total & 0xFFFF) + (total >> 16)
        body = body[:2] + struct.pack("!H", ~(total + (total >> 16)) & 0xFFFF) + body[4:]
        head = struct.pack("!IHBB", 6 << 28, len(body), 58, 255) + address.packed + everybody
        frame = b"\x33\x33\0\0\0\1" + sender + b"\x86\xdd" + head + body
    return frame


class Outside:
    """The host."""

    def __init__(self, namespace: Namespace) -> None:
        self.namespace = namespace

    def listening(self, port: int, version: int = 4) -> socket.socket:
        with inside(self.namespace.path):
            sock = socket.socket(socket.AF_INET if version == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
        sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 4 << 20)  # beyond what the kernel allows others
        sock.bind(("", port))
        return sock


class Cluster:
    def __init__(self, nodes: Sequence[EgressNode], outside: Outside) -> None:
        self.nodes = nodes
        self.outside = outside


@contextmanager
def cluster(count: int, datapath: str = "netdev") -> Iterator[Cluster]:
    with ExitStack() as stack:
        underlay = stack.enter_context(Namespace(unique("aoeg")))
        underlay.run("ip", "link", "add", "underlay", "type", "bridge", "mcast_snooping", "0")
        underlay.run("ip", "link", "set", "underlay", "up")
        for address in (*OUTSIDE.values(), *SECOND.values()):
            more = ("/64", "nodad") if ":" in address else ("/24",)
            underlay.run("ip", "addr", "add", f"{address}{more[0]}", "dev", "underlay", *more[1:])
        # The userspace datapath passes on checksums that this kernel leaves to the hardware.
        underlay.run("ethtool", "-K", "underlay", "tx", "off")
        stack.enter_context(_answering(underlay))
        cidrs = {number: f"10.77.{number}.0/24,fd00:10:77:{number}::/64" for number in range(1, count + 1)}
        objects = [node_object(number, text) for number, text in cidrs.items()]
        nodes = [
            stack.enter_context(_node(underlay, number, text, datapath)) for number, text in cidrs.items()
        ]
        for node in nodes:
            node.set_nodes(objects)
            node.start_agent()
        for node in nodes:
            node.await_nodes()
        yield Cluster(nodes, Outside(underlay))


@contextmanager
def _answering(namespace: Namespace) -> Iterator[None]:
    code = (
        "from lab.nodes.responder import Responder; print(flush=True); "
        f"Responder(None, [('TCP', {PORT}), ('UDP', {PORT})]).run()"
    )
    process = subprocess.Popen(
        namespace.command(sys.executable, "-c", code), stdout=subprocess.PIPE, stdin=subprocess.DEVNULL
    )
    try:
        assert process.stdout is not None
        process.stdout.readline()
        yield
    finally:
        process.kill()
        process.wait()


@contextmanager
def _node(underlay: Namespace, number: int, cidrs: str, datapath: str) -> Iterator[EgressNode]:
    directory = Path(tempfile.mkdtemp(prefix="aoeg-"))
    try:
        with OpenVSwitch(directory, unique("aoeg")) as ovs:
            node = EgressNode(directory, ovs, cidrs)
            node._added, node.datapath = {}, datapath
            node.number = number
            underlay.run(
                "ip",
                "link",
                "add",
                f"u{number}",
                "type",
                "veth",
                "peer",
                "name",
                "eth1",
                "netns",
                ovs.namespace.name,
            )
            underlay.run("ip", "link", "set", f"u{number}", "master", "underlay", "up")
            prepare_underlay(node)
            plugin.install(str(directory / "bin"), str(directory / "cni.sock"))
            try:
                yield node
            finally:
                node.stop_agent(kill=True)
                for namespace in node.pods.values():
                    namespace.delete()
    finally:
        shutil.rmtree(directory)
