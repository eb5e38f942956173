"""Gossip over TCP: full state exchanges, on joining and periodically, fallback pings and agents' requests."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

from agent.features.egress.memberlist import exchange, timing
from agent.features.egress.memberlist.exchange import LARGEST, Entry, MessageScanner
from agent.features.egress.memberlist.gossip import Gossip
from agent.features.egress.memberlist.losses import Losses
from agent.features.egress.memberlist.messages import Ack, Endpoint, Kind, Malformed, Ping, decode, encode
from agent.features.egress.memberlist.packets import expand
from agent.features.egress.memberlist.sealing import OVERHEAD, Keyring, Unreadable
from runtime.pace import Pace, paced
from runtime.timeouts import wait_for

PATIENCE = 2.0  # seconds for all that happens on one connection
MOST = 16  # connections from outside at once
_WAITING = 128  # listen backlog; accepted connections prove the host is up while the agent is stalled
_PIECE = 64 << 10
_STEP = 250  # members that are merged in one call
REQUEST_TIMEOUT = 20.0  # seconds
RESPONSE_TIMEOUT = 5.0  # seconds after which an agent that has not answered a ping counts as hung
MAX_REQUESTS = 256  # authenticated requests at once, in addition to MOST
_USER = bytes((Kind.USER,))

RequestHandler = Callable[[str, bytes], Awaitable[bytes]]
"""Returns the response to a sender's request. May raise Malformed or OSError."""


