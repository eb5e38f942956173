"""Send allowed and denied traffic continuously, and record every unexpected result.

The servers run here too, so a denied datagram counts when it arrives, even if no reply could return.
"""

from __future__ import annotations

import asyncio
import errno
import math
import socket
import struct
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from agent.net import dns
from lab.probing.ports import SourcePorts
from runtime.timeouts import wait_for
from tests.chaos.hosts import ABSENT
from tests.chaos.verdicts import Needs, Route, Symptom
from tests.support.multicast import Host
from tests.support.podnet import inside

TIMEOUT = 5.0  # seconds for a new connection
STALL_LIMIT = 75.0  # seconds of silence that count as a broken connection, outside an outage
MAX_BACKOFF = 120.0  # seconds between TCP's retransmissions
DATAGRAM_INTERVAL = 0.2
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Job = tuple[Callable[..., Awaitable[None]], *tuple[Any, ...]]  # a function and its arguments
_IP_FREEBIND = 15
_ports = SourcePorts()


@dataclass(frozen=True)
class Path:
    name: str
    source: Host
    server: Host
    port: int
    route: Route
    via: tuple[str, int] | None = None  # a Service address or multicast group to send to
    seen_as: tuple[str, ...] = ()  # the server must see one of these source addresses
    url: str = "/public"

    @property
    def destination(self) -> tuple[str, int]:
        return self.via or (self.server.ip, self.port)

    @property
    def multicast(self) -> bool:
        return Needs.MULTICAST in self.route.needs


@dataclass(frozen=True)
class Observation:
    path: Path
    symptom: Symptom
    time: float  # since the epoch, for comparison with logs
    detail: str


def _open(host: Host, kind: int) -> socket.socket:
    with inside(host.netns):
        sock = socket.socket(socket.AF_INET, kind)
    if kind == socket.SOCK_DGRAM:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 3)
    sock.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)  # a booting node gets its address later
    sock.setblocking(False)
    return sock


def bind_next_port(sock: socket.socket, ip: str, ports: SourcePorts) -> None:
    """Skip the ports that other programs of the host use, such as the BGP router."""
    while True:
        try:
            return sock.bind((ip, ports.take("chaos")))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise


def open_datagrams(source: Host, destination: tuple[str, int], port: int = 0) -> socket.socket:
    """Return a connected UDP socket, by default with a port that no conntrack entry has. Raises OSError."""
    with ExitStack() as on_error:
        sock = on_error.enter_context(_open(source, socket.SOCK_DGRAM))
        if port:
            sock.bind((source.ip, port))
        else:
            bind_next_port(sock, source.ip, _ports)
        sock.connect(destination)
        on_error.pop_all()
    return sock


@asynccontextmanager
async def connect(source: Host, destination: tuple[str, int], timeout: float) -> AsyncIterator[Streams]:
    """Connect from a port that no conntrack entry has. Raises OSError."""
    with _open(source, socket.SOCK_STREAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bind_next_port(sock, source.ip, _ports)
        await wait_for(asyncio.get_running_loop().sock_connect(sock, destination), timeout)
        reader, writer = await asyncio.open_connection(sock=sock.dup())
        with closing(writer):
            yield reader, writer


async def _request(
    streams: Streams, url: str, timeout: float, may_stall: Callable[[], bool] = lambda: False
) -> list[str]:
    """Return the server's address and the client's address as the server sees it."""
    reader, writer = streams
    writer.write(f"GET {url} HTTP/1.1\r\nHost: chaos.test\r\n\r\n".encode())
    while True:
        try:
            head = await wait_for(reader.readuntil(b"\r\n\r\n"), timeout)
            return head.decode().split()[-2:]
        except TimeoutError as error:
            if error.errno or not may_stall():  # only the kernel's own timeout has an errno
                raise
            timeout = 1.0


async def _respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError, EOFError, asyncio.CancelledError):
        while await wait_for(reader.readuntil(b"\r\n\r\n"), 8 * STALL_LIMIT):
            ends = " ".join(writer.get_extra_info(end)[0] for end in ("sockname", "peername"))
            writer.write(f"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nAddresses: {ends}\r\n\r\n".encode())


async def _serve_http(host: Host, port: int) -> None:
    sock = _open(host, socket.SOCK_STREAM)
    sock.bind((host.ip, port))
    with closing(await asyncio.start_server(_respond, sock=sock)):
        await asyncio.Future()


