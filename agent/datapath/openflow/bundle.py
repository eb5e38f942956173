"""OpenFlow bundles: groups of messages that the switch applies atomically.

    async with Bundle(connection) as bundle:
        bundle.add_flow(FlowCommand.ADD, cookie, key, body)
        await bundle.flow_control()          # periodically, for long bundles
    # committed here

OVS rejects a malformed message immediately but keeps the bundle open. Such errors are collected until the
close reply, and any of them discards the bundle. Other errors, such as a missing group, appear only at
commit. In both cases nothing is applied, and ``BundleRejected`` gives the positions of the failed messages.
"""

from __future__ import annotations

import asyncio
import itertools
from types import TracebackType
from typing import Self

from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.events import BundleReply, ErrorMessage, Event
from agent.datapath.openflow.codec.messages import BundleControl
from agent.datapath.openflow.connection import (
    ANSWER_TIMEOUT,
    BUNDLE_XIDS,
    Connection,
    ConnectionLost,
    OpenFlowError,
)

BLOCK = 1000  # messages in one write

_LAST_FIRST = 0xF0000000  # leaves room for 250 million messages before the xids of control messages

_ids = itertools.count(1)


class BundleRejected(OpenFlowError):
    """The switch applied none of the bundle. ``faults`` maps message positions to errors."""

    def __init__(self, faults: dict[int, ErrorMessage], commit: ErrorMessage | None = None) -> None:
        which = "; ".join(f"message {index}: {error}" for index, error in itertools.islice(faults.items(), 5))
        super().__init__(f"the switch refused {len(faults)} messages of a bundle ({which or commit})")
        self.faults = faults
        self.commit = commit


class Bundle:
    """An atomic OpenFlow bundle. The caller must ensure that only one is open on a connection at a time."""

    def __init__(self, connection: Connection, *, flags: int = m.ATOMIC | m.ORDERED) -> None:
        self.connection = connection
        self.count = 0
        # Each bundle has its own xids, so a late error for an abandoned bundle is not attributed to the next.
        self._first = connection.bundle_xid if connection.bundle_xid < _LAST_FIRST else BUNDLE_XIDS
        self._number = next(_ids) & 0xFFFFFFFF
        self._flags = flags
        self._pack = m.bundled_flow_mods(self._number, flags)
        self._block: list[bytes] = []
        self._faults: dict[int, ErrorMessage] = {}
        self._control: asyncio.Future[Event] | None = None
        self._control_xid = 0

    async def __aenter__(self) -> Self:
        self.connection.sink = self
        self._send_control(BundleControl.OPEN_REQUEST)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if error is not None:
                if not self.connection.is_lost:
                    self._send_control(BundleControl.DISCARD_REQUEST)
                return
            await self._commit()
        finally:
            self.connection.bundle_xid = self._first + self.count
            if self.connection.sink is self:
                self.connection.sink = None

    # --- content ---

    def add_flow(self, command: int, cookie: int, key: bytes, body: bytes) -> None:
        """Add a flow-mod. Raises CodecError if it is too large for a message; the bundle stays usable."""
        self._block.append(self._pack(self._first + self.count, command, cookie, key, body))
        self.count += 1

    def add_message(self, message: bytes) -> None:
        """Add an encoded message, such as a group-mod, replacing its xid."""
        xid = (self._first + self.count).to_bytes(4, "big")
        self._block.append(m.bundle_add(self._number, message[:4] + xid + message[8:], self._flags))
        self.count += 1

    async def flow_control(self) -> None:
        """Send the buffered messages once there are ``BLOCK`` of them, and wait for the socket to drain."""
        if len(self._block) >= BLOCK:
            self._flush()
            await self.connection.drain()

    def _flush(self) -> None:
        if self._block:
            self.connection.send(b"".join(self._block))
            self._block.clear()

    # --- the protocol ---

    def _send_control(self, kind: BundleControl) -> None:
        """Send a control message. The open request is only buffered, because each write wakes the switch."""
        self._control_xid = 0xFFFFFFF0 + kind
        self._block.append(m.bundle_control(self._control_xid, self._number, kind, self._flags))
        if kind != BundleControl.OPEN_REQUEST:
            self._flush()

    async def _ask_control(self, kind: BundleControl) -> Event:
        self._control = asyncio.get_running_loop().create_future()
        self._send_control(kind)
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT):
                return await self._control
        except TimeoutError:
            raise ConnectionLost(
                f"{self.connection.path} did not answer to the {kind.name.lower()} of a bundle of "
                f"{self.count} messages within {ANSWER_TIMEOUT} s"
            ) from None

    def answer(self, event: Event) -> None:
        """Handle a reply to one of this bundle's messages, or the loss of the connection."""
        if isinstance(event, ErrorMessage) and event.xid == 0:
            if self._control is not None and not self._control.done():
                self._control.set_exception(
                    ConnectionLost(f"{self.connection.path} was lost within a bundle")
                )
            return
        index = event.xid - self._first
        if isinstance(event, ErrorMessage) and 0 <= index < self.count:
            self._faults[index] = event
        elif isinstance(event, BundleReply) and event.kind == BundleControl.OPEN_REPLY:
            return
        elif self._control is not None and not self._control.done() and event.xid == self._control_xid:
            self._control.set_result(event)

    async def _commit(self) -> None:
        reply = await self._ask_control(BundleControl.CLOSE_REQUEST)
        if self._faults or isinstance(reply, ErrorMessage):
            self._send_control(BundleControl.DISCARD_REQUEST)
            raise BundleRejected(self._faults, reply if isinstance(reply, ErrorMessage) else None)
        reply = await self._ask_control(BundleControl.COMMIT_REQUEST)
        if isinstance(reply, ErrorMessage):
            raise BundleRejected(self._faults, reply)
