"""Refused and unanswered connections, in a real conntrack table of the kernel."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Iterator

import pytest

from agent.datapath.pipeline import registers as r
from agent.features.flowexport import refusals
from agent.features.flowexport.kernel import KernelConntrack
from agent.features.flowexport.lookups import Lookups
from agent.host import conntrack
from apis.flow import outcome
from apis.flow.record import EndReason, Flow
from tests.agent.flowexport.parts import ALLOWED, POD, Parts, dropped, packed
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

SERVER, SILENT = "127.1.0.1", 81
RULES = f"""table inet t {{
    chain before {{ type filter hook output priority raw; ct zone set {r.ZONE[4]}; }};
    chain after {{ type filter hook output priority 0; ct mark set {ALLOWED}; }};
    chain silence {{ type filter hook input priority 0; tcp dport {SILENT} drop; }};
}}"""


class Node:
    def __init__(self, namespace: Namespace) -> None:
        self.namespace, self.parts = namespace, Parts()
        self.table = KernelConntrack(self.parts.tracker, Lookups())

    def poll(self) -> list[Flow]:
        asyncio.run(self.table.poll())
        return self.parts.due()


@pytest.fixture
def node() -> Iterator[Node]:
    with Namespace(unique("afr")) as namespace:
        namespace.run("nft", RULES)
        with inside(namespace.path):
            made = Node(namespace)
            yield made
            asyncio.run(made.table.forget())


def connect(port: int) -> socket.socket:
    return socket.create_connection((SERVER, port), 60, (POD, 0))


def refuse(times: int = 1) -> None:
    for _ in range(times):
        with pytest.raises(ConnectionRefusedError):
            connect(80)


@pytest.mark.lab
def test_a_connection_that_is_refused_between_two_polls_is_exported_once(node: Node) -> None:
    node.poll()
    refuse()
    [flow] = node.poll()
    assert (outcome.derive(flow), flow.flow_end_reason) == ("refused", EndReason.END_OF_FLOW)
    assert (flow.source_ip, flow.destination_ip, flow.destination_transport_port) == (POD, SERVER, 80)
    assert (flow.octet_delta_count, flow.reverse_octet_delta_count) == (60, 40)
    assert node.poll() == []


@pytest.mark.lab
def test_a_repeated_syn_that_is_refused_stays_one_connection(node: Node) -> None:
    node.poll()
    with socket.socket() as client:
        client.bind((POD, 0))
        client.setblocking(False)
        client.connect_ex((SERVER, SILENT))
        [first] = node.poll()
        node.namespace.run("nft", "flush chain inet t silence")
        client.settimeout(60)
        with pytest.raises(ConnectionRefusedError):
            client.recv(1)
    [last] = node.poll()
    assert [outcome.derive(each) for each in (first, last)] == ["connecting", "refused"]
    assert first.packet_delta_count + last.packet_delta_count == last.packet_total_count
    assert len(node.table.known) == 0


@pytest.mark.lab
@pytest.mark.parametrize("entry_is_lost", [False, True])
def test_an_established_connection_that_is_reset_was_not_refused(node: Node, entry_is_lost: bool) -> None:
    node.poll()
    with socket.create_server((SERVER, 80)) as server, connect(80) as client:
        with server.accept()[0] as accepted:
            flows = node.poll()
            if entry_is_lost:  # the server goes silently, and answers the next packet with a reset
                accepted.setsockopt(socket.SOL_TCP, 19, 1)  # TCP_REPAIR
                conntrack.forget(4, conntrack.connections(4, [packed(POD)]))
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        with pytest.raises(ConnectionResetError):
            client.send(bytes(8))  # as long as a SYN
            client.recv(1)
    flows += node.poll() + node.poll()
    assert flows[-1].flow_end_reason == EndReason.END_OF_FLOW
    assert set(map(outcome.derive, flows)) == {"answered"}


@pytest.mark.lab
def test_more_refusals_than_the_buffer_holds_are_counted(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(refusals, "BUFFER", 8192)
    node.poll()
    before = dropped("refused")
    refuse(100)
    assert 0 < len(node.poll()) < 100
    assert dropped("refused") == before + 1
    refuse()
    assert len(node.poll()) == 1


def test_a_syn_is_not_unanswered_before_the_handshake_timeout() -> None:
    parts = Parts(idle=1)
    parts.tracker.now = parts.tracker.since
    parts.open(1000)
    seconds = [list(map(outcome.derive, parts.due())) for _ in range(outcome.HANDSHAKE_TIMEOUT + 2)]
    assert [each for second in seconds[: outcome.HANDSHAKE_TIMEOUT] for each in second] == ["connecting"]
    assert [each for second in seconds[outcome.HANDSHAKE_TIMEOUT :] for each in second] == ["unanswered"]