class Streams:
    """The gossip TCP client and server. Calls ``done`` after updating the gossip state."""

    def __init__(self, gossip: Gossip, seal: Keyring, losses: Losses, done: Callable[[], None]) -> None:
        self._gossip = gossip
        self._seal = seal
        self._losses = losses
        self._done = done
        self._answering: set[asyncio.Task[None]] = set()
        self._requests = 0
        self.handler: RequestHandler | None = None

    @property
    def _authenticated(self) -> bool:
        return self._seal.verify_incoming and self._seal.verify_outgoing

    @asynccontextmanager
    async def serving(self, local: Endpoint) -> AsyncIterator[None]:
        """Accept connections within the context. Raises OSError if ``local`` cannot be bound."""
        server = await asyncio.start_server(self._accept, *local, limit=_PIECE, backlog=_WAITING)
        try:
            yield
        finally:
            server.close()
            for task in self._answering:
                task.cancel()
            await asyncio.gather(*self._answering, return_exceptions=True)

    async def sync(self, peer: Endpoint) -> None:
        """Exchange the full membership state with a peer, if it is reachable."""
        entries = exchange.encode(self._gossip.members.entries(), join=True)
        answer = None
        with suppress(ConnectionRefusedError):
            answer = await self._ask(peer, entries, Kind.PUSH_PULL, PATIENCE)
        if answer is not None:
            try:
                await self._merge(exchange.decode(answer))
            except Malformed as error:
                self._losses.malformed(peer[0], error)

    async def ping(self, peer: Endpoint, ping: Ping) -> None:
        """Ping a peer over TCP. Even a refused connection shows that its host is up."""

        def reached() -> None:
            self._gossip.reached(ping, time.monotonic())

        try:
            answer = await self._ask(peer, encode(ping), Kind.ACK, timing.AWAY, reached)
        except ConnectionRefusedError:  # the agent is restarting
            reached()
            return
        if answer is not None:
            self._gossip.answered(ping, time.monotonic())
            self._done()

    async def responds(self, source: str, peer: Endpoint, name: str) -> bool:
        """Return whether the agent of the Node ``name`` answers a ping. Agents of all versions do."""
        ping = encode(Ping(0, name, self._gossip.members.me.name))
        with suppress(ConnectionRefusedError):
            return await self._ask(peer, ping, Kind.ACK, RESPONSE_TIMEOUT, source=source) is not None
        return False

    async def request(self, source: str, peer: Endpoint, payload: bytes) -> bytes | None:
        """Send a user message from the address ``source``, and return the response, or None on failure.

        Agents without a handler close the connection. Nothing is sent while gossip allows plaintext.
        """
        if self._authenticated:
            with suppress(ConnectionRefusedError):
                if response := await self._ask(
                    peer, _USER + payload, Kind.USER, REQUEST_TIMEOUT, source=source
                ):
                    return response[1:]
        return None

    async def _ask(
        self,
        peer: Endpoint,
        message: bytes,
        kind: Kind,
        patience: float,
        connected: Callable[[], None] | None = None,
        source: str = "",
    ) -> bytes | None:
        """Send a request and return the reply, or None on failure. Calls ``connected`` periodically while the
        connection is open. Raises ConnectionRefusedError.
        """
        connect_timeout = PATIENCE if source else min(PATIENCE, self._gossip.members.me.periods.dead)
        try:
            async with asyncio.timeout(patience):
                reader, writer = await _connect(peer, connect_timeout, source)
                telling = asyncio.create_task(_repeat(connected)) if connected is not None else None
                try:
                    await self._write(writer, peer[0], message)
                    answer = await self._read(reader, peer[0])
                finally:
                    if telling is not None:
                        telling.cancel()
                    writer.close()
            if answer[0] != kind:
                raise Malformed(f"a message of kind {answer[0]} is no answer; {kind.name} would be")
            return answer
        except ConnectionRefusedError:
            raise
        except (OSError, TimeoutError, EOFError):
            pass  # the failure detector handles unreachable peers
        except Unreadable:
            self._losses.unreadable(peer[0])
        except Malformed as error:
            self._losses.malformed(peer[0], error)
        return None

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host = (writer.get_extra_info("peername") or ("?",))[0]
        if len(self._answering) - self._requests >= MOST:
            self._losses.refused(host)
            writer.transport.abort()
            return
        task = asyncio.create_task(self._answer(reader, writer, host), name="memberlist-answer")
        self._answering.add(task)
        task.add_done_callback(self._answering.discard)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str) -> None:
        try:
            async with asyncio.timeout(PATIENCE) as timeout:
                message = await self._read(reader, host)
                match message[0]:
                    case Kind.PUSH_PULL:
                        pace = Pace()  # with thousands of members, decoding and encoding each take long
                        entries = exchange.decode(message)
                        if pace.due():
                            await pace.yield_to_loop()
                        known = exchange.encode(self._gossip.members.entries(), join=False)
                        await self._write(writer, host, known)
                        await self._merge(entries)
                    case Kind.PING:
                        said = decode(message)
                        if isinstance(said, Ping) and said.node in ("", self._gossip.members.me.name):
                            await self._write(writer, host, encode(Ack(said.seq_no)))
                    case Kind.USER:
                        timeout.reschedule(asyncio.get_running_loop().time() + REQUEST_TIMEOUT)
                        await self._handle_request(writer, host, message[1:])
                    case kind:
                        raise Malformed(f"a message of kind {kind} does not begin a connection")
        except (OSError, TimeoutError, EOFError):
            pass
        except Unreadable:
            self._losses.unreadable(host)
        except Malformed as error:
            self._losses.malformed(host, error)
        finally:
            writer.close()

    async def _handle_request(self, writer: asyncio.StreamWriter, host: str, payload: bytes) -> None:
        if self.handler is None or not self._authenticated or self._requests >= MAX_REQUESTS:
            return
        self._requests += 1
        try:
            await self._write(writer, host, _USER + await self.handler(host, payload))
        finally:
            self._requests -= 1

    async def _merge(self, entries: list[Entry]) -> None:
        async for start in paced(range(0, len(entries), _STEP)):
            self._gossip.merge(entries[start : start + _STEP], time.monotonic())
        self._gossip.joined()
        self._done()

    async def _write(self, writer: asyncio.StreamWriter, host: str, message: bytes) -> None:
        if self._seal.verify_outgoing:
            head = bytes((Kind.ENCRYPTED,)) + (len(message) + OVERHEAD).to_bytes(4, "big")
            message = head + self._seal.close(message, host, time.monotonic(), head)
        writer.write(message)
        await writer.drain()

    async def _read(self, reader: asyncio.StreamReader, host: str) -> bytes:
        """Read, decrypt and decompress one message. Raises EOFError, Unreadable or Malformed."""
        message = await reader.readexactly(1)
        if message[0] == Kind.ENCRYPTED:
            size = await reader.readexactly(4)
            length = int.from_bytes(size, "big")
            if length > LARGEST:
                raise Malformed(f"a message of {length} octets is longer than {LARGEST}")
            sealed = await reader.readexactly(length)
            message = self._seal.open(sealed, host, time.monotonic(), message + size)
        elif self._seal.verify_incoming:
            raise Unreadable
        else:
            message = await self._read_plain(reader, message)
        if message[:1] == bytes((Kind.COMPRESSED,)):
            # Off the event loop: the state of a thousand members takes some 30 ms.
            message = await asyncio.to_thread(expand, message[1:], LARGEST)
        if not message:
            raise Malformed("an empty message")
        return message

    async def _read_plain(self, reader: asyncio.StreamReader, first: bytes) -> bytes:
        message, measure = bytearray(first), MessageScanner()
        while not measure.complete(message):
            piece = await reader.read(_PIECE)
            if not piece:
                raise EOFError
            message += piece
            if len(message) > LARGEST:
                raise Malformed(f"a message is longer than {LARGEST} octets")
        return bytes(message)


async def _connect(
    peer: Endpoint, timeout: float, source: str
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open a TCP connection whose keepalive detects a dead host within 3 s."""
    sock = socket.socket(socket.AF_INET6 if ":" in peer[0] else socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        if source:
            sock.bind((source, 0))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            sock.setsockopt(socket.IPPROTO_TCP, option, 1)
        await wait_for(asyncio.get_running_loop().sock_connect(sock, peer), timeout)
        return await asyncio.open_connection(sock=sock, limit=_PIECE)
    except BaseException:
        sock.close()
        raise


async def _repeat(what: Callable[[], None]) -> None:
    while True:
        what()
        await asyncio.sleep(timing.PING)
