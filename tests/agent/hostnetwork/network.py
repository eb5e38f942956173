"""A Node between a Pod and an outside host, made of network namespaces."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from ipaddress import ip_address, ip_network
from pathlib import Path

from pyroute2 import IPSet

from agent.features.hostnetwork.traffic import untracked_packets
from agent.host.firewall.allowed import Allowed, Port
from agent.host.firewall.reconciler import Firewall
from agent.host.firewall.verdicts import Packet
from agent.host.tunnelrules import notrack_chains
from tests.agent.nodes.test_hostrules import CONFIG
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside, udp_socket

POD, GATEWAY = ("10.77.1.2", "fd00:1::2"), ("10.77.1.1", "fd00:1::1")
NODE, PEER, STRANGER = ((f"192.0.2.{n}", f"fd00:2::{n}") for n in (1, 2, 3))
REMOTE = ("203.0.113.1", "2001:db8::1")
ALLOWED = Allowed(
    versions=(4, 6),
    devices=("antrea-gw0",),
    ports=(
        Port("tcp", 10350),
        Port("tcp", 10351, True),
        Port("udp", 6081, True),
        Port("gre", 0, True),
        Port("esp"),
    ),
    nodes=tuple(map(ip_network, PEER)),
    pings=True,
)
FROM_PODS = [Packet("forward", ip_address(ip), "antrea-gw0") for ip in GATEWAY]
NODE_CONFIG = replace(CONFIG, tunnel_type="geneve", transport_ips=tuple(map(ip_address, NODE)))
TUNNEL = Packet("input", ip_address(PEER[0]), "", "udp", 6081)


def shell(namespace: Namespace, script: str) -> str:
    return namespace.run("sh", "-ec", script)


def create_ipsets(namespace: str, *names: str) -> None:
    """Create empty IPv4 sets in a network namespace. Only the kernel tier installs the ipset program."""
    with inside(namespace), IPSet() as sets:
        for name in names:
            sets.create(name, stype="hash:net")


def connects(
    client: str, server: str, address: str, port: int = 0, *, source: str = "", expected: bool = True
) -> bool:
    """Return whether a TCP connection succeeds between two network namespaces, given by their paths."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with inside(server), socket.create_server((address, port), family=family) as listener, inside(client):
        target, timeout = listener.getsockname()[:2], stretched(3) if expected else 0.1
        try:
            socket.create_connection(target, timeout, (source, 0)).close()
        except OSError:
            return False
    return True


class Network:
    def __init__(self, pod: Namespace, node: Namespace, outside: Namespace) -> None:
        self.pod, self.node, self.outside = pod, node, outside
        self.firewall = Firewall(Path("/nonexistent"))

    def reconcile(self, allowed: Allowed | None = ALLOWED) -> list[str]:
        """Return the errors, and the messages about chains that drop."""
        with inside(self.node.path):
            return self.firewall.reconcile(allowed) + self.firewall.check([*FROM_PODS, TUNNEL])

    def needs_tracking(self) -> bool:
        with inside(self.node.path):
            return self.firewall.needs_tracking(list(untracked_packets(NODE_CONFIG)))

    def passes_untracked_tunnel_packets(self, expected: bool = True) -> bool:
        """Return whether Geneve packets pass in both directions and families while they are untracked."""
        self.node.run("nft", "\n".join(["table inet antrea {", *notrack_chains(NODE_CONFIG), "}"]))
        for own, peer in zip(NODE, PEER, strict=True):
            with udp_socket(self.node.path, own, 6081) as a, udp_socket(self.outside.path, peer, 6081) as b:
                for sender, receiver in ((a, b), (b, a)):
                    receiver.settimeout(stretched(3) if expected else 0.1)
                    try:
                        sender.sendto(bytes.fromhex("0000655800000000"), receiver.getsockname())
                        receiver.recv(8)
                    except (PermissionError, TimeoutError):
                        return False
        return True

    def fingerprint(self) -> object:
        with inside(self.node.path):
            return self.firewall.fingerprint()

    def assert_forwards(self, expected: bool) -> None:
        for client, server, addresses in ((self.pod, self.outside, PEER), (self.outside, self.pod, POD)):
            for address in addresses:
                assert connects(client.path, server.path, address, expected=expected) == expected, address

    def assert_only_own_ports_are_open(self) -> None:
        for client, sources, port, expected in (
            (self.outside, STRANGER, 10350, True),
            (self.outside, PEER, 10351, True),
            (self.outside, STRANGER, 10351, False),
            (self.outside, PEER, 2379, False),
            (self.pod, POD, 2379, False),
        ):
            for source, address in zip(sources, NODE, strict=True):
                result = connects(
                    client.path, self.node.path, address, port, source=source, expected=expected
                )
                assert result == expected, (source, port)


def add_egress_subnet(net: Network) -> None:
    """Route the Pod through eth0 as an Egress subnet does. The Node's default route uses another device."""
    shell(net.node, "ip link add eth1 up type veth peer name eth2; ip link set eth2 up")
    for ip, gateway, remote in zip(("ip -4", "ip -6"), PEER, REMOTE, strict=True):
        shell(net.outside, f"{ip} addr add {remote} dev lo")
        shell(
            net.node,
            f"{ip} route add default dev eth1; {ip} route add default via {gateway} table 101; "
            f"{ip} rule add fwmark 1 table 101",
        )
    mark = 'type filter hook prerouting priority 100; iifname "antrea-gw0" meta mark set 1;'
    net.node.run("nft", f"table inet antrea-marks {{ chain marks {{ {mark} }}; }}")


def _configure(namespace: Namespace, device: str, *addresses: tuple[str, str]) -> None:
    adding = (f"ip addr add {a}/24 dev {device}; ip addr add {b}/64 dev {device}" for a, b in addresses)
    no_dad = f"sysctl -qw net.ipv6.conf.{device}.accept_dad=0"
    shell(namespace, "; ".join((no_dad, f"ip link set {device} up", *adding)))


@contextmanager
def running_network() -> Iterator[Network]:
    with (
        Namespace(unique("fwp")) as pod,
        Namespace(unique("fwn")) as node,
        Namespace(unique("fwo")) as outside,
    ):
        shell(node, "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
        for device, own, other, addresses in (
            ("antrea-gw0", GATEWAY, pod, [POD]),
            ("eth0", NODE, outside, [PEER, STRANGER]),
        ):
            shell(node, f"ip link add {device} type veth peer name eth0 netns {other.name}")
            _configure(node, device, own)
            _configure(other, "eth0", *addresses)
            shell(other, "; ".join(f"ip route add default via {ip}" for ip in own))
        yield Network(pod, node, outside)
