"""Acknowledge realized checkpoints to the controller, and carry the claims of new Pods.

The WebSocket is open while the watch is, if the controller sends checkpoints (``apis.controlplane.holds``).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence

import msgspec
from aiohttp import ClientWebSocketResponse, WSMsgType

from agent.datapath.pipeline.results import ProgrammerError
from apis.controlplane import holds
from apis.controlplane.holds import Checkpoint, EndedPod
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.loopclock import loop_time
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

_decode = msgspec.json.Decoder(holds.FromController).decode


async def _no_pods(ended: Sequence[EndedPod]) -> tuple[str, ...]:
    return ()


async def _no_switch() -> None:
    pass


class _Pacer:
    """Spaces acknowledgements, because each one costs the controller a read and a wake-up."""

    def __init__(self) -> None:
        self._sent_at = self._repaid_at = -math.inf

    def reserve(self, nodes: int, urgent: bool) -> float:
        """Return 0 and count an acknowledgement if one may be sent now. Otherwise return the delay."""
        now, interval = loop_time(), holds.acknowledgement_interval(nodes)
        if urgent:
            due = self._repaid_at - (holds.BURST - 1) * interval
        else:
            due = self._sent_at + holds.routine_interval(nodes)
        if due > now:
            return due - now
        self._sent_at, self._repaid_at = now, max(now, self._repaid_at) + interval
        return 0


class ControllerChannel:
    def __init__(
        self, node: str, connect: Callable[[], Awaitable[RestClient]], cluster_size: Callable[[], int]
    ) -> None:
        self._node = node
        self._connect = connect
        self.cluster_size = cluster_size
        self.supported = False  # whether the last controller that sent its state sends checkpoints
        # Receive the controller's messages, and each checkpoint before its batch is committed.
        self.listeners: list[Callable[[holds.FromController | Checkpoint], None]] = []
        # Returns the addresses of those ended Pods that stay connected, once the others are disconnected.
        self.still_running: Callable[[Sequence[EndedPod]], Awaitable[tuple[str, ...]]] = _no_pods
        self.has_stale_rules: Callable[[], bool] = lambda: False  # rules that the checkpoints have replaced
        self.wait_enforced: Callable[[], Awaitable[None]] = _no_switch  # for the datapath's cache
        self._realized: Checkpoint | None = None
        self._urgent_version = 0  # of the last urgent checkpoint
        self._pacer = _Pacer()
        self._advanced = asyncio.Event()
        self._watching = False
        self._interrupted = False  # the watch has ended since the WebSocket was opened
        self._latest: dict[type, holds.FromAgent] = {}
        self._unsent: set[type] = set()
        self._wake = asyncio.Event()
        self._connection = ReconcileLoop(
            "controller-channel",
            self._exchange,
            expected=(ApiError, ConnectionFailed),
            backoff=Backoff(0.1, 5),
            cooldown=0.1,
            at_start=False,
            severity=Severity.WARNING,
        )
        self.acknowledger = ReconcileLoop(
            "acknowledgements", self._acknowledge, expected=(ProgrammerError,), at_start=False
        )

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("controller-channel", self._connection.run)
        supervisor.start("acknowledgements", self.acknowledger.run)

    def send(self, message: holds.FromAgent) -> None:
        """Send a message now and on each new connection, until another of its type replaces it."""
        self._latest[type(message)] = message
        self._unsent.add(type(message))
        self._wake.set()

    async def wait_realized(self, version: int) -> None:
        """Wait until this Node enforces the policies for this version of the Pods."""
        while self._realized is None or self._realized.position.version < version:
            await self._advanced.wait()

    # --- called by the policy controller ---

    def note_received(self, checkpoint: Checkpoint) -> None:
        if checkpoint.urgent or not self._watching:  # Pods may have been held while there was no watch
            self._urgent_version = checkpoint.position.version
        if not self._watching:
            self._watching = True
            self._connection.trigger_now()
        for listener in self.listeners:
            listener(checkpoint)

    def note_realized(self, checkpoint: Checkpoint) -> None:
        if checkpoint != self._realized:
            self._realized = checkpoint
            advanced, self._advanced = self._advanced, asyncio.Event()
            advanced.set()
            self.acknowledger.trigger()

    def note_disconnected(self) -> None:
        self._watching, self._interrupted = False, True
        self._wake.set()

    # --- tasks ---

    async def _acknowledge(self) -> float | None:
        if (checkpoint := self._realized) is None:
            return None
        if self.has_stale_rules():
            return 0.2
        message = holds.Acknowledgement(checkpoint.position, await self.still_running(checkpoint.ended))
        last = self._latest.get(holds.Acknowledgement)
        if message == last:
            return None
        is_awaited = (
            not isinstance(last, holds.Acknowledgement) or last.position.version < self._urgent_version
        )
        if delay := self._pacer.reserve(self.cluster_size(), is_awaited or bool(checkpoint.ended)):
            return delay
        await self.wait_enforced()
        self.send(message)
        return None

    async def _exchange(self) -> float | None:
        if not self._watching:
            return None
        self._interrupted = False
        client = await self._connect()
        async with client.websocket(
            holds.PATH, {"nodeName": self._node}, holds.MAX_CONTROLLER_MESSAGE
        ) as socket:
            self._connection.note_working()
            self._unsent = set(self._latest)
            reader = asyncio.create_task(self._read(socket))
            reader.add_done_callback(lambda _: self._wake.set())
            try:
                while not (self._interrupted or reader.done()):
                    if self._unsent:
                        await socket.send_bytes(msgspec.json.encode(self._latest[self._unsent.pop()]))
                    else:
                        self._wake.clear()
                        await self._wake.wait()
                if reader.done():
                    reader.result()
            finally:
                reader.cancel()
                await asyncio.gather(reader, return_exceptions=True)
        return 0.5

    async def _read(self, socket: ClientWebSocketResponse) -> None:
        async for frame in socket:
            if frame.type is not WSMsgType.BINARY:
                return
            try:
                message = _decode(frame.data)
            except msgspec.DecodeError as error:
                logger.warning("Ignoring an invalid message from the controller: %s", error)
                continue
            for listener in self.listeners:
                listener(message)
