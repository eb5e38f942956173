"""gRPC's server end against grpcio's client, and against bytes that no client sends."""

import asyncio
from contextlib import closing, suppress
from functools import partial
from types import SimpleNamespace

import grpc
import pytest
from hyperframe.frame import DataFrame, Frame, PingFrame
from hypothesis import given
from hypothesis import strategies as st

from agent.core.cni.plugin import frame, header
from apiserver import grpcconnection
from apiserver.grpcconnection import MAX_MESSAGE, GRPCConnection, Unary
from tests.support.virtualtime import takes

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"")
CALL = PREFACE + frame(1, 4, 1, b"\x83\x86" + header(b":path", b"/t/Many") + header(b":authority", b"x"))
MESSAGE = b"\0\0\0\0\2hi"


@pytest.fixture
async def server(tmp_path):
    seen = SimpleNamespace(path=tmp_path / "s", taken=[], refused=[], ends=asyncio.Queue())
    seen.busy = asyncio.Lock()  # a test holds it to make the handlers wait

    class Many:
        async def take(self, messages):
            async with seen.busy:
                seen.taken += messages

        async def answer(self):
            async with seen.busy:
                return b"done"

    async def echo(request):
        return request

    async def serve(reader, writer):
        connection = GRPCConnection({"/t/Many": Many, "/t/Echo": partial(Unary, echo)}, seen.refused.append)
        try:
            seen.ends.put_nowait(await connection.serve(reader, writer))
        except OSError as error:
            seen.ends.put_nowait(error)
        finally:
            writer.close()

    # Since Python 3.12, `async with` waits for all connections, and grpcio keeps one after a failed call.
    with closing(await asyncio.start_unix_server(serve, seen.path)):
        async with grpc.aio.insecure_channel(f"unix:{seen.path}") as seen.channel:
            yield seen


async def send(server, data, ends=True):
    """How the connection has ended."""
    reader, writer = await asyncio.open_unix_connection(server.path)
    writer.write(data)
    if ends:
        writer.write_eof()
    with suppress(ConnectionError):
        await reader.read()
    writer.close()
    return await server.ends.get()


async def test_calls_of_any_size_share_a_connection(server):
    requests = [
        bytes([number]) * size for number, size in enumerate([0, 1, 16_379, 70_000] * 5 + [MAX_MESSAGE])
    ]
    assert await asyncio.gather(*map(server.channel.unary_unary("/t/Echo"), requests)) == requests


@pytest.mark.parametrize(
    ("first", "later", "taken"),
    [
        (frame(0, 0, 1, MESSAGE), frame(0, 1, 1, b"\0\0\0\0\1!"), [b"hi", b"!"]),
        (frame(0, 1, 1, b""), b"", []),
    ],
    ids=["taking messages", "answering"],
)
async def test_pings_are_answered_while_a_handler_runs(server, first, later, taken):
    reader, writer = await asyncio.open_unix_connection(server.path)
    async with asyncio.timeout(60):
        async with server.busy:
            for data, payload in (CALL + first, b"ping one"), (later, b"ping two"):
                writer.write(data + frame(6, 0, 0, payload))
                await reader.readuntil(frame(6, 1, 0, payload))
        writer.write_eof()
        rest = await reader.read()
    writer.close()
    assert (b"done" in rest, b"ping" in rest, server.taken) == (True, False, taken)


async def test_reading_ahead_of_a_handler_is_bounded(server):
    _, writer = await asyncio.open_unix_connection(server.path)
    async with server.busy:
        writer.write(CALL + frame(0, 0, 1, MESSAGE) + frame(99, 0, 0, bytes(1 << 14)) * 1024)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(writer.drain(), 1)
        assert writer.transport.get_write_buffer_size() > 8 << 20
        writer.transport.abort()
    await server.ends.get()


async def test_messages_of_a_stream_arrive_in_order(server):
    messages = [b"%d" % number * number for number in range(500)]
    assert await server.channel.stream_unary("/t/Many")(iter(messages)) == b"done"
    assert server.taken == messages


@pytest.mark.parametrize(
    ("method", "request_size", "compression", "code", "why"),
    [
        ("Other", 1, None, "UNIMPLEMENTED", "no such method"),
        ("Echo", MAX_MESSAGE + 1, None, "RESOURCE_EXHAUSTED", "more than 4194304 bytes"),
        ("Echo", 1000, grpc.Compression.Gzip, "UNIMPLEMENTED", "turn compression off"),
    ],
)
async def test_a_refused_call_leaves_the_connection_usable(
    server, method, request_size, compression, code, why
):
    with pytest.raises(grpc.RpcError, match=why) as raised:
        await server.channel.unary_unary(f"/t/{method}")(bytes(request_size), compression=compression)
    assert raised.value.code().name == code
    assert await server.channel.unary_unary("/t/Echo")(b"a") == b"a"
    assert (len(server.refused), server.ends.empty()) == (1, True)


