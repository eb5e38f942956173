"""Records as bytes: read by Wireshark, read back, and damaged."""

from __future__ import annotations

import json
import shutil
import struct
import subprocess
import tracemalloc
from contextlib import suppress
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aggregator.pipeline import Pipeline
from apis.envelope import varint
from apis.flow import protobuf
from apis.flow import v1alpha1_pb2 as pb
from apis.flow.batch import Batch
from apis.flow.ipfix.decoder import Decoder, TemplateError
from apis.flow.ipfix.encoder import Encoder
from apis.flow.ipfix.templates import Templates
from apis.flow.record import Flow
from apis.flow.values import MalformedError, Memo, observation_domain
from tests.aggregator.records import START, from_destination, record, whole
from tests.aggregator.test_correlation import Bench

SAMPLES = [
    whole(egress_name="égress", egress_ip="192.0.2.9", proxy_snat_ip="10.10.1.1", proxy_snat_port=9),
    record(2**40, source_ip="fd00::1", destination_ip="fd00::2"),
    *(whole(app_protocol_name="http", http_vals="x" * size) for size in (254, 255, 3000)),
]
ADDRESSES = (8, 4, 12, 4)


def decoded(messages: list[bytes]) -> list[Flow]:
    decoder = Decoder()
    return [flow for each in messages for flow in decoder.decode(each)]


def message(set_id: int, body: bytes) -> bytes:
    return struct.pack("!HH12xHH", 10, 20 + len(body), set_id, 4 + len(body)) + body