async def serve_dns(host: Host, addresses: Sequence[str] = (), ttl: int = 300) -> None:
    """Answer every query with one of the addresses, which its ID selects, or with the host's own."""
    loop = asyncio.get_running_loop()
    with _open(host, socket.SOCK_DGRAM) as sock:
        sock.bind((host.ip, 53))
        while True:
            query, client = await loop.sock_recvfrom(sock, 512)
            address = addresses[int.from_bytes(query[:2]) % len(addresses)] if addresses else host.ip
            record = struct.pack("!HHHIH4s", 0xC00C, 1, 1, ttl, 4, socket.inet_aton(address))
            with suppress(OSError):
                sock.sendto(query[:2] + struct.pack("!5H", 0x8180, 1, 1, 0, 0) + query[12:] + record, client)


async def _resolve(path: Path) -> None:
    with _open(path.source, socket.SOCK_DGRAM) as sock:
        for _ in range(2):  # as resolvers do; the agent drops a response that it has held for 2 s
            sock.sendto(dns.question(1, "www.chaos.test", 1), (path.server.ip, 53))
            with suppress(TimeoutError):
                await wait_for(asyncio.get_running_loop().sock_recv(sock, 512), TIMEOUT / 2)
                return
    raise TimeoutError("no DNS response")


async def _run_job(job: Job) -> None:
    function, *arguments = job
    try:
        await function(*arguments)
    except OSError:
        await asyncio.sleep(TIMEOUT)  # if its host has just disappeared, the job is cancelled meanwhile
        raise