@pytest.mark.parametrize(
    ("ending", "refusals"),
    [
        (b"", 0),
        (frame(3, 0, 1, bytes(4)), 0),
        (frame(0, 1, 1, b"") + frame(3, 0, 1, bytes(4)), 0),
        (frame(0, 1, 1, b"") + frame(7, 0, 0, bytes(8)), 0),
        (frame(0, 1, 1, MESSAGE[:-1]), 1),
        (frame(0, 0, 1, b"\1" + MESSAGE[1:]), 1),
        (frame(0, 0, 1, MESSAGE[:-1]), 1),
        (frame(0, 0, 1, MESSAGE)[:-1], 1),
        (frame(0, 0, 1, MESSAGE[:-1]) + frame(3, 0, 1, bytes(4)), 1),
        (frame(0, 0, 1, MESSAGE[:-1]) + frame(7, 0, 0, bytes(8)), 1),
        (frame(0, 1, 1, b"") + frame(3, 0, 1, bytes(4)) + frame(1, 4, 3, CALL[len(PREFACE) + 9 :]), 0),
    ],
    ids=[
        "closes",
        "resets",
        "ends and resets",
        "ends and goes away",
        "half a message",
        "compressed",
        "closes in a message",
        "closes in a frame",
        "resets in a message",
        "goes away in a message",
        "cancels and calls again",
    ],
)
async def test_what_came_before_the_end_counts(server, ending, refusals):
    assert await send(server, CALL + frame(0, 0, 1, MESSAGE) * 2 + ending) is None
    assert (server.taken, len(server.refused)) == ([b"hi", b"hi"], refusals)


async def test_extension_frames_are_ignored(server):
    extensions = b"".join(frame(kind, 0, 0, b"\0\0\0\1") for kind in range(10, 256))
    assert await send(server, CALL + extensions + frame(0, 1, 1, MESSAGE)) is None
    assert server.taken == [b"hi"]


async def test_the_first_settings_have_the_limit_of_calls(server):
    reader, writer = await asyncio.open_unix_connection(server.path)
    writer.write(PREFACE)
    first, length = Frame.parse_frame_header(memoryview(await reader.readexactly(9)))
    first.parse_body(memoryview(await reader.readexactly(length)))
    writer.close()
    assert first.settings[first.MAX_CONCURRENT_STREAMS] == 8


async def test_a_ninth_call_before_the_settings_are_read_is_refused_alone(server):
    more = b"".join(frame(1, 4, number, CALL[len(PREFACE) + 9 :]) for number in range(3, 19, 2))
    assert await send(server, CALL + more + frame(0, 1, 15, MESSAGE)) is None
    assert (server.taken, [error.code for error in server.refused]) == ([b"hi"], [8])


@pytest.mark.parametrize(
    "data", [b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", PREFACE + b"\xff" * 9, PREFACE + frame(0, 0, 0, b"")]
)
async def test_nonsense_ends_the_connection(server, data):
    assert "this is not gRPC" in str(await send(server, data))


@pytest.mark.parametrize("data", [b"", CALL[:-1], CALL + frame(0, 0, 1, MESSAGE[:-1])])
@pytest.mark.usefixtures("virtual_time")
async def test_stalled_peer_is_dropped_after_30_seconds(server, data):
    with takes(30):
        assert isinstance(await send(server, data, ends=False), TimeoutError)


@pytest.mark.parametrize(
    "data",
    [frame(1, 0, 1, b" " * 9000) + frame(9, 0, 1, b" " * 9000), frame(4, 0, 0, b"\0\x63\0\0\0\0" * 3000)],
    ids=["headers in parts", "settings"],
)
async def test_only_data_may_be_long(server, data):
    assert "more than 16384 bytes" in str(await send(server, PREFACE + data))


async def test_what_came_before_nonsense_counts(server):
    assert "this is not gRPC" in str(await send(server, CALL + frame(0, 0, 1, MESSAGE) + b"\xff" * 9))
    assert server.taken == [b"hi"]


def meaning(data):
    """Frames as hyperframe reads them, without the borders between plain DATA of a stream."""
    found = []
    while data:
        head, length = Frame.parse_frame_header(memoryview(data[:9]))
        assert length <= 1 << 16
        kind, body, data = (
            (head.type, set(head.flags), head.stream_id),
            data[9 : 9 + length],
            data[9 + length :],
        )
        if kind[:2] == (0, set()) and found and found[-1][0] == kind:
            body = found.pop()[1] + body
        found.append((kind, body))
    return found


DATA = st.builds(
    DataFrame,
    st.sampled_from([1, 3]),
    st.binary(max_size=5) | st.just(b"x" * 32767),
    flags=st.sampled_from([(), (), (), ("END_STREAM",), ("PADDED",)]),
)


@given(st.lists(DATA | st.just(PingFrame())), st.floats(0, 1))
def test_coalescing_keeps_the_meaning_wherever_a_read_ends(frames, where):
    data = b"".join(each.serialize() for each in frames)
    cut = int(where * len(data))
    rest = bytearray(data[:cut])
    first = b"".join(grpcconnection.frames(rest))
    rest += data[cut:]
    second = b"".join(grpcconnection.frames(rest))
    assert (meaning(first + second), rest) == (meaning(data), b"")
