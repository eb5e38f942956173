"""An asyncio OpenFlow connection to a bridge's management socket.

A request returns the reply with its xid or raises ``SwitchError``. Unsolicited messages (packet-ins, port
changes, flow monitors) go to handlers. If the peer closes the connection, sends invalid data or times out,
all pending requests raise ``ConnectionLost``. agent.datapath.pipeline.programmer does the reconnecting.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Protocol, cast

from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.events import EchoRequest, ErrorMessage, Event, Hello, MultipartReply
from agent.datapath.openflow.codec.messages import Multipart
from agent.datapath.openflow.codec.stream import Stream
from runtime.timeouts import wait_for

log = logging.getLogger(__name__)

ANSWER_TIMEOUT = 10.0  # seconds for any answer; a commit of 100,000 flows takes about half a second
ECHO_INTERVAL = 5.0
SILENCE_LIMIT = 30.0  # seconds without data before the peer is considered dead
MAX_ANSWER = 512 << 20  # bytes of one multipart answer: a million flows
MAX_QUESTIONS = 1024

# Bundles number their messages from here on, one bundle after the other (see bundle.py).
BUNDLE_XIDS = 0x80000000


class OpenFlowError(Exception):
    """The base class of connection errors."""


class ConnectionLost(OpenFlowError):
    """The connection is gone; the message says why."""


class SwitchError(OpenFlowError):
    """The switch refused a message."""

    def __init__(self, error: ErrorMessage) -> None:
        super().__init__(str(error))
        self.error = error


class Sink(Protocol):
    """Receives the replies to a bundle's messages."""

    def answer(self, event: Event) -> None: ...


class _PendingRequest:
    """A request that awaits its reply. Collects the parts of a multipart reply."""

    __slots__ = ("future", "parts", "size")

    def __init__(self, future: asyncio.Future[Event]) -> None:
        self.future = future
        self.parts: list[bytes] | None = None
        self.size = 0


