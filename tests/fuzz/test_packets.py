"""Damaged OpenFlow, DNS, IGMP, IPFIX and memberlist messages are parsed or refused by name."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Address

from hypothesis import given
from hypothesis import strategies as st

from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.stream import Stream
from agent.features.egress.memberlist import messages, packets
from agent.features.egress.memberlist.gossip import Gossip
from agent.features.multicast import igmp
from agent.net import dns
from agent.net.packet import MalformedPacket
from apis.flow.ipfix.encoder import Encoder
from apis.flow.values import MalformedError
from tests.agent.multicast.test_multicast import message as igmp_frame
from tests.agent.openflow.test_decoding import FLOWS, MESSAGES, described
from tests.agent.packets.test_dns import CHAIN
from tests.aggregator.test_wire import SAMPLES, START, decoded
from tests.fuzz.mutations import damaged

REPORT = bytes.fromhex("00000002 04000000 ef010101 01000001 e8010101 0a000001")
TEMPLATES, RECORDS = Encoder(0).encode(SAMPLES[:1] * 2, START)
PEER = "10.0.0.2", 10351
GOSSIP = [
    messages.encode(message)
    for message in (
        messages.Alive(1, "b", messages.octets(PEER[0]), PEER[1]),
        messages.Ping(1, "a", "b"),
        messages.IndirectPing(2, messages.octets(PEER[0]), PEER[1], "b", True),
        messages.Suspect(5, "a", "b"),
        messages.Dead(1, "b", "b"),
    )
]


@given(damaged(*MESSAGES, b"".join(MESSAGES)), st.integers(0, 100))
def test_openflow_messages_do_not_depend_on_how_they_arrive(data, cut):
    def events(*parts):
        stream = Stream()
        with suppress(CodecError):
            return [event for part in (*parts, b"") for event in stream.receive(part)]

    assert events(data[:cut], data[cut:]) == events(data)


@given(damaged(*map(described, FLOWS)))
def test_openflow_flows_can_be_printed(data):
    with suppress(CodecError):
        assert all(str(flow) for flow in descriptions.flows(data))


@given(damaged(CHAIN))
def test_a_complete_dns_answer_is_the_same_if_truncation_is_allowed(data):
    partial = None
    with suppress(dns.NotDNS):
        partial = dns.read(data, partly=True)
    with suppress(dns.NotDNS):
        assert dns.read(data) == partial


@given(damaged(igmp_frame(0x22, REPORT)) | damaged(REPORT).map(lambda body: igmp_frame(0x22, body)))
def test_igmp_yields_only_multicast_groups(frame):
    with suppress(MalformedPacket):
        assert all(IPv4Address(record.group).is_multicast for record in igmp.parse(frame).records)


@given(st.just(TEMPLATES) | damaged(TEMPLATES), st.just(RECORDS) | damaged(RECORDS))
def test_ipfix_yields_only_records_that_can_be_exported(templates, records):
    flows = []
    with suppress(MalformedError):
        flows = decoded([templates, records])
    assert len(decoded(Encoder(0).encode(flows, START))) == len(flows)


@given(st.lists(damaged(*GOSSIP, packets.pack(GOSSIP)), min_size=1, max_size=3))
def test_a_member_still_answers_pings_after_damaged_gossip(datagrams):
    member = Gossip("a", ("10.0.0.1", 10351), 5, 0.0)
    for datagram in datagrams:
        with suppress(messages.Malformed):
            member.receive(datagram, PEER, 1.0)
    member.packets.clear()
    member.receive(GOSSIP[1], PEER, 2.0)
    assert member.packets
