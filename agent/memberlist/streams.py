"""TCP: nodes that meet, and now and then two that know one another, exchange all that they know."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from agent.memberlist import exchange, timing
from agent.memberlist.exchange import LARGEST, Entry, Measure
from agent.memberlist.gossip import Gossip
from agent.memberlist.losses import Losses
from agent.memberlist.messages import Ack, Endpoint, Kind, Malformed, Ping, decode, encode
from agent.memberlist.packets import expand
from agent.memberlist.sealing import OVERHEAD, Seal, Unreadable
from runtime.timeouts import wait_for

PATIENCE = 2.0  # seconds for all that happens on one connection
MOST = 16  # connections from outside at once
_WAITING = 128  # that the kernel accepts while the event loop is held up: they show that the machine is there
_PIECE = 64 << 10
_STEP = 250  # members that are merged before others get the event loop


class Streams:
    """Speaks with other nodes over TCP, and answers them. ``done`` is called after the gossip has learned."""

    def __init__(self, gossip: Gossip, seal: Seal, losses: Losses, done: Callable[[], None]) -> None:
        self._gossip = gossip
        self._seal = seal
        self._losses = losses
        self._done = done
        self._answering: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def serving(self, local: Endpoint) -> AsyncIterator[None]:
        """Raises OSError where the address is not this node's, or the port is taken."""
        server = await asyncio.start_server(self._accept, *local, limit=_PIECE, backlog=_WAITING)
        try:
            yield
        finally:
            server.close()
            for task in self._answering:
                task.cancel()
            await asyncio.gather(*self._answering, return_exceptions=True)

    async def sync(self, peer: Endpoint) -> None:
        """Exchange everything with a node, if it can be reached."""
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
        """Ask an agent whether it is there; its kernel answers for the machine even if the agent does not."""

        def reached() -> None:
            self._gossip.reached(ping, time.monotonic())

        try:
            answer = await self._ask(peer, encode(ping), Kind.ACK, timing.AWAY, reached)
        except ConnectionRefusedError:  # nobody listens: the agent is being started
            reached()
            return
        if answer is not None:
            self._gossip.answered(ping, time.monotonic())
            self._done()

    async def _ask(
        self,
        peer: Endpoint,
        message: bytes,
        kind: Kind,
        patience: float,
        connected: Callable[[], None] | None = None,
    ) -> bytes | None:
        """None where no answer comes. ``connected`` is called again and again for as long as there is a
        connection. Raises ConnectionRefusedError."""
        try:
            async with asyncio.timeout(patience):
                reader, writer = await _connect(peer)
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
            pass  # it is not there, and that is looked after elsewhere
        except Unreadable:
            self._losses.unreadable(peer[0])
        except Malformed as error:
            self._losses.malformed(peer[0], error)
        return None

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host = (writer.get_extra_info("peername") or ("?",))[0]
        if len(self._answering) >= MOST:
            self._losses.refused(host)
            writer.transport.abort()
            return
        task = asyncio.create_task(self._answer(reader, writer, host), name="memberlist-answer")
        self._answering.add(task)
        task.add_done_callback(self._answering.discard)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str) -> None:
        try:
            async with asyncio.timeout(PATIENCE):
                message = await self._read(reader, host)
                match message[0]:
                    case Kind.PUSH_PULL:
                        entries = exchange.decode(message)
                        await asyncio.sleep(0)  # with thousands of members each of the two is a long step
                        known = exchange.encode(self._gossip.members.entries(), join=False)
                        await self._write(writer, host, known)
                        await self._merge(entries)
                    case Kind.PING:
                        said = decode(message)
                        if isinstance(said, Ping) and said.node in ("", self._gossip.members.me.name):
                            await self._write(writer, host, encode(Ack(said.seq_no)))
                    case Kind.USER:
                        pass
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

    async def _merge(self, entries: list[Entry]) -> None:
        for start in range(0, len(entries), _STEP):
            await asyncio.sleep(0)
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
        """One whole message. Raises EOFError, Unreadable and Malformed."""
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
        message, measure = bytearray(first), Measure()
        while not measure.complete(message):
            piece = await reader.read(_PIECE)
            if not piece:
                raise EOFError
            message += piece
            if len(message) > LARGEST:
                raise Malformed(f"a message is longer than {LARGEST} octets")
        return bytes(message)


async def _connect(peer: Endpoint) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """The connection breaks within 3 s of the machine's end, also while nobody says anything."""
    sock = socket.socket(socket.AF_INET6 if ":" in peer[0] else socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            sock.setsockopt(socket.IPPROTO_TCP, option, 1)
        await wait_for(asyncio.get_running_loop().sock_connect(sock, peer), timing.DEAD)
        return await asyncio.open_connection(sock=sock, limit=_PIECE)
    except BaseException:
        sock.close()
        raise


async def _repeat(what: Callable[[], None]) -> None:
    while True:
        what()
        await asyncio.sleep(timing.PING)