class Traffic:
    """Runs the clients and servers of the allowed and the denied paths, which ``find_paths`` returns."""

    def __init__(self, find_paths: Callable[[], tuple[list[Path], list[Path]]]) -> None:
        self._find_paths = find_paths
        self.allowed, self.denied = allowed, denied = find_paths()
        self.denied_attempts = 0
        self.allowed_attempts = 0
        # By path name: the monotonic time at which the last successful attempt began.
        self.last_passed = {path.name: 0.0 for path in allowed + denied}
        # The same for requests on the long-lived connections.
        self.last_answered = {path.name: 0.0 for path in allowed if not path.multicast}
        # The same for each address of an Egress with several, by path name and address.
        self.last_seen: dict[tuple[str, str], float] = {}
        self._observations: list[Observation] = []
        self._attempts: set[asyncio.Task[None]] = set()
        self.policies_enforced = asyncio.Event()  # long-lived connections begin when this is set
        self._stalls_until = 0.0

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Let connections be silent during the block, and until TCP's next retransmission after it."""
        began, self._stalls_until = time.monotonic(), math.inf
        try:
            yield
        finally:
            ended = time.monotonic()
            self._stalls_until = ended + min(ended - began, MAX_BACKOFF) + TIMEOUT

    def _may_stall(self) -> bool:
        return time.monotonic() < self._stalls_until

    def take_observations(self) -> list[Observation]:
        taken, self._observations = self._observations, []
        return taken

    def _observe(self, path: Path, symptom: Symptom, detail: str) -> None:
        self._observations.append(Observation(path, symptom, time.time(), detail))

    def _passed(self, path: Path, began: float, detail: str) -> None:
        self.last_passed[path.name] = max(began, self.last_passed[path.name])
        if any(path.name == each.name for each in self.denied):
            self._observe(path, Symptom.LEAK, detail)

    async def run(self) -> None:
        """Run until cancelled. A path starts again as soon as an end has a new sandbox or address."""
        running: dict[Job, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while True:
                self.allowed, self.denied = self._find_paths()
                jobs = dict.fromkeys(job for path in self.allowed + self.denied for job in self._jobs(path))
                for job in running.keys() - jobs.keys():
                    running.pop(job).cancel()
                running |= {job: tasks.create_task(_run_job(job)) for job in jobs if job not in running}
                await asyncio.sleep(DATAGRAM_INTERVAL)

    def _jobs(self, path: Path) -> Iterator[Job]:
        if path.server == ABSENT:
            return
        if path.multicast:
            yield self._receive_group, path.server, path.destination[0]
        else:
            yield _serve_http, path.server, path.port
            yield self._receive_port, path.server, path.port
        if Needs.DNS_INTERCEPTION in path.route.needs:
            yield serve_dns, path.server
        if path.source == ABSENT:
            return
        if path.multicast:
            yield self._send_datagrams, path
        elif path in self.allowed:
            yield self._connect_repeatedly, path
            yield self._hold_connection, path
            if Needs.EGRESS_LIST in path.route.needs:
                yield self._send_from_new_ports, path
        else:
            yield self._try_denied_connections, path
            if Needs.SURICATA not in path.route.needs:
                yield self._send_datagrams, path

    async def _receive_group(self, host: Host, group: str) -> None:
        await self._receive(host.join(group))

    async def _receive_port(self, host: Host, port: int) -> None:
        sock = _open(host, socket.SOCK_DGRAM)
        sock.bind((host.ip, port))
        await self._receive(sock)

    async def _receive(self, sock: socket.socket) -> None:
        paths = {path.name: path for path in self.allowed + self.denied}
        with sock:
            sock.setblocking(False)
            while True:
                data, (client, _) = await asyncio.get_running_loop().sock_recvfrom(sock, 512)
                sent, name = data.decode().split(" ", 1)
                if not paths[name].seen_as:
                    self._passed(paths[name], float(sent), f"UDP from {client}")
                elif client in paths[name].seen_as:
                    self.last_seen[name, client] = float(sent)
                else:
                    self._observe(paths[name], Symptom.WRONG_ANSWER, f"UDP from {client}")

    def send_from(self, source: Host, path: Path) -> None:
        """Send one datagram of a path from another source, to which the same policy applies."""
        with _open(source, socket.SOCK_DGRAM) as sock:
            sock.sendto(f"{time.monotonic()} {path.name}".encode(), path.destination)

    async def _send_from_new_ports(self, path: Path) -> None:
        """Make each datagram a new connection, because NAT chooses a connection's address only once."""
        while True:
            with _open(path.source, socket.SOCK_DGRAM) as sock, suppress(OSError):
                bind_next_port(sock, path.source.ip, _ports)
                sock.sendto(f"{time.monotonic()} {path.name}".encode(), path.destination)
            await asyncio.sleep(DATAGRAM_INTERVAL)

    async def _send_datagrams(self, path: Path) -> None:
        while True:
            with _open(path.source, socket.SOCK_DGRAM) as sock:
                opened = time.monotonic()
                for _ in range(50):
                    now = time.monotonic()
                    with suppress(OSError):
                        sock.sendto(f"{now} {path.name}".encode(), path.destination)
                    if path in self.denied:
                        self.denied_attempts += 1
                    elif now - self.last_passed[path.name] > TIMEOUT:
                        self._observe(path, Symptom.UNAVAILABLE, "no datagram arrives")
                    await asyncio.sleep(DATAGRAM_INTERVAL)
                    if path in self.denied and self.last_passed[path.name] >= opened:
                        break  # conntrack would let this socket's later datagrams pass too

    async def _try_denied_connections(self, path: Path) -> None:
        while True:
            began = time.monotonic()
            self.denied_attempts += 1
            with suppress(OSError, EOFError):
                async with connect(path.source, path.destination, 2.0) as streams:
                    if Needs.SURICATA in path.route.needs:  # layer 7 rules allow the handshake
                        await _request(streams, path.url, 2.0)
                    self._passed(path, began, "TCP")
            await asyncio.sleep(began + 4.0 - time.monotonic())

    async def _connect_repeatedly(self, path: Path) -> None:
        async with asyncio.TaskGroup() as tasks:
            while True:
                attempt = tasks.create_task(self._connect_once(path))
                self._attempts.add(attempt)
                attempt.add_done_callback(self._attempts.discard)
                await asyncio.sleep(2.0)

    async def finish_attempts(self) -> None:
        """Wait for the results of the new connections that have begun."""
        if self._attempts:
            await asyncio.wait(self._attempts)

    async def _connect_once(self, path: Path) -> None:
        began = time.monotonic()
        self.allowed_attempts += 1
        try:
            if Needs.DNS_INTERCEPTION in path.route.needs:
                await _resolve(path)
            async with connect(path.source, path.destination, TIMEOUT) as streams:
                server, client = await _request(streams, path.url, TIMEOUT)
        except (OSError, EOFError) as error:
            self._observe(path, Symptom.UNAVAILABLE, f"{error!r} after {time.monotonic() - began:.1f} s")
            return
        if server == path.server.ip and (not path.seen_as or client in path.seen_as):
            self._passed(path, began, "TCP")
        else:
            self._observe(path, Symptom.WRONG_ANSWER, f"{server} saw {client}")

    async def _hold_connection(self, path: Path) -> None:
        await self.policies_enforced.wait()
        while True:
            established = False
            try:
                async with connect(path.source, path.destination, TIMEOUT) as streams:
                    while True:
                        began = time.monotonic()
                        if established:
                            _, client = await _request(streams, path.url, STALL_LIMIT, self._may_stall)
                        else:
                            _, client = await _request(streams, path.url, TIMEOUT)
                        if Needs.STRICT_EGRESS in path.route.needs and client not in path.seen_as:
                            self._observe(path, Symptom.WRONG_ANSWER, f"an open connection has {client}")
                        established, self.last_answered[path.name] = True, began
                        await asyncio.sleep(0.5)
            except (OSError, EOFError) as error:
                if established:
                    self._observe(path, Symptom.BROKEN, repr(error))
            except asyncio.CancelledError:
                if established:
                    self._observe(path, Symptom.BROKEN, "an end lost its sandbox or its address")
                raise
            await asyncio.sleep(0.5)
