"""Targets for TrafficControls in a lab: a sniffer, the remote end of a tunnel, and an inline Suricata."""

from __future__ import annotations

import ipaddress
import socket
import struct
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from lab.handle import Lab
from tests.support.podnet import inside

NODE = "node-1"
ETH_P_ALL = 3


class Segment(NamedTuple):
    source: tuple[str, int]
    destination: tuple[str, int]


def segment(frame: bytes) -> Segment:
    """Return the addresses and ports of a TCP or UDP frame."""
    start, size = (26, 4) if frame[12:14] == b"\x08\x00" else (22, 16)
    source, destination, *ports = struct.unpack_from(f"!{size}s{size}sHH", frame, start)
    return Segment(*zip((str(ipaddress.ip_address(ip)) for ip in (source, destination)), ports, strict=True))


@contextmanager
def receiving(
    sock: socket.socket, respond: Callable[[bytes, Any], object] | None = None
) -> Iterator[list[bytes]]:
    """Yield the growing list of packets that the socket receives."""
    packets: list[bytes] = []
    stopped = threading.Event()

    def read() -> None:
        while not stopped.is_set():
            with suppress(OSError):
                data, sender = sock.recvfrom(70_000)
                packets.append(data)
                if respond is not None:
                    respond(data, sender)

    sock.settimeout(0.1)
    thread = threading.Thread(target=read, daemon=True)
    thread.start()
    try:
        yield packets
    finally:
        stopped.set()
        thread.join()
        sock.close()


def packet_socket(lab: Lab, device: str) -> socket.socket:
    with inside(str(lab.node_netns(NODE))):
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        sock.bind((device, ETH_P_ALL))
    return sock


@contextmanager
def veth(lab: Lab, name: str, peer: str) -> Iterator[None]:
    quiet = "".join(f" && echo 1 >/proc/sys/net/ipv6/conf/{each}/disable_ipv6" for each in (name, peer))
    lab.run_on_node(
        NODE,
        ["sh", "-c", f"ip link add {name} type veth peer {peer}{quiet} && ip link set {peer} mtu 1600 up"],
    )
    try:
        yield
    finally:
        lab.run_on_node(NODE, ["ip", "link", "delete", name])


@contextmanager
def _complete_checksums(lab: Lab) -> Iterator[None]:
    """Make the Node's veth fill in checksums like a NIC: a socket cannot forward unfinished ones."""
    was_on = "tx-checksumming: on" in lab.run_on_node(NODE, ["ethtool", "-k", "eth0"]).stdout
    lab.run_on_node(NODE, ["ethtool", "-K", "eth0", "tx", "off"])
    try:
        yield
    finally:
        if was_on:
            lab.run_on_node(NODE, ["ethtool", "-K", "eth0", "tx", "on"])


@contextmanager
def tunnel_end(lab: Lab, node_ip: str, udp_port: int, echo: bool) -> Iterator[tuple[str, list[bytes]]]:
    """Receive tunnel packets outside the cluster (GRE if ``udp_port`` is 0). Yield the IP and packets."""
    family = socket.AF_INET6 if ":" in node_ip else socket.AF_INET
    netns = lab.controller_place()[0]
    assert netns is not None
    with inside(str(netns)), socket.socket(family, socket.SOCK_DGRAM) as route:
        route.connect((node_ip, 9))
        address = route.getsockname()[0]
        sock = socket.socket(
            family, *((socket.SOCK_DGRAM,) if udp_port else (socket.SOCK_RAW, socket.IPPROTO_GRE))
        )
        sock.bind((address, udp_port))
    header = 20 if family == socket.AF_INET and not udp_port else 0
    with (
        _complete_checksums(lab),
        receiving(sock, lambda data, _: echo and sock.sendto(data[header:], (node_ip, udp_port))) as packets,
    ):
        yield address, packets


@contextmanager
def suricata(lab: Lab, directory: Path, inlet: str, outlet: str, rule: str) -> Iterator[None]:
    """Run Suricata as an intrusion prevention system between two devices."""
    (directory / "test.rules").write_text(rule + "\n")
    config = {
        "af-packet": [
            {"interface": one, "copy-iface": other, "copy-mode": "ips", "threads": 1, "cluster-id": number}
            for number, (one, other) in enumerate(((inlet, outlet), (outlet, inlet)), start=41)
        ],
        "stream": {"inline": True, "checksum-validation": False},
        "host-mode": "sniffer-only",
        "mpm-algo": "ac",
        "spm-algo": "bm",
    }
    (directory / "suricata.yaml").write_text("%YAML 1.1\n---\n" + yaml.safe_dump(config))
    command = ["suricata", "--af-packet", "-c", "suricata.yaml", "-S", "test.rules", "-l", "."]
    command += ["--reject-dev", outlet]
    with subprocess.Popen(["nsenter", f"--net={lab.node_netns(NODE)}", *command], cwd=directory) as process:
        try:
            yield
        finally:
            process.kill()
