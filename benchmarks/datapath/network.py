"""The hosts and paths that the cluster and the baseline have in common."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from benchmarks import common

WITHIN, BETWEEN, SERVICE, EGRESS = PATHS = ("within a node", "between nodes", "Service", "Egress")
HTTP_PORT, IPERF_PORT = 8080, 5201
ENDPOINT_PORTS = (8080, 8081, 8082)  # the Service balances HTTP among these ports of one Pod
EGRESS_IP = "172.31.0.157"  # on the second node


class Host(NamedTuple):
    netns: str  # the path of its network namespace
    ip: str

    def command(self, *argv: str) -> list[str]:
        return ["nsenter", f"--net={self.netns}", "--", *argv]

    def run(self, *argv: str) -> str:
        """Return a command's output. Raises RuntimeError if it fails."""
        done = subprocess.run(self.command(*argv), capture_output=True, text=True, timeout=common.TIMEOUT)
        if done.returncode:
            raise RuntimeError(f"`{' '.join(argv)}` failed in {self.netns}: {done.stdout}{done.stderr}")
        return done.stdout

    def packets(self) -> int:
        """Return the number of packets that eth0 has received and sent."""
        fields = self.run("grep", "-w", "eth0", "/proc/net/dev").split()
        return int(fields[2]) + int(fields[10])


class TrafficPath(NamedTuple):
    client: Host
    target: str  # the address to which the client connects
    server: Host
    source: str  # the address that the server must see


@dataclass(frozen=True)
class Network:
    nodes: tuple[Host, ...]
    client: Host  # a Pod on the first node
    local: Host  # another Pod on that node
    remote: Host  # a Pod on the second node, and an endpoint of the Service
    outside: Host
    service_ip: str

    @property
    def paths(self) -> Mapping[str, TrafficPath]:
        client = self.client
        return {
            WITHIN: TrafficPath(client, self.local.ip, self.local, client.ip),
            BETWEEN: TrafficPath(client, self.remote.ip, self.remote, client.ip),
            SERVICE: TrafficPath(client, self.service_ip, self.remote, client.ip),
            EGRESS: TrafficPath(client, self.outside.ip, self.outside, EGRESS_IP),
        }
