"""A response is complete for the agent with the same packet that completes it for the Pod."""

from __future__ import annotations

import random
import struct
from itertools import pairwise

import pytest

from agent.core.packets import dns_reassembly
from agent.core.packets.dns_reassembly import DNSReassembler
from agent.datapath.openflow.codec.fields import PROTO_TCP
from agent.net.fragmentation import split
from agent.net.packet import Packet
from tests.agent.packets.dnsserver import record, reply
from tests.agent.packets.events import ip, tcp, udp

SERVER, POD = "10.0.0.9", "10.0.0.2"


def response(name, count):
    return reply(name, [record(b"\xc0\x0c", 1, number.to_bytes(4)) for number in range(count)])


def feed(reassembler, frames):
    answers = [answer for frame in frames for answer in reassembler.feed(Packet(frame)) or ()]
    return {answer.name: len(answer.addresses) for answer in answers if not answer.cut}


def segment(position, data, port=4000):
    header = struct.pack("!HHIIBBHHH", 53, port, position % 2**32, 0, 5 << 4, 0x10, 64240, 0, 0)
    return ip(SERVER, POD, PROTO_TCP, header + data)


@pytest.mark.parametrize("seed", range(20))
def test_pipelined_responses_in_reordered_and_repeated_segments(seed):
    generator = random.Random(seed)
    expected = {f"{number}.test": generator.choice([1, 200, 1200]) for number in range(3)}
    stream = b"".join(len(each).to_bytes(2) + each for each in map(response, expected, expected.values()))
    first = generator.choice([1000, 2**32 - 50])
    cuts = sorted({0, 1, len(stream), *generator.sample(range(len(stream)), 20)})
    frames = [
        segment(first + start, stream[start : end + generator.choice([0, 9])])
        for start, end in pairwise(cuts)
    ]
    frames += generator.sample(frames, 5)
    generator.shuffle(frames)
    assert feed(DNSReassembler(), [tcp(SERVER, 53, POD, 4000, first - 1), *frames]) == expected


@pytest.mark.parametrize("server, pod", [(SERVER, POD), ("fd00::9", "fd00::2")])
def test_the_largest_datagram_in_reordered_fragments(server, pod):
    frames = list(split(Packet(udp(server, 53, pod, 4000, response("a.test", 4000))), 1280))
    random.Random(1).shuffle(frames)
    reassembler = DNSReassembler()
    assert feed(reassembler, frames[1:]) == {}
    assert feed(reassembler, frames[:1]) == {"a.test": 4000}


def test_unfinished_responses_displace_only_those_of_the_same_pod():
    reassembler = DNSReassembler()
    own, other = (
        list(split(Packet(udp(SERVER, 53, pod, 4000, response("a.test", 200))), 1280))
        for pod in (POD, "10.0.0.3")
    )
    feed(reassembler, [own[0], other[0]])
    feed(reassembler, [tcp(SERVER, 53, POD, 5000 + number) for number in range(dns_reassembly.MAX_BUFFERS)])
    assert feed(reassembler, own[1:]) == {}
    assert feed(reassembler, other[1:]) == {"a.test": 200}
