"""A connection gets the name that its own Pod resolved, from a bounded cache."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from agent.features.flowexport import domain_names
from agent.features.flowexport.connection import Connection
from agent.features.flowexport.describing import Describer
from agent.features.flowexport.domain_names import MAX_ENTRIES, MAX_PER_ADDRESS, TTL_GRACE, DomainNames
from agent.features.flowexport.history import Pod
from agent.net import dns
from tests.agent.flowexport.parts import POD, Parts, packed
from tests.agent.packets.dnsserver import TTL, encoded, record, reply

WEB, DB = ("shop", "web", "1"), ("shop", "db", "2")
SERVER = packed("192.0.2.9")
CNAME = 5


class Node:
    def __init__(self) -> None:
        self.names, self.now = DomainNames(retention=30), 0.0

    def resolve(self, now: float, name: str, address: bytes = SERVER, pod: Pod = WEB) -> None:
        """Deliver a response that leads to the address through a CNAME."""
        self.now, alias, kind = now, encoded("edge.cdn.test"), dns.A if len(address) == 4 else dns.AAAA
        records = [record(encoded(name), CNAME, alias), record(alias, kind, address)]
        self.names.learn(pod, dns.read(reply(name, records, kind)))


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Node:
    made = Node()
    monkeypatch.setattr(domain_names, "time", SimpleNamespace(monotonic=lambda: made.now))
    return made


@pytest.mark.parametrize("address", ["192.0.2.9", "2001:db8::9"])
def test_the_queried_name_counts_and_only_for_its_pod(node: Node, address: str) -> None:
    node.resolve(10, "WWW.Example.com", packed(address))
    pods = WEB, DB, ("shop", "web", "another UID")
    assert [node.names.at(pod, packed(address), 11) for pod in pods] == ["www.example.com", "", ""]


def test_a_shared_address_has_the_last_name_before_the_connection(node: Node) -> None:
    for now, name in (10, "a.test"), (11, "b.test"), (20, "b.test"):
        node.resolve(now, name)
    end = 20 + TTL + TTL_GRACE
    expected = {5: "", 9.5: "a.test", 10.5: "a.test", 10.999: "b.test", end: "b.test", end + 1: ""}
    assert {moment: node.names.at(WEB, SERVER, moment) for moment in expected} == expected


@pytest.mark.parametrize(
    "name", ["*.test", "10.0.0.1", "shop/db.test", "\x1b[2J.test", "a.test\n", "outside"]
)
def test_an_invalid_name_leaves_the_address_without_a_name(node: Node, name: str) -> None:
    node.resolve(10, "a.test")
    node.resolve(11, name)
    assert node.names.at(WEB, SERVER, 12) == ""


def test_a_pod_evicts_only_its_own_names(node: Node) -> None:
    node.resolve(10, "a.test", pod=DB)
    addresses = [number.to_bytes(4) for number in range(2 * MAX_ENTRIES)]
    for address in addresses:
        node.resolve(11, "b.test", address)
    assert [each for each in addresses if node.names.at(WEB, each, 12)] == addresses[MAX_ENTRIES:]
    assert node.names.at(DB, SERVER, 12) == "a.test"


def test_an_evicted_name_is_not_replaced_by_a_later_one(node: Node) -> None:
    for number in range(MAX_PER_ADDRESS + 1):
        node.resolve(10 + number, f"{number}.test")
    assert [node.names.at(WEB, SERVER, moment) for moment in (10.5, 11.5)] == ["", "1.test"]


def test_names_of_a_deleted_pod_stay_for_its_last_connections(node: Node) -> None:
    node.resolve(10, "a.test")
    node.names.retire(WEB)
    for node.now, expected in (39, "a.test"), (41, ""):
        node.names.retire(DB)
        assert node.names.at(WEB, SERVER, 10) == expected


def test_a_connection_is_named_by_its_address_before_dnat_even_if_the_copy_is_late(node: Node) -> None:
    parts = Parts()
    parts.pods.begin(packed(POD), WEB, 1)
    describer = Describer("node-1", parts.pods, parts.places, domain_name=node.names.at)
    connection = Connection((6, packed(POD), 4000, SERVER, 80), packed("192.0.2.10"), 8080, 10)
    shared = connection.names = describer.describe(connection, None, None)
    node.resolve(10.5, "a.test")
    describer.update_domain_name(connection)
    assert (connection.names.destination_domain_name, shared.destination_domain_name) == ("a.test", "")
    assert describer.describe(connection, None, None) == connection.names