class Connection(asyncio.Protocol):
    """An open connection. Make one with ``Connection.open``, end it with ``close``."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.sink: Sink | None = None
        self.bundle_xid = BUNDLE_XIDS  # of the first message of the next bundle
        self._loop = asyncio.get_running_loop()
        self._stream = Stream()
        self._transport: asyncio.Transport | None = None
        self._questions: dict[int, _PendingRequest] = {}
        self._handlers: dict[type[Event], list[Callable[[Event], None]]] = {}
        self._last_xid = 0
        self._writable = asyncio.Event()
        self._writable.set()
        self._hello: asyncio.Future[None] = self._loop.create_future()
        self._lost: asyncio.Future[str] = self._loop.create_future()
        self._silence = 0.0  # seconds of unanswered echo requests
        self._echo: asyncio.Task[None] | None = None

    @classmethod
    async def open(cls, path: str | Path, *, timeout: float = 5.0, controller_id: int = 0) -> Connection:
        """Connect, handshake and subscribe to the packet-ins for ``controller_id``. Raises OSError or
        ConnectionLost.
        """
        loop = asyncio.get_running_loop()
        _, connection = await wait_for(
            loop.create_unix_connection(lambda: cls(str(path)), str(path)), timeout
        )
        try:
            connection.send(m.hello(connection.next_xid()))
            try:
                await wait_for(asyncio.shield(connection._hello), timeout)
            except TimeoutError:
                raise ConnectionLost(
                    f"{path} accepted a connection but said no hello in {timeout} s"
                ) from None
            # Without a miss_send_len, OVS sends no asynchronous messages on this socket.
            connection.send(m.set_config(connection.next_xid()))
            connection.send(m.set_packet_in_format(connection.next_xid()))
            if controller_id:
                connection.send(m.set_controller_id(connection.next_xid(), controller_id))
            await connection.barrier(timeout=timeout)
        except BaseException:
            await connection.close()
            raise
        connection._echo = loop.create_task(connection._keep_alive(), name=f"openflow-echo {path}")
        return connection

    # --- asyncio.Protocol ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are no subclasses of asyncio's.
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=1 << 20)

    def data_received(self, data: bytes) -> None:
        self._silence = 0.0
        try:
            events = self._stream.receive(data)
        except CodecError as error:
            self._end(f"{self.path} sent bytes that are not OpenFlow 1.5: {error}")
            return
        for event in events:
            try:
                self._dispatch(event)
            except Exception:
                log.exception("a handler failed on %s", type(event).__name__)

    def connection_lost(self, error: Exception | None) -> None:
        self._end(f"{self.path} was closed: {error or 'by the switch'}")

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    # --- sending ---

    def next_xid(self) -> int:
        self._last_xid = self._last_xid % (BUNDLE_XIDS - 1) + 1
        return self._last_xid

    @property
    def is_lost(self) -> bool:
        return self._lost.done()

    async def lost(self) -> str:
        """Wait until the connection is lost, and return the reason."""
        return await asyncio.shield(self._lost)

    async def unless_lost(self, work: Coroutine[Any, Any, None]) -> None:
        """Run ``work``. If the connection is lost first, cancel it and raise ConnectionLost."""
        task = self._loop.create_task(work)
        try:
            await asyncio.wait((task, self._lost), return_when=asyncio.FIRST_COMPLETED)
            if not task.done():
                raise ConnectionLost(self._reason())
            task.result()
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    @property
    def is_behind(self) -> bool:
        """Whether the write buffer is full. Callers should then skip optional messages."""
        return not self._writable.is_set()

    def send(self, data: bytes) -> None:
        """Write bytes without waiting. Callers that send many messages should periodically await
        ``drain``.
        """
        if self._transport is None or self._lost.done():
            raise ConnectionLost(self._reason())
        self._transport.write(data)

    async def drain(self) -> None:
        """Wait until the write buffer has room."""
        if not self._writable.is_set():
            try:
                await wait_for(self._writable.wait(), ANSWER_TIMEOUT)
            except TimeoutError:
                self._end(f"{self.path} has read nothing for {ANSWER_TIMEOUT} s")
        if self._lost.done():
            raise ConnectionLost(self._reason())

    async def ask(self, xid: int, data: bytes, *, timeout: float = ANSWER_TIMEOUT) -> Event:
        """Sends a message and waits for the answer with its xid."""
        if len(self._questions) >= MAX_QUESTIONS:
            raise OpenFlowError(f"{len(self._questions)} requests to {self.path} are pending; retry later")
        question = _PendingRequest(self._loop.create_future())
        self._questions[xid] = question
        try:
            self.send(data)
            async with asyncio.timeout(timeout):
                return await question.future
        except TimeoutError:
            raise ConnectionLost(f"{self.path} gave no answer within {timeout} s") from None
        finally:
            self._questions.pop(xid, None)

    async def barrier(self, *, timeout: float = ANSWER_TIMEOUT) -> None:
        """Waits until the switch has done everything that was sent before."""
        xid = self.next_xid()
        await self.ask(xid, m.barrier_request(xid), timeout=timeout)

    async def multipart(
        self, kind: Multipart, body: bytes = b"", *, timeout: float = ANSWER_TIMEOUT
    ) -> list[bytes]:
        """Send a multipart request and return the bodies of all reply parts."""
        xid = self.next_xid()
        return await self.collect(xid, m.multipart_request(xid, kind, body), timeout=timeout)

    async def collect(self, xid: int, data: bytes, *, timeout: float = ANSWER_TIMEOUT) -> list[bytes]:
        """Send an encoded multipart request and return the bodies of all reply parts."""
        if len(self._questions) >= MAX_QUESTIONS:
            raise OpenFlowError(f"{len(self._questions)} requests to {self.path} are pending; retry later")
        question = _PendingRequest(self._loop.create_future())
        question.parts = []
        self._questions[xid] = question
        try:
            self.send(data)
            async with asyncio.timeout(timeout):
                await question.future
        except TimeoutError:
            raise ConnectionLost(f"{self.path} gave no full answer within {timeout} s") from None
        finally:
            self._questions.pop(xid, None)
        return question.parts

    # --- receiving ---

    def on(self, kind: type[Event], handler: Callable[[Event], None]) -> None:
        """Register a handler for unsolicited events of one type, such as PacketIn or PortStatus."""
        self._handlers.setdefault(kind, []).append(handler)

    def _dispatch(self, event: Event) -> None:
        if isinstance(event, EchoRequest):
            self.send(m.echo_reply(event.xid, event.data))
            return
        if isinstance(event, Hello):
            if not self._hello.done():
                self._hello.set_result(None)
            return
        if event.xid >= BUNDLE_XIDS and self.sink is not None:
            self.sink.answer(event)
            return
        question = self._questions.get(event.xid)
        if question is not None and not question.future.done():
            self._answer(question, event)
            return
        for handler in self._handlers.get(type(event), ()):
            handler(event)
        if isinstance(event, ErrorMessage) and ErrorMessage not in self._handlers:
            log.warning("%s refused message %d: %s", self.path, event.xid, event)

    def _answer(self, question: _PendingRequest, event: Event) -> None:
        if isinstance(event, ErrorMessage):
            question.future.set_exception(SwitchError(event))
        elif question.parts is not None and isinstance(event, MultipartReply):
            question.parts.append(event.body)
            question.size += len(event.body)
            if question.size > MAX_ANSWER:
                question.future.set_exception(
                    OpenFlowError(f"an answer of {self.path} grew over {MAX_ANSWER} bytes; gave up on it")
                )
            elif not event.more:
                question.future.set_result(event)
        else:
            question.future.set_result(event)

    async def _keep_alive(self) -> None:
        """Count intervals instead of reading the clock: a frozen process has not read the peer's messages."""
        while not self._lost.done():
            await asyncio.sleep(ECHO_INTERVAL)
            if self._silence >= SILENCE_LIMIT:
                self._end(f"{self.path} was silent for {self._silence:.0f} s")
            elif not self._lost.done():
                self._silence += ECHO_INTERVAL
                self.send(m.echo_request(self.next_xid()))

    # --- closing ---

    def _reason(self) -> str:
        return self._lost.result() if self._lost.done() else f"{self.path} is not connected"

    def _end(self, reason: str) -> None:
        if not self._lost.done():
            self._lost.set_result(reason)
        error = ConnectionLost(self._reason())
        if not self._hello.done():
            self._hello.set_exception(error)
            self._hello.exception()  # mark as retrieved; there may be no waiter
        for question in list(self._questions.values()):
            if not question.future.done():
                question.future.set_exception(error)
        self._writable.set()
        if self.sink is not None:
            sink, self.sink = self.sink, None
            sink.answer(ErrorMessage(0, 0, 0, b""))
        if self._transport is not None:
            self._transport.abort()

    async def close(self) -> None:
        """Closes the connection; everything that was sent before may or may not arrive."""
        self._end(f"{self.path} was closed by this side")
        if self._echo is not None:
            self._echo.cancel()
            await asyncio.gather(self._echo, return_exceptions=True)
        await asyncio.sleep(0)
