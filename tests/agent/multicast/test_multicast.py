"""IGMP parsing, membership limits, rule order, stored state and configuration."""

from __future__ import annotations

import subprocess
import sys
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent import config
from agent.datapath.pipeline.tables import Layout
from agent.features.multicast import igmp, peers, state
from agent.features.multicast.members import MAX_SOURCES, Members
from agent.features.multicast.policy import IGMPPolicy
from agent.net.frame import checksum, frame
from agent.net.model import (
    Action,
    Direction,
    PodInterface,
    PolicyReference,
    PolicyRule,
    Precedence,
    ServicePort,
)
from agent.net.packet import MalformedPacket
from runtime.errors import ConfigurationError
from runtime.quota import QuotaExceeded

MAC, GROUP = "02:00:00:00:00:01", 0xEF010101


def pod(namespace: str = "a", number: int = 1) -> PodInterface:
    return PodInterface(f"port{number}", namespace, "pod", "id", MAC, (IPv4Address(number),), number)


def message(kind: int, body: bytes) -> bytes:
    head = bytes((kind, 0))
    return frame(
        bytes(6), bytes(6), bytes(4), bytes(4), 2, head + checksum(head + body).to_bytes(2) + body, 1
    )


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (message(0x16, b"\xef\1"), "truncated"),
        (message(0x16, b"\xef\1\1\1")[:-1] + b"\2", "checksum"),
        (message(0x16, b"\x0a\0\0\1"), "10.0.0.1 is not a multicast address"),
        (message(0x99, b"\xef\1\1\1"), "0x99 is unknown"),
        (message(0x22, bytes.fromhex("0000ffff 04000000 ef010101")), "record is truncated"),
        (message(0x22, bytes.fromhex("00000001 0400ffff ef010101")), "record is truncated"),
    ],
    ids=range(6),
)
def test_malformed_messages(data: bytes, reason: str) -> None:
    with pytest.raises(MalformedPacket, match=reason):
        igmp.parse(data)


@given(st.sampled_from([0x11, 0x12, 0x16, 0x17, 0x22]), st.binary(max_size=60))
def test_any_message_yields_groups_or_is_malformed(kind: int, body: bytes) -> None:
    with suppress(MalformedPacket):
        assert all(IPv4Address(each.group).is_multicast for each in igmp.parse(message(kind, body)).records)


@pytest.mark.parametrize(
    ("version", "interval", "expected"),
    [
        (1, 125, "1100eeff00000000"),
        (2, 125, "110aeef500000000"),
        (3, 125, "110aec7800000000027d0000"),
        (3, 256, "110aec650000000002900000"),
    ],
)
def test_queries(version: int, interval: int, expected: str) -> None:
    assert igmp.query(MAC, bytes(4), version, interval)[38:].hex() == expected


def test_a_membership_lasts_until_its_last_source_is_blocked() -> None:
    members, joined = Members(10, lambda _: None), []
    for kind in (igmp.ALLOW_SOURCES, igmp.BLOCK_SOURCES):
        for source in (1, 2):
            members.apply(pod(), igmp.REPORT_V3, igmp.Record(kind, GROUP, frozenset([source])), 0)
            joined.append(GROUP in members.by_group)
    assert joined == [True, True, True, False]


def allow(members: Members, group: int, sources: range, now: float = 0) -> None:
    members.apply(pod(), igmp.REPORT_V3, igmp.Record(igmp.ALLOW_SOURCES, group, frozenset(sources)), now)


def test_too_many_sources_widen_a_join_unless_routers_would_ignore_it() -> None:
    members, specific, first = Members(1000, lambda _: None), 0xE8010101, range(2, 2 + MAX_SOURCES)
    allow(members, GROUP, range(MAX_SOURCES + 1))
    assert members.of_group(GROUP)[0].sources is None
    allow(members, specific, first)
    with pytest.raises(QuotaExceeded, match=r"232\.1\.1\.1 for at most 64 sources"):
        allow(members, specific, range(1, 2))
    assert members.of_group(specific)[0].sources == set(first)


def test_sources_over_the_namespaces_limit_do_not_end_the_earlier_ones() -> None:
    members = Members(2, lambda _: None)
    allow(members, GROUP, range(2))
    with pytest.raises(QuotaExceeded, match="multicastMemberships"):
        allow(members, GROUP, range(3), now=10)
    members.expire("port1", 5)
    assert members.of_group(GROUP)[0].sources == {0, 1}


