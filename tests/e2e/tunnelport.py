"""Pods that use the UDP port of the tunnels between nodes, on either datapath."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from ipaddress import ip_address, ip_network

from agent.net.frame import frame
from lab import pods
from lab.addressing import OUTSIDE, node_addresses
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.flowlab import outside
from tests.e2e.handover import UDP, MovingEgress, deliver, is_readable
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

GENEVE = 6081
TRANSLATED = {"node-1": 6001, "node-2": 6002}  # the port that each host translates to GENEVE, like kube-proxy
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}


def assert_tunnel_port_is_reserved(lab: Lab, egress_ips: Sequence[str]) -> None:
    """Check Pods with an Egress on node-1, and one Pod on that node that is masqueraded."""
    with MovingEgress(lab, "tunnel-port", egress_ips) as egress:
        egress.create("node-1")
        key = "default/tunnel-port-masqueraded"
        egress.apply([pods.pod(key, {}, node="node-1")])
        senders = [*egress.pods, *egress.call(lambda client: lab.wait_pods_ready(client, [key]))]
        versions = [ip_address(ip).version for ip in egress_ips]
        for pod in senders:
            for version in versions:
                assert _translated_port(lab, pod, version, GENEVE) != GENEVE
                for port in (123, GENEVE - 1, GENEVE + 1):
                    assert _translated_port(lab, pod, version, port) == port
        node = node_addresses(2, "dual" if 6 in versions else "ipv4")
        endpoints = [*node.underlay, *(str(ip_network(cidr)[1]) for cidr in node.pod_cidrs)]
        receiver = next(pod for pod in senders if pod.node == "node-2")
        for name, port in TRANSLATED.items():
            chain = f"type nat hook prerouting priority dstnat; udp dport {port} dnat to :{GENEVE};"
            lab.run_on_node(name, ["nft", f"table inet test {{ chain test {{ {chain} }}; }}"])
            egress.callback(lab.run_on_node, name, ["nft", "delete table inet test"])
        delivered = _delivered_tunnel_packets(lab, senders, receiver, endpoints)
        assert not delivered, delivered


def _socket(pod: LabPod, version: int) -> socket.socket:
    with inside(pod.netns):
        return socket.socket(FAMILIES[version], UDP)


def _translated_port(lab: Lab, pod: LabPod, version: int, port: int) -> int:
    """Exchange datagrams with the external host from ``port``, and return the port that it sees."""
    with outside(lab):
        server = socket.socket(FAMILIES[version], UDP)
    with server, _socket(pod, version) as client:
        server.bind((OUTSIDE[version], fresh_port()))
        client.bind(("", port))
        client.connect(server.getsockname())
        wait_until(lambda: client.send(b"hello") and is_readable(server), timeout=120)
        server.connect(server.recvfrom(8)[1])
        deliver(server, client)
        return server.getpeername()[1]


def _delivered_tunnel_packets(
    lab: Lab, senders: Sequence[LabPod], receiver: LabPod, endpoints: Sequence[str]
) -> set[str]:
    """Send Geneve packets for ``receiver`` from each Pod to each endpoint, and name those that arrive."""
    port, arrived = fresh_port(), set[str]()
    source = ip_network(node_addresses(1, "ipv4").pod_cidrs[0])[-2].packed

    def send(sock: socket.socket, endpoint: str, text: str, outer_port: int = GENEVE) -> None:
        datagram = struct.pack("!4H", fresh_port(), port, 8 + len(text), 0) + text.encode()
        mac, destination = bytes.fromhex("aabbccddeeff"), socket.inet_aton(receiver.ip(4))
        inner = frame(mac, mac, source, destination, socket.IPPROTO_UDP, datagram, 64)
        sock.sendto(bytes.fromhex("0000655800000000") + inner, (endpoint, outer_port))

    def control_arrives() -> bool:
        """The nodes' network is trusted, so the same packet from there shows that it is well formed."""
        with outside(lab), socket.socket(socket.AF_INET, UDP) as sock:
            send(sock, endpoints[0], "control")
        while is_readable(server):
            arrived.add(server.recv(200).decode())
        return "control" in arrived

    with _socket(receiver, 4) as server:
        server.bind(("", port))
        for pod in senders:
            for endpoint in endpoints:
                with _socket(pod, ip_address(endpoint).version) as sock:
                    for outer_port in (GENEVE, *TRANSLATED.values()):
                        send(sock, endpoint, f"{pod.name} to {endpoint} port {outer_port}", outer_port)
        wait_until(control_arrives, timeout=120)
    return arrived - {"control"}
