"""Measure encryption overhead between two nodes and a new node's setup time.

Run with ``python -m benchmarks.encryption``. Each mode has its own lab. The baseline is an unencrypted lab
whose tunnels get the same cipher manually with `ip xfrm` or `wg`; the two are measured alternately with the
same MTU. Without kernel Open vSwitch, the tests' guest kernel is used and only the ratios are meaningful.
"""

from __future__ import annotations

import secrets
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

from benchmarks import common, guest
from tests.kernel.encrypted import Cluster, Underlay, reaches, talking
from tests.support.lab import running_lab
from tests.support.podnet import inside
from tests.support.waiting import wait_until

MODES = {"IPsec": ("ipsec", "ESP"), "WireGuard": ("wireGuard", "WireGuard")}  # (setting, packet type)
COLUMNS = ("between nodes", "Mbit/s", "% of by hand", "round trip µs", "start → packet s", "ready → packet s")
ENDS = {"node-1": ("172.31.0.1", "172.31.0.2"), "node-2": ("172.31.0.2", "172.31.0.1")}  # local, peer
STREAM = 0.25  # seconds per throughput sample
TRIPS = 100


@contextmanager
def cluster(encryption: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as scratch:
        config = Path(scratch, "antrea-agent.conf")
        config.write_text("defaultMTU: 1390")
        with running_lab("cipher", datapath="kernel", encryption=encryption, agent_config=config) as lab:
            made = Cluster(lab)
            made.underlay.socket.close()  # capturing costs time
            yield made


def by_hand(plain: Cluster, mode: str) -> None:
    key = f"aead 'rfc4106(gcm(aes))' 0x{secrets.token_hex(36)} 128"
    private = {own: _wg("genkey") for own, _ in ENDS.values()}
    for node, (own, other) in ENDS.items():
        lines = ["ip xfrm policy flush", "ip xfrm state flush"]
        if mode == "IPsec":
            for way, ends in (("out", f"src {own} dst {other}"), ("in", f"src {other} dst {own}")):
                lines += [
                    f"ip xfrm state add {ends} proto esp spi 256 mode transport replay-window 32 {key}",
                    f"ip xfrm policy add {ends} proto udp dport 6081 dir {way} tmpl proto esp mode transport",
                ]
        else:
            peer = f"peer {_wg('pubkey', private[other])} endpoint {other}:51820 allowed-ips {other}"
            lines += [
                "ip link add wg0 mtu 1440 up type wireguard",
                f"echo {private[own]} | wg set wg0 listen-port 51820 private-key /proc/self/fd/0 {peer}",
                f"ip address add {own} dev wg0",
                "echo 2 >/proc/sys/net/ipv4/conf/wg0/rp_filter",
                "ip route add default dev wg0 table 200",
                "ip rule add ipproto udp dport 6081 table 200",
            ]
        plain.lab.run_on_node(node, ["sh", "-ec", "\n".join(lines)])


def _wg(command: str, text: str = "") -> str:
    return subprocess.check_output(["wg", command], input=text, text=True).strip()


def verify(place: Cluster, kind: str) -> None:
    """Exit unless the packets between the nodes are of the expected kind."""
    underlay = Underlay(place.lab)
    with underlay.socket:
        wait_until(lambda: reaches(place.a, place.b.ips[0]), timeout=180)
        if (seen := underlay.seen()) != {kind}:
            sys.exit(f"the packets between the nodes are {seen}, not {kind}")


def turn(place: Cluster) -> tuple[float, float]:
    """Return one TCP connection's throughput in Mbit/s and its one-byte round-trip time in µs."""
    with inside(place.b.netns):
        listener = socket.create_server((place.b.ips[0], 0))
    with listener, inside(place.a.netns):
        client, server = socket.create_connection(listener.getsockname()), listener.accept()[0]
    with client, server:
        for sock in (client, server):  # unlike settimeout, this adds no system call to each round trip
            for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
                sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", int(common.TIMEOUT), 0))
        trips = []
        for _ in range(TRIPS):
            began = time.perf_counter()
            client.send(b"?")
            server.send(server.recv(1))
            client.recv(1)
            trips.append(time.perf_counter() - began)

        def send() -> None:
            block = bytes(1 << 17)
            client.sendall(block)
            while time.perf_counter() < began + STREAM:
                client.sendall(block)
            client.shutdown(socket.SHUT_WR)

        sender, buffer, began = threading.Thread(target=send), bytearray(1 << 20), time.perf_counter()
        sender.start()
        received = sum(iter(lambda: server.recv_into(buffer), 0))
        seconds = time.perf_counter() - began
        sender.join()
    return received * 8 / seconds / 1e6, statistics.median(trips) * 1e6


def row(name: str, turns: Sequence[tuple[float, float]]) -> dict[str, Any]:
    rate, trip = map(statistics.median, zip(*turns, strict=True))
    return {"between nodes": name, "Mbit/s": rate, "round trip µs": trip}


def joining(place: Cluster) -> dict[str, float]:
    """Add a node and time a Pod's first packet to it, from kubelet and agent start and from agent
    readiness.
    """
    steps: dict[str, float] = {}
    started, gateway = "node-3: kubelet and antrea-agent", "10.10.3.1"
    adding = threading.Thread(
        target=place.lab.add_node, args=("node-3", lambda step: steps.setdefault(step, time.time()))
    )
    adding.start()
    wait_until(lambda: started in steps, timeout=180)
    with inside(str(place.lab.node_netns("node-3"))):
        receiver = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with receiver, talking((place.a, gateway)):
        receiver.bind(("", 80))
        receiver.settimeout(300)
        receiver.recv(100)
        arrived = time.time()
    adding.join()
    line = next(line for line in place.log("node-3").splitlines() if line.endswith("node-3 is ready"))
    ready = datetime.fromisoformat(line[:23]).timestamp()
    return {"start → packet s": arrived - steps[started], "ready → packet s": arrived - ready}


def main() -> None:
    parser = common.parser("Throughput and latency between pods of two nodes that encrypt.", list(MODES))
    parser.add_argument(
        "--repeat", type=common.count, default=150, help="turns, of which the median counts (default 150)"
    )
    arguments = parser.parse_args()
    rows = guest.on_kernel_datapath(measure, common.chosen(list(MODES), arguments.only), arguments.repeat)
    common.finish(f"Encryption, {guest.kernel_name()}, {common.conditions()}", COLUMNS, rows, arguments)


def measure(modes: Sequence[str], repeat: int) -> list[dict[str, Any]]:
    with cluster("none") as plain:
        verify(plain, "readable")
        rows = [row("in the clear", [turn(plain) for _ in range(min(repeat, 15))])]
        for mode in modes:
            setting, kind = MODES[mode]
            by_hand(plain, mode)
            with cluster(setting) as ours:
                verify(plain, kind)
                verify(ours, kind)
                pairs = [
                    (turn(plain), turn(ours)) if number % 2 else (turn(ours), turn(plain))[::-1]
                    for number in range(repeat)
                ]
                share = statistics.median(100 * own[0] / base[0] for base, own in pairs)
                rows.append(row(f"{mode} by hand", [base for base, _ in pairs]))
                rows.append(row(mode, [own for _, own in pairs]) | {"% of by hand": share} | joining(ours))
    return rows


if __name__ == "__main__":
    main()
