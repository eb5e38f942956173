"""A switch that stalls, rejects a bundle or sends truncated replies causes the documented errors."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.datapath.openflow.bundle import Bundle, BundleRejected
from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import BundleControl, Multipart
from agent.datapath.openflow.connection import Connection, ConnectionLost, OpenFlowError
from runtime.loopclock import loop_time
from tests.agent.openflow.test_connection import Server, greet, read_message
from tests.support.virtualtime import takes

KEY = Flow.of(0, 1, b"").key


@pytest.fixture
async def stalled(tmp_path: Path) -> AsyncIterator[Connection]:
    """A connection to a switch that stops reading after the handshake."""
    finished = asyncio.Event()

    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await greet(reader, writer)
        await finished.wait()

    async with Server(tmp_path, peer) as path:
        connection = await Connection.open(path)
        yield connection
        finished.set()
        await connection.close()


@pytest.mark.usefixtures("virtual_time")
async def test_bundle_fails_after_10_seconds_without_reply(stalled: Connection) -> None:
    with takes(10), pytest.raises(ConnectionLost, match="close_request"):
        async with Bundle(stalled) as bundle:
            bundle.add_flow(0, 0, KEY, b"")
    assert stalled.sink is None


@pytest.mark.usefixtures("virtual_time")
async def test_full_send_buffer_ends_connection_after_10_seconds(stalled: Connection) -> None:
    stalled.send(bytes(16 << 20))
    with takes(10), pytest.raises(ConnectionLost):
        await stalled.drain()
    assert stalled.is_lost


@pytest.mark.usefixtures("virtual_time")
async def test_open_requests_are_limited_and_a_timeout_frees_its_slot(
    stalled: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.datapath.openflow.connection.MAX_QUESTIONS", 1)
    for _ in range(2):
        errors = await asyncio.gather(
            stalled.multipart(Multipart.PORT_DESC),
            stalled.multipart(Multipart.PORT_DESC),
            stalled.barrier(),
            return_exceptions=True,
        )
        assert list(map(type, errors)) == [ConnectionLost, OpenFlowError, OpenFlowError]
    assert loop_time() == 2 * 10


async def test_losing_the_connection_cancels_dependent_work(stalled: Connection) -> None:
    pending = asyncio.get_running_loop().create_future()

    async def work() -> None:
        await pending

    with pytest.raises(ConnectionLost):
        await asyncio.gather(stalled.unless_lost(work()), stalled.close())
    assert pending.cancelled()


@pytest.mark.parametrize(
    ("rejected", "last"),
    [
        (BundleControl.CLOSE_REQUEST, BundleControl.DISCARD_REQUEST),
        (BundleControl.COMMIT_REQUEST, BundleControl.COMMIT_REQUEST),
    ],
)
async def test_a_bundle_is_rejected_as_a_whole(tmp_path: Path, rejected: int, last: int) -> None:
    requests = []

    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await greet(reader, writer)
        while True:
            kind, xid, body = await read_message(reader)
            if kind == m.BARRIER_REQUEST:
                writer.write(m.message(m.BARRIER_REPLY, xid))
            elif kind == m.BUNDLE_CONTROL:
                number, request, flags = struct.unpack("!IHH", body)
                requests.append(request)
                error = m.message(m.ERROR, xid, struct.pack("!HH", 1, 5))
                writer.write(
                    error if request == rejected else m.bundle_control(xid, number, request + 1, flags)
                )

    async with Server(tmp_path, peer) as path:
        connection = await Connection.open(path)
        with pytest.raises(BundleRejected, match="not permitted"):
            async with Bundle(connection) as bundle:
                bundle.add_flow(0, 0, KEY, b"")
        await connection.barrier()
        await connection.close()
    assert requests == [BundleControl.OPEN_REQUEST, BundleControl.CLOSE_REQUEST, last]


async def test_an_oversized_flow_is_not_added_to_a_bundle(stalled: Connection) -> None:
    bundle = Bundle(stalled)
    with pytest.raises(CodecError):
        bundle.add_flow(0, 0, KEY, bytes(m.MAX_LENGTH))
    assert bundle.count == 0


@pytest.mark.parametrize(
    ("decode", "body"),
    [
        (descriptions.table_sizes, bytes(23)),
        (descriptions.flow_updates, struct.pack("!HH4x", 8, 1)),
        (descriptions.flow_updates, struct.pack("!HH20xHH4x", 32, 1, 1, 200)),
        (descriptions.groups, struct.pack("!HBxIH6xHH4xHH4x", 32, 1, 1, 16, 16, 0, 0, 4)),
    ],
    ids=["table statistics", "flow update", "match", "bucket weight"],
)
def test_a_truncated_description_is_a_codec_error(decode, body: bytes) -> None:
    with pytest.raises(CodecError):
        list(decode(body))
