"""Send requests from network namespaces, and wait for the expected answers."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from functools import partial

from lab.inventory import LabPod
from tests.combinations.scene import DATAGRAMS, INSPECTED, OPEN, REJECTED, TIMEOUT
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
REFUSED, RESET, DROPPED = "ConnectionRefusedError", "ConnectionResetError", "TimeoutError"
IP_MTU = 14
LARGE = b"x" * 4000  # fills packets of the whole MTU
PUBLIC, PRIVATE = (b"GET /%s HTTP/1.1\r\nHost: web\r\n\r\n" % path for path in (b"public", b"private"))

wait = partial(eventually, timeout=TIMEOUT, interval=0.3)


def socket_in(netns: str | None, ip: str, kind: int) -> socket.socket:
    assert netns
    with inside(netns):
        return socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, kind)


def listening(netns: str | None, ip: str, port: int, kind: int) -> socket.socket:
    server = socket_in(netns, ip, kind)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind((ip, port))
    if kind == TCP:
        server.listen()
    return server


def route_mtu(netns: str | None, ip: str) -> int:
    with socket_in(netns, ip, UDP) as client:
        client.connect((ip, DATAGRAMS))
        return client.getsockopt(socket.IPPROTO_IP, IP_MTU)


def request(netns: str | None, ip: str, port: int, data: bytes = LARGE, kind: int = TCP) -> str:
    """Return the last line of the answer, or the name of the error. Without data, only connect."""
    with socket_in(netns, ip, kind) as client:
        client.settimeout(stretched(1))
        try:
            client.connect((ip, port))
            client.sendall(data)
            return client.recv(4096).decode("latin-1").strip().rpartition("\n")[2] if data else "connected"
        except OSError as error:
            return type(error).__name__


async def expect(
    answer: str, netns: str | None, ip: str, port: int, data: bytes = LARGE, kind: int = TCP
) -> None:
    what = f"{data[:12]!r} from {netns} to {ip}, port {port}"
    await wait(partial(request, netns, ip, port, data, kind), what, equals=answer, in_thread=True)


async def check_path(netns: str | None, ip: str, server: LabPod, ports: Mapping[int, int] = {}) -> None:
    """Check that TCP and UDP reach a server, and that its policies apply. ``ports`` translates its ports."""
    for answer, port, data, kind in (
        (server.key, OPEN, LARGE, TCP),
        (server.key, DATAGRAMS, b"hello", UDP),
        (server.key, INSPECTED, PUBLIC, TCP),
        (RESET, INSPECTED, PRIVATE, TCP),
        (REFUSED, REJECTED, LARGE, TCP),
    ):
        await expect(answer, netns, ip, ports.get(port, port), data, kind)
