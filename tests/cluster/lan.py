"""The Nodes' network: a bridge in the machine that is their default gateway. It has no route to the host."""

from __future__ import annotations

import subprocess

from tests.cluster import variant
from tests.cluster.machine import Machine


def ipv6_of(address: str) -> str:
    """Return the IPv6 address that the machine with this IPv4 address has in a dual-stack cluster."""
    return "fd00:{}:{}:{}::{}".format(*address.split("."))


class LAN:
    """The /24 around ``address``, which ``machine`` gets."""

    def __init__(self, machine: Machine, address: str) -> None:
        self.machine, self.address = machine, address
        self.machine.shell(
            """
            ip link add nodes address 02:00:00:00:00:01 type bridge mcast_snooping 0
            ip addr add "$1/24" dev nodes
            ip link set nodes up
            sysctl -qw net.ipv4.ip_forward=1
            """,
            self.address,
        )
        if variant.DUAL_STACK:
            script = 'ip addr add "$1/64" dev nodes nodad; sysctl -qw net.ipv6.conf.all.forwarding=1'
            self.machine.shell(script, ipv6_of(self.address))

    def connect(self, node: Machine, address: str) -> None:
        """Give a machine the interface eth0, with this address and a default route."""
        self.machine.shell(
            """
            ip link add "$1" type veth peer name eth0
            ip link set "$1" master nodes up
            """,
            node.name,
        )
        # Process ids mean something outside only, so only the machine's network is entered.
        enter = ["nsenter", "--target", str(self.machine.pid), "--net"]
        subprocess.run([*enter, "ip", "link", "set", "eth0", "netns", str(node.pid)], check=True, timeout=60)
        node.shell(
            """
            ip addr add "$1/24" dev eth0
            ip link set eth0 up
            ip route add default via "$2"
            """,
            address, self.address,
        )  # fmt: skip
        if variant.DUAL_STACK:
            script = 'ip addr add "$1/64" dev eth0 nodad; ip route add ::/0 via "$2"'
            node.shell(script, ipv6_of(address), ipv6_of(self.address))
