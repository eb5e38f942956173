"""A node with HostServices, a client beside it, and somebody for the bridge who says what arrives.

client 192.0.2.9 ─── eth0 192.0.2.1, node, antrea-gw0 10.77.1.1 ─── bridge
"""

from __future__ import annotations

import ipaddress
import select
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from agent.datapath.pipeline.registers import VIRTUAL_MAC
from agent.features.proxy.model import BalancedPort, Changes, Endpoint, Frontend, FrontendType, PortKey
from agent.net.model import NodeConfig
from agent.net.wellknown import VIRTUAL_IP, VIRTUAL_NODE_IP
from tests.agent.hostips.segment import Segment
from tests.agent.proxy.hostworker import Setup, encode
from tests.support.nft import without_empty_table
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

ip, network = ipaddress.ip_address, ipaddress.ip_network

NODE = NodeConfig(
    name="n1",
    transport_ips=(ip("192.0.2.1"), ip("2001:db8::1")),
    pod_cidrs=(network("10.77.1.0/24"), network("fd00:77:1::/64")),
    gateway_name="antrea-gw0",
    gateway_mac="0a:00:00:00:00:01",
    gateway_ips=(ip("10.77.1.1"), ip("fd00:77:1::1")),
    gateway_ofport=32769,
    tunnel_ofport=32768,
)
NODE_IP = {4: "192.0.2.1", 6: "2001:db8::1"}
CLIENT_IP = {4: "192.0.2.9", 6: "2001:db8::9"}
GATEWAY_IP = {4: "10.77.1.1", 6: "fd00:77:1::1"}
CLUSTER_IP = {4: "10.96.0.10", 6: "fd00:96::10"}
EXTERNAL_IP = {4: "198.51.100.7", 6: "2001:db8:1::7"}
PORT, NODE_PORT = 80, 30080
PATIENCE = 10.0


class Seen(NamedTuple):
    """How a connection looks in the bridge."""

    source: str
    destination: str


def service(
    version: int = 4,
    *frontends: Frontend,
    name: str = "web",
    port: str = "",
    local: tuple[Endpoint, ...] | None = None,
    health_port: int = 0,
    protocol: str = "TCP",
) -> Changes:
    """A Service at all of the addresses above, or at the given frontends."""
    frontends = frontends or (
        Frontend(FrontendType.CLUSTER_IP, ip(CLUSTER_IP[version]), PORT),
        Frontend(FrontendType.NODE_PORT, None, NODE_PORT),
        Frontend(FrontendType.LOAD_BALANCER, ip(EXTERNAL_IP[version]), PORT),
    )
    balanced = BalancedPort(protocol, frontends, (), local, health_port=health_port)
    return {PortKey("default", name, port, version): balanced}


class Agent:
    """HostServices in a process of its own, in the node's network namespace."""

    def __init__(self, node: Namespace, setup: Setup) -> None:
        self._process = subprocess.Popen(
            node.command(sys.executable, "-m", "tests.agent.proxy.hostworker"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self._send(setup)

    def _send(self, something: object) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(encode(something))
        self._process.stdin.flush()

    def hear(self) -> str:
        output = self._process.stdout
        assert output is not None
        assert select.select([output], [], [], 30)[0], "the agent says nothing"
        return output.readline().decode().strip()

    def apply(self, changes: Changes) -> list[str]:
        """The addresses at which everybody reaches NodePorts then."""
        self._send(changes)
        return self.hear().split()

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()


class World:
    def __init__(self, node: Namespace, client: Namespace, bridge: Namespace) -> None:
        self.node, self.client, self.bridge = node, client, bridge
        self.agents: list[Agent] = []  # that run

    @contextmanager
    def agent(self, **setup: object) -> Iterator[Agent]:
        """Whatever it has set up stays."""
        agent = Agent(self.node, Setup(**{"node": NODE, **setup}))  # type: ignore[arg-type]
        self.agents.append(agent)
        try:
            yield agent
        finally:
            self.agents.remove(agent)
            agent.kill()

    def clean(self) -> None:
        with self.agent(proxy_all=False) as agent:
            assert agent.hear() == "removed"

    def rules(self) -> str:
        return without_empty_table(self.node.run("nft", "list", "ruleset"))

    def routes(self, version: int = 4) -> set[str]:
        """To Services."""
        lines = self.node.run("ip", f"-{version}", "route", "show", "proto", "98").splitlines()
        return {" ".join(line.split(" proto ")[0].split(" metric ")[0].split()) for line in lines}


def connect(source: Namespace, address: str, port: int, own: str = "", timeout: float = 3.0) -> Seen | None:
    """Whom the bridge sees; None where nobody answers."""
    with inside(source.path):
        sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    with sock:
        sock.settimeout(timeout)
        if own:
            sock.bind((own, 0))
        try:
            sock.connect((address, port))
            return Seen(*sock.recv(200).decode().replace("::ffff:", "").split())
        except OSError:
            return None


_ANSWERING = f"""
import socketserver
class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.sendall(f"{{self.client_address[0]}} {{self.request.getsockname()[0]}}".encode())
class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    address_family = 10
for port in ({PORT}, {NODE_PORT}):
    server = Server(("::", port), Handler)
    import threading
    threading.Thread(target=server.serve_forever).start()
print(flush=True)
"""


@contextmanager
def world(prefix: str) -> Iterator[World]:
    with Segment(prefix) as segment, Namespace(unique(f"{prefix}-bridge")) as bridge:
        node, client = segment.add("node", 1), segment.add("client", 9)
        node.run("ip", "link", "add", "antrea-gw0", "address", NODE.gateway_mac, "type", "veth",
                 "peer", "name", "eth0", "address", VIRTUAL_MAC, "netns", bridge.name)  # fmt: skip
        node.run("ip", "link", "set", "antrea-gw0", "up")
        bridge.run("ip", "link", "set", "eth0", "up")
        _write(node, {"ipv4/ip_forward": "1", "ipv6/conf/all/forwarding": "1"})
        for version, gateway in GATEWAY_IP.items():
            length = {4: 24, 6: 64}[version]
            node.run(
                "ip", "addr", "add", f"{gateway}/{length}", "dev", "antrea-gw0", *["nodad"] * (version == 6)
            )
            for address in (VIRTUAL_NODE_IP, VIRTUAL_IP, CLUSTER_IP, EXTERNAL_IP):
                bridge.run("ip", "addr", "add", str(address[version]), "dev", "lo")
            bridge.run("ip", "route", "add", gateway, "dev", "eth0")
            bridge.run("ip", f"-{version}", "route", "add", "default", "via", gateway)
            bridge.run("ip", "neigh", "add", gateway, "lladdr", NODE.gateway_mac, "dev", "eth0")
            client.run("ip", "route", "add", EXTERNAL_IP[version], "via", NODE_IP[version])
        answering = subprocess.Popen(
            bridge.command(sys.executable, "-c", _ANSWERING), stdout=subprocess.PIPE, stdin=subprocess.DEVNULL
        )
        try:
            assert answering.stdout is not None
            answering.stdout.readline()
            yield World(node, client, bridge)
        finally:
            answering.kill()
            answering.communicate()


def _write(namespace: Namespace, settings: Mapping[str, str]) -> None:
    for key, value in settings.items():
        namespace.run("sh", "-c", f"echo {value} > /proc/sys/net/{key}")
