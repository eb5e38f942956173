"""Real HTTP and TLS servers and clients in the pods of a lab, for layer 7 rules."""

from __future__ import annotations

import http.client
import socket
import socketserver
import ssl
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

from client.rest import RestClient
from lab.api.pki import ClusterKeys
from lab.apply import Applier
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.policysets import Manifest
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import eventually

HTTP, HTTPS = 8080, 8443
NAMES = ("shop.test", "www.shop.test", "bank.test", "shop.test.bank.test")
POLICIES = "/apis/crd.antrea.io/v1beta1/clusternetworkpolicies"
PATIENCE = 30.0


class Echo(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_GET

    def log_message(self, *_: Any) -> None:
        self.server.seen.append(self.requestline)


class Server(socketserver.ThreadingTCPServer):
    address_family, daemon_threads, allow_reuse_address = socket.AF_INET6, True, True
    seen: list[str]

    def handle_error(self, *_: Any) -> None:
        """Resets are expected."""


@contextmanager
def serving(pod: LabPod, keys: ClusterKeys, seen: list[str]) -> Iterator[None]:
    """The first line of whatever is answered is added to ``seen``."""
    with inside(pod.netns):
        servers = [Server(("::", port), Echo) for port in (HTTP, HTTPS)]
    servers[1].socket = keys.serving_context(NAMES).wrap_socket(
        servers[1].socket, server_side=True, do_handshake_on_connect=False
    )
    for server in servers:
        server.seen = seen
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
    try:
        yield
    finally:
        for server in servers:
            server.shutdown()
            server.server_close()


def connect(
    client: LabPod, address: str, port: int = HTTP, timeout: float = PATIENCE, source_port: int = 0
) -> socket.socket:
    """Connect from an unused port by default.

    A test that replaces a rule can leave a half-open socket on the server. A connection from that socket's
    client port times out, and the kernel may choose that port again.
    """
    with inside(client.netns):
        sock = socket.create_connection((address, port), timeout, ("", source_port or fresh_port()))
    if source_port:  # skip TIME_WAIT, so that the port can be used again
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return sock


def answered(sock: socket.socket, request: str, host: str = "any.test", body: bytes = b"") -> bool:
    """True, or the connection is reset. Silence raises TimeoutError."""
    connection = http.client.HTTPConnection(host)
    connection.sock = sock
    try:
        connection.request(*request.split(), body=body or None)
        return connection.getresponse().read() == body
    except ConnectionError:
        return False


def greeted(sock: socket.socket, keys: ClusterKeys, name: str | None) -> bool:
    """The same over TLS. The ClientHello takes two segments, as those with post-quantum keys do."""
    context = ssl.create_default_context(cadata=keys.authority.pem.decode())
    context.check_hostname = name is not None
    context.set_alpn_protocols(["http/1.1", *(letter * 200 for letter in "abcdefgh")])
    try:
        with context.wrap_socket(sock, server_hostname=name) as secured:
            return answered(secured, "GET /")
    except (ConnectionError, ssl.SSLEOFError):
        return False


def policy(direction: str, pods: str, allowed: list[Manifest], **rule: Any) -> Manifest:
    """One rule for the pods of the namespace x with these letters as names."""
    selector = {"matchExpressions": [{"key": "pod", "operator": "In", "values": list(pods)}]}
    namespace = {"matchLabels": {"kubernetes.io/metadata.name": "x"}}
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": direction},
        "spec": {
            "priority": 1,
            "appliedTo": [{"podSelector": selector, "namespaceSelector": namespace}],
            direction: [{"name": "web", "action": "Allow", "l7Protocols": allowed, **rule}],
        },
    }


async def enforce(client: RestClient, *policies: Manifest) -> None:
    for each in policies:
        await Applier(client).apply(each)
    for each in policies:
        await status(client, each["metadata"]["name"], "Realized")


async def status(client: RestClient, name: str, phase: str, words: str = "", path: str = POLICIES) -> None:
    async def check() -> bool:
        found = (await client.request("GET", f"{path}/{name}")).json()
        said = found.get("status", {})
        assert said.get("observedGeneration") == found["metadata"]["generation"], said
        assert (said["phase"], words in str(said)) == (phase, True), said
        return True

    await eventually(
        check, f"{name} is {phase}", timeout=3 * PATIENCE, interval=0.05, ignoring=AssertionError
    )


def suricata_of(lab: Lab, node: str, parent: str = "antrea-agent") -> int:
    """Return the process ID of the Suricata that is a child of this lab process."""
    parent_pid = lab.process(f"{node}/{parent}")["pid"]
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            name, _, rest = path.read_text().rpartition(")")
            if int(rest.split()[1]) == parent_pid and name.endswith("Suricata-Main"):
                return int(path.parent.name)
    raise AssertionError(f"{parent} of {node} runs no Suricata")