def template(*fields: int, number: int = 300) -> bytes:
    return message(2, struct.pack(f"!{2 + len(fields)}H", number, len(fields) // 2, *fields))


@pytest.mark.skipif(not shutil.which("tshark"), reason="`tools/setup --tests` installs tshark")
def test_wireshark_reads_every_template(tmp_path: Path) -> None:
    capture = struct.pack("<IHH8xII", 0xA1B2C3D4, 2, 4, 65535, 228)  # pcap of bare IPv4
    for domain, mode in enumerate(("Agent", "Aggregate", "Proxy")):
        for each in Encoder(domain, Templates(mode, uids=domain > 0)).encode(SAMPLES, START):
            packet = struct.pack("!BxH4xBB10x3H2x", 0x45, 28 + len(each), 64, 17, 4739, 4739, 8 + len(each))
            capture += struct.pack("<8xII", *[28 + len(each)] * 2) + packet + each
    (tmp_path / "pcap").write_bytes(capture)
    words = ["tshark", "-n", "-r", tmp_path / "pcap", "-o", "cflow.max_template_fields:0", "-T", "pdml"]
    tree = ElementTree.fromstring(subprocess.check_output(words))

    def shown(name: str, attribute: str = "show") -> list[str]:
        return [field.attrib[attribute] for field in tree.iterfind(f".//field[@name='{name}']")]

    assert shown("_ws.expert.message") == [], "nothing is malformed or out of sequence"
    assert shown("cflow.srcaddr") == ["10.10.1.2"] * 12
    assert shown("cflow.dstaddrv6") == ["fd00::2"] * 3
    assert shown("cflow.dstport") == ["8080"] * 15
    assert shown("cflow.permanent_octets")[:3] == ["1000", "10000", str(100 * 2**40)]
    private = "cflow.enterprise_private_entry"
    entries = list(zip(shown(private, "showname"), map(bytes.fromhex, shown(private, "value")), strict=True))
    for number, values in (
        (101, [b"web"] * 4),
        (153, ["égress".encode()]),
        (156, [each.http_vals.encode() for each in SAMPLES[2:]]),
    ):
        assert [value for name, value in entries if f" Type {number}:" in name and value] == values * 3


def test_what_is_written_is_read() -> None:
    assert decoded(Encoder(0).encode(SAMPLES, START)) == SAMPLES
    assert protobuf.decode(protobuf.encode(SAMPLES, 0, START)) == SAMPLES
    full = whole(source_pod_uid="11111111-2222-4333-8444-555555555555", throughput=5, source_pod_labels="{}")
    assert decoded(Encoder(0, Templates("Aggregate", uids=True)).encode([full], START)) == [full]
    assert observation_domain(b"foobar") == 0x31F0B262  # a test vector of FNV


def test_each_field_of_an_agents_record_comes_back_in_its_place() -> None:
    fields = msgspec.structs.fields(Flow)
    ours = ("labels", "cluster_uuid", "throughput", "_from_", "flow_direction", "outcome")
    values = {
        field.name: number if field.type is int else f"10.0.0.{number}"
        for number, field in enumerate(fields, 1)
        if not any(part in field.name for part in ours)
    }
    flow = Flow(**values | {"destination_domain_name": "www.example.com"})
    assert protobuf.decode(protobuf.encode([flow], 0, START), flow.original_exporter_ip) == [flow]


def test_the_whole_schema_reads_what_the_shallow_one_writes() -> None:
    full, bare = pb.ExportRequest.FromString(protobuf.encode([whole(), Flow()], 7, START)).flows
    assert (full.k8s.source_pod_name, full.ip.source, full.end_ts.seconds) == ("web", b"\n\n\1\2", START + 5)
    assert (full.reverse_stats.octet_total_count, full.ipfix.observation_domain_id) == (10000, 7)
    for part in ("ipfix", "start_ts", "end_ts", "ip", "transport", "k8s", "stats", "reverse_stats"):
        assert bare.HasField(part), "upstream's aggregator relies on it"


def test_messages_keep_to_their_size() -> None:
    encoder = Encoder(0, size=512, limit=512)
    flows = [
        whole(app_protocol_name="http", http_vals="x" * 2**20),
        whole(egress_name="x" * 600),
        *[whole()] * 9,
    ]
    messages = encoder.encode(flows, START)
    assert max(map(len, messages)) <= 512
    assert (len(decoded(messages)), encoder.shortened, encoder.dropped) == (10, 1, 1)


def test_a_foreign_template_with_unknown_and_reduced_elements_and_padding() -> None:
    data = b"\2ab" + bytes([10, 0, 0, 1, 10, 0, 0, 2]) + b"\1\0\0" + b"\0\0"
    assert decoded([template(999, 65535, *ADDRESSES, 85, 3), message(300, data)]) == [
        Flow(source_ip="10.0.0.1", destination_ip="10.0.0.2", octet_total_count=65536)
    ]


@pytest.mark.parametrize(
    ("messages", "reason"),
    [
        ([template(8, 3, 12, 4)], "sourceIPv4Address cannot have 3 bytes"),
        ([template(*ADDRESSES, 7, 65535)], "sourceTransportPort cannot have"),
        ([template(999, 0)], "lacks the source's"),
        ([template(*ADDRESSES * 65)], "more than 128 fields"),
        ([template(*ADDRESSES, number=2)], "reserved"),
        ([template(*ADDRESSES, number=300 + n) for n in range(17)], "has 16 already"),
        ([template(*ADDRESSES), template(), message(300, bytes(8))], "template 300 was not sent"),
    ],
)
def test_a_template_is_refused(messages: list[bytes], reason: str) -> None:
    with pytest.raises(TemplateError, match=reason):
        decoded(messages)


@settings(deadline=None, max_examples=200)
@given(st.integers(0, 400), st.binary(min_size=1, max_size=4))
def test_damage_is_malformed_or_gives_records_that_can_be_sent_on(at: int, noise: bytes) -> None:
    def damaged(data: bytes) -> bytes:
        return data[:at] + noise + data[at + len(noise) :]

    announced, data = Encoder(0).encode([whole()] * 2, START)
    flows = []
    for messages in ([damaged(announced), data], [announced, damaged(data)], [announced, data[:at]]):
        with suppress(MalformedError):
            flows += decoded(messages)
    with suppress(MalformedError):
        flows += protobuf.decode(damaged(protobuf.encode([whole()] * 2, 0, START)))
    assert len(decoded(Encoder(0).encode(flows, START))) == len(flows)


def test_a_long_request_is_read_in_pieces() -> None:
    pieces = list(protobuf.pieces(protobuf.encode(SAMPLES * 500, 0, START)))
    assert max(map(len, pieces)) < 2 * protobuf.PIECE < sum(map(len, pieces))
    assert [flow for piece in pieces for flow in protobuf.decode(piece)] == SAMPLES * 500


def test_tiny_records_are_read_in_pieces_too() -> None:
    assert max(map(len, protobuf.regrouped([b"\x0a\x00" * 1000]))) == 2 * protobuf.PIECE_FIELDS
    assert read(b"\x0a\x00" * 1000) == ([], 1000)


def test_bytes_in_the_place_of_a_number_take_no_more_memory_than_they_have() -> None:
    [plain] = pb.ExportRequest.FromString(protobuf.encode(SAMPLES[:1], 0, START)).flows
    data = plain.SerializeToString() + b"\x2a" + varint(1 << 20) + b"\xff\x7f" * (1 << 19)
    tracemalloc.start()
    try:
        assert read(b"\x0a" + varint(len(data)) + data) == (SAMPLES[:1], 0)
        assert tracemalloc.get_traced_memory()[1] < 6 * len(data)
    finally:
        tracemalloc.stop()


@given(st.lists(st.sampled_from([*SAMPLES, Flow(), whole(2**54, egress_name="é")]), min_size=1))
def test_records_reach_another_process_as_they_were(flows: list[Flow]) -> None:
    packed = msgspec.msgpack.encode(Batch.of(flows))
    first, second = (msgspec.msgpack.decode(packed, type=Batch).flows() for _ in range(2))
    assert first == flows
    assert first[0].source_pod_name is second[0].source_pod_name, "the table keeps each name once"


def test_a_batch_of_equal_long_texts_is_as_long_as_they_are() -> None:
    assert len(msgspec.msgpack.encode(Batch.of([whole(http_vals="x" * 1000)] * 10))) > 10_000


def test_times_of_upstreams_agents_lose_their_fractions_and_one_that_is_not_set_is_0() -> None:
    request = pb.ExportRequest.FromString(protobuf.encode([whole()] * 2, 0, START))
    request.flows[0].start_ts.nanos = 999
    request.flows[1].start_ts.seconds = -62_135_596_800
    assert protobuf.decode(request.SerializeToString()) == [whole(), whole(flow_start_seconds=0)]


def test_remembered_values_are_bounded() -> None:
    memo = Memo(bytes.decode, budget=10_000)
    assert all(memo[b"%1000d" % number].strip() == str(number) for number in range(100))
    assert len(memo) <= 10


def recorded(mode: str) -> list[bytes]:
    """What Antrea v2.7.0 sent for ``from_source()`` and ``from_destination()``: two templates, records."""
    text = (Path(__file__).parents[1] / "data" / "ipfix-messages.json").read_text()
    return [bytes.fromhex(each) for each in json.loads(text)[mode]]


@pytest.mark.parametrize("mode", ["Agent", "Aggregate", "Proxy"])
def test_templates_and_records_are_upstreams_byte_for_byte(mode: str) -> None:
    theirs = recorded(mode)[:3]
    ours = Encoder(0, Templates(mode, uids=mode == "Proxy")).encode([*decoded(theirs), SAMPLES[1]], START)
    assert [each[16:] for each in ours[:3]] == [each[16:] for each in theirs]


def test_the_record_of_upstreams_agent_is_joined_as_upstream_joins_it() -> None:
    [theirs], bench = decoded(recorded("Aggregate")[:3]), Bench()
    bench.metadata.cluster = theirs.cluster_uuid
    theirs.original_observation_domain_id = 7  # the agent's
    assert bench.at(0, *decoded(recorded("Agent")), from_destination()) == [
        msgspec.structs.replace(theirs, outcome="answered")
    ]


def read(*requests: bytes) -> tuple[list[Flow], int]:
    """The records, and how many were refused."""
    refused: list[str] = []
    parts = protobuf.regrouped(requests)
    return [flow for part in parts for flow in protobuf.decode(part, refuse=refused.append)], len(refused)


@pytest.mark.parametrize("records", [1, 3])
def test_a_request_that_is_cut_off_anywhere_does_not_spoil_its_neighbours(records: int) -> None:
    cut = protobuf.encode([whole(app_protocol_name="http", http_vals="x" * 900)], 0, START)
    good = protobuf.encode(SAMPLES[:1] * records, 0, START)
    for length in range(1, len(cut)):
        assert read(good, cut[:length], good, good) == (SAMPLES[:1] * 3 * records, 1), length


@pytest.mark.parametrize(
    "bad",
    [
        protobuf.encode([whole(source_transport_port=70_000)], 0, START),
        protobuf.encode([whole(app_protocol_name="http", http_vals="x" * 65_536)], 0, START),
        b"\x0a\xc8\x01" + b"\xff" * 200,
    ],
    ids=["port", "long requests", "nonsense"],
)
def test_a_bad_record_costs_only_itself(bad: bytes) -> None:
    good = protobuf.encode(SAMPLES[:1], 0, START)
    assert read(good, bad, bad, good) == read(good + bad * 2 + good) == (SAMPLES[:1] * 2, 2)


ODD_FIELDS = [
    b"\x28\x03",  # the end reason once more
    b"\x4a\x02\x10\x07",  # more stats
    b"\x2a\x02\x01\x02",  # two bytes in the place of the end reason
    b"\x2a\x01\xff",  # and one that is no number
    b"\x78\x09",  # a port of source NAT, perhaps without its address
    b"\xf8\x01\x01",  # of a later version
]
RECORDS = st.builds(
    record,
    st.integers(0, 2),
    st.integers(0, 2),
    tcp_state=st.sampled_from(["", "CLOSE"]),
    source_transport_port=st.sampled_from([0, 7, 70_000]),
    proxy_snat_ip=st.sampled_from(["", "10.0.0.1"]),
    app_protocol_name=st.sampled_from(["", "http"]),
)


@settings(deadline=None)
@given(st.lists(st.tuples(RECORDS, st.lists(st.sampled_from(ODD_FIELDS), max_size=2))))
def test_no_record_gets_a_value_of_its_neighbour(records: list[tuple[Flow, list[bytes]]]) -> None:
    request, expected = b"", []
    for flow, odd in records:
        [plain] = pb.ExportRequest.FromString(protobuf.encode([flow], 0, START)).flows
        data = plain.SerializeToString() + b"".join(odd)
        request += b"\x0a" + varint(len(data)) + data
        alone = pb.Flow.FromString(data)
        if flow.source_transport_port < 1 << 16:
            flow.flow_end_reason, flow.packet_delta_count = alone.end_reason, alone.stats.packet_delta_count
            flow.proxy_snat_port = alone.proxy_snat_port if alone.proxy_snat_ip else 0
            expected.append(flow)
    assert read(request) == (expected, len(records) - len(expected))


@pytest.mark.parametrize("field", [b"\x10\x01", b"\x19" + bytes(8), b"\x1d" + bytes(4), b"\x82\x01\x01x"])
def test_other_fields_keep_no_request_from_being_cut(field: bytes) -> None:
    request = field + protobuf.encode(SAMPLES * 500, 0, START)
    assert max(map(len, protobuf.regrouped([request]))) < 2 * protobuf.PIECE
    assert read(request) == (SAMPLES * 500, 0)


@pytest.mark.parametrize("count", ["octet_total", "octet_delta", "packet_delta"])
@pytest.mark.parametrize("way", ["", "reverse_"])
def test_counts_that_would_overflow_are_dropped(way: str, count: str) -> None:
    pipeline = Pipeline(mock.Mock())
    pipeline.take([whole(**{f"{way}{count}_count": 2**64 - 100})])
    assert (pipeline.dropped, pipeline.correlator.connections) == (1, {})


@pytest.mark.parametrize("name", ["*.test", "<b>.test", "10.0.0.1", "a." * 127 + "test"], ids=lambda n: n[:8])
def test_an_invalid_domain_name_is_removed_from_its_record(name: str) -> None:
    sent = Flow(destination_ip="192.0.2.1", destination_domain_name=name)
    assert protobuf.decode(protobuf.encode([sent], 0, START)) == [Flow(destination_ip="192.0.2.1")]
