"""The gRPC server delivers whole messages however they are framed, and survives damaged frames."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from itertools import pairwise

from h2.connection import H2Connection
from hypothesis import given
from hypothesis import strategies as st

from apiserver.grpcconnection import GRPCConnection
from tests.fuzz.mutations import damaged

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADERS = [(":method", "POST"), (":scheme", "http"), (":authority", "a"), (":path", "/a/b")]


def request(messages, cuts=(), calls=1):
    """Return what a client sends after the preface, with a new DATA frame at each cut."""
    body = b"".join(len(message).to_bytes(5) + message for message in messages)
    client = H2Connection()
    client.initiate_connection()
    for stream in range(1, 2 * calls, 2):
        client.send_headers(stream, HEADERS)
        for start, end in pairwise([0, *sorted(cuts), None]):
            client.send_data(stream, body[start:end], end_stream=end is None)
        client.ping(bytes(8))
    return client.data_to_send().removeprefix(PREFACE)


class Recorder(list):
    async def take(self, messages):
        self.extend(messages)

    async def answer(self):
        return b"done"


async def delivered(data):
    messages = Recorder()
    client, server = socket.socketpair()
    with client:
        client.sendall(PREFACE + data)
        client.shutdown(socket.SHUT_WR)
        reader, writer = await asyncio.open_connection(sock=server)
        with suppress(OSError):
            await GRPCConnection({"/a/b": lambda: messages}, lambda _: None).serve(reader, writer)
        writer.close()
    return messages


@given(st.lists(st.binary(max_size=30), max_size=5), st.lists(st.integers(0, 100), max_size=6))
def test_messages_arrive_whole_in_any_frames(messages, cuts):
    assert asyncio.run(delivered(request(messages, cuts))) == messages


VALID = request([b"first", b"second"], [3, 12], calls=1)


@given(damaged(request([b"first", b"second"], [3, 12], calls=2).removeprefix(VALID), VALID))
def test_damage_does_not_lose_the_call_before_it(data):
    assert asyncio.run(delivered(VALID + data))[:2] == [b"first", b"second"]
