"""Packets that come up are given to who asked for them, and a flood of them costs no more than its share."""

from __future__ import annotations

import asyncio
import os
import struct
import time
from collections import Counter
from pathlib import Path

import pytest

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages as msg
from agent.datapath.openflow.codec.events import BadPacketIn, PacketIn
from agent.datapath.openflow.codec.stream import Stream
from agent.datapath.openflow.connection import Connection
from agent.datapath.openflow.packetins import SLICE, Category, PacketIns
from lab.processes import resident_megabytes
from tests.agent.openflow.test_connection import Server, greet, read_message
from tests.support.waiting import eventually

# As Open vSwitch 3.1 sent it: a packet that a flow of table 0 had paused, with register 3 loaded.
METADATA = m.in_port(7) + m.reg(0, 0x200800, 0x601800) + m.reg(3, 5) + m.ct_state("+new+trk")


def properties(userdata: bytes, packet: bytes = bytes(60), metadata: bytes = METADATA) -> bytes:
    parts = [(0, packet), (3, b"\x05"), (5, b"\x00"), (6, metadata), (7, userdata)]
    return b"".join(
        struct.pack("!HH", kind, 4 + len(value)) + value + bytes(-(4 + len(value)) % 8)
        for kind, value in parts
    )


def packet_in(userdata: bytes, packet: bytes = bytes(60)) -> bytes:
    return msg.experimenter(0, msg.NX_PACKET_IN2, properties(userdata, packet))


def received(data: bytes) -> PacketIn:
    (event,) = Stream().receive(data)
    assert isinstance(event, PacketIn)
    return event


def test_a_packet_in_says_port_and_registers() -> None:
    event = received(packet_in(b"\x01\x02", b"a packet"))
    in_port, registers = event.registers()
    assert (event.packet, event.table, event.userdata, in_port) == (b"a packet", 5, b"\x01\x02", 7)
    assert registers == [0x200800, 0, 0, 5, *[0] * 12]
    assert {term.field for term in event.fields()} >= {f.IN_PORT, f.CT_STATE}


@pytest.mark.parametrize("cut", range(1, 40, 3))
def test_a_malformed_packet_in_is_an_event_of_its_own(cut: int) -> None:
    """The connection that carries flows must not end for it."""
    body = properties(b"\x01\x01")[:-cut]
    (event,) = Stream().receive(msg.experimenter(0, msg.NX_PACKET_IN2, body))
    assert isinstance(event, BadPacketIn | PacketIn)


async def running(packets: PacketIns) -> asyncio.Task[None]:
    return asyncio.create_task(packets.run())


async def test_each_category_has_its_handler(tmp_path: Path) -> None:
    done = asyncio.Event()
    seen: list[tuple[str, bytes]] = []
    packets = PacketIns()
    packets.on(Category.POLICY, lambda event: seen.append(("policy", event.userdata)))
    packets.on(Category.DNS, lambda event: (seen.append(("dns", event.userdata)), done.set()))  # type: ignore[func-returns-value]

    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await greet(reader, writer)
        _, xid, _ = await read_message(reader)
        bad = msg.experimenter(0, msg.NX_PACKET_IN2, b"\0\0\0\1")
        writer.write(packet_in(b"\x01\x01") + bad + packet_in(b"\x09") + packet_in(b"") + packet_in(b"\x02"))
        writer.write(msg.message(msg.BARRIER_REPLY, xid))
        await reader.read()

    async with Server(tmp_path, peer) as path:
        connection = await Connection.open(path)
        packets.attach(connection)
        task = await running(packets)
        await connection.barrier()  # it lives
        await asyncio.wait_for(done.wait(), 60)
        task.cancel()
        await connection.close()
    assert seen == [("policy", b"\x01\x01"), ("dns", b"\x02")]
    assert packets.malformed == 3


async def test_a_handler_that_fails_stops_nothing() -> None:
    seen: list[int] = []
    done = asyncio.Event()
    packets = PacketIns()

    def handler(event: PacketIn) -> None:
        seen.append(event.userdata[1])
        if event.userdata[1] == 3:
            done.set()
        raise (ValueError("unreadable") if event.userdata[1] == 1 else RuntimeError("the handler's fault"))

    packets.on(Category.POLICY, handler)
    for number in (1, 2, 3):
        packets.receive(received(packet_in(bytes((1, number)))))
    task = await running(packets)
    await asyncio.wait_for(done.wait(), 60)
    task.cancel()
    assert (seen, packets.malformed) == ([1, 2, 3], 1)


async def test_packet_in_flood_is_bounded_and_does_not_starve_other_work() -> None:
    """200,000 packets at once, each of 1,400 bytes: most are dropped, and DNS answers are not among them."""
    handled: dict[int, int] = {1: 0, 2: 0}
    over = asyncio.Event()
    turns = 0
    in_turn: Counter[int] = Counter()

    def handler(event: PacketIn) -> None:
        handled[event.userdata[0]] += 1
        in_turn[turns] += 1
        time.sleep(SLICE / 10)  # ten fill a slice, and fewer on a slow machine

    packets = PacketIns(rate=1000)
    packets.on(Category.POLICY, handler)
    packets.on(Category.DNS, handler)
    flood = packet_in(b"\x01\x01", bytes(1400))
    answer = received(packet_in(b"\x02"))
    task = await running(packets)

    async def others() -> None:
        nonlocal turns
        while not over.is_set():
            turns += 1
            await asyncio.sleep(0)

    other = asyncio.create_task(others())
    stream = Stream()
    memory = [resident_megabytes(os.getpid())]
    for _ in range(2000):
        for event in stream.receive(flood * 100):
            packets.receive(event)
        memory.append(resident_megabytes(os.getpid()))
    packets.receive(answer)
    await eventually(lambda: handled[2] and not packets._queues[1].packets, interval=SLICE)
    over.set()
    await other
    task.cancel()
    assert packets.received == {1: 200_000, 2: 1}
    assert handled == {1: 200_000 - packets.dropped[1], 2: 1}
    assert packets.dropped[1] > 150_000
    assert max(memory) - memory[0] < 32
    assert max(in_turn.values()) <= 12, "others wait for one slice at most"


async def test_dns_copies_wait_for_the_responses_of_fqdn_policies() -> None:
    packets, seen = PacketIns(), []
    for category in (Category.DNS_COPY, Category.DNS):
        packets.on(category, lambda event: seen.append(event.userdata[0]))
        for _ in range(3):
            packets.receive(received(packet_in(bytes((category,)))))
    task = await running(packets)
    await eventually(lambda: seen, equals=[Category.DNS] * 3 + [Category.DNS_COPY] * 3)
    task.cancel()