def test_a_namespace_has_its_own_limit_and_expiry_frees_it() -> None:
    members, join = Members(1, lambda _: None), igmp.Record(igmp.IS_EXCLUDE, GROUP)
    members.apply(pod("a", 1), igmp.REPORT_V1, join, 5)
    members.expire("port1", 4)
    with pytest.raises(QuotaExceeded, match=r"Namespace a .* namespaceLimits.multicastMemberships"):
        members.apply(pod("a", 2), igmp.REPORT_V1, join, 5)
    members.apply(pod("b", 3), igmp.REPORT_V1, join, 5)
    members.expire("port1", 6)
    members.apply(pod("a", 2), igmp.REPORT_V1, join, 7)
    assert members.by_group == {GROUP: {"port2", "port3"}}


async def test_a_peer_over_its_share_receives_all_groups() -> None:
    members = peers.PeerMembers(lambda _: None)
    members.share = 1
    for offset in range(5):
        members.join(1, GROUP + offset, 0)
    members.join(2, GROUP + 1, 0)
    receivers = {group: members.receivers(group) for group in members.groups()}
    assert receivers == {peers.ALL_GROUPS: {1}, GROUP: {1}, GROUP + 1: {1, 2}}
    await members.expire(1, 1)
    assert list(members.groups()) == [GROUP + 1]


def test_the_first_matching_igmp_rule_decides() -> None:
    policy, reference = (
        IGMPPolicy(Layout(()), lambda *_: None, lambda _: None),
        PolicyReference("", "", "", ""),
    )
    rules = [
        (Action.DROP, ServicePort("UDP")),
        (Action.ALLOW, ServicePort("IGMP", igmp_group="ff02::1")),
        (Action.DROP, ServicePort("IGMP", igmp_type=igmp.REPORT_V1)),
        (Action.ALLOW, ServicePort("IGMP", igmp_group="239.1.1.1")),
        (Action.DROP, ServicePort("IGMP")),
    ]
    for number, (action, service) in reversed(list(enumerate(rules))):
        ends, place = (frozenset(pod().ips), frozenset()), Precedence(250, 1, number)
        rule = PolicyRule(
            str(number), reference, Direction.EGRESS, *ends, (service,), action, precedence=place
        )
        policy.set_rule(rule.id, rule, number)
    assert policy.evaluate(pod(), igmp.REPORT_V2, GROUP)[0]
    assert not policy.evaluate(pod(), igmp.REPORT_V1, GROUP)[0]
    assert not policy.evaluate(pod(), igmp.REPORT_V3, GROUP + 1)[0]
    assert policy.evaluate(pod(), igmp.QUERY, GROUP) == (True, [])
    assert policy.evaluate(pod(number=2), igmp.REPORT_V1, GROUP) == (True, [])


@pytest.mark.parametrize("content", [b"", b"\xff", b'{"pods": {"id": {"1": 34}}, "peers": {}}'])
def test_damaged_state_is_ignored(tmp_path: Path, content: bytes) -> None:
    path, stored = tmp_path / state.FILE, state.State({"id": {GROUP: 34}}, {1: [GROUP]})
    state.save(path, stored)
    assert state.load(path) == stored
    path.write_bytes(content)
    assert state.load(path) is None


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("igmpQueryVersions: [4]}", "igmpQueryVersions"),
        ("igmpQueryInterval: soon}", "igmpQueryInterval"),
        ("igmpQueryInterval: 0s}", "igmpQueryInterval"),
        ("multicastInterfaces: ['a\" drop']}", "multicastInterfaces"),
        ("}\ntrafficEncapMode: networkPolicyOnly", "enable"),
    ],
)
def test_invalid_settings(tmp_path: Path, text: str, key: str) -> None:
    path = tmp_path / "antrea-agent.conf"
    path.write_text("multicast: {enable: true, " + text)
    with pytest.raises(ConfigurationError, match=f"multicast.{key}"):
        config.load(str(path))


def test_the_agent_does_not_import_the_implementation() -> None:
    code = "import sys, agent.main; print(*(name for name in sys.modules if 'features.multicast.' in name))"
    assert subprocess.check_output([sys.executable, "-c", code]) == b"agent.features.multicast.feature\n"
