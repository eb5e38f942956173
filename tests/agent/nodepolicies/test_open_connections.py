"""Rules for a Node that end the open connections which they deny, with real packets."""

from __future__ import annotations

import select
import socket
import struct
from contextlib import ExitStack, suppress
from dataclasses import replace

import pytest
import pytest_asyncio

from agent.net.model import Action, ServicePort
from tests.agent.nodepolicies.test_packets import ADDRESSES, ANY, IN, OUT, TUNNEL, enforce
from tests.agent.nodepolicies.test_packets import hosts as hosts
from tests.agent.nodepolicies.test_packets import policies as policies
from tests.agent.nodepolicies.test_ruleset import of_node
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
TIMEOUT = 10  # seconds for a packet that must arrive
PORT = 7000

both_directions = pytest.mark.parametrize("direction", [IN, OUT])


def ending(direction, *services, place=5, action=Action.DROP, peers=ANY, name="ending"):
    rule = of_node(name, direction, peers, place, action=action, services=services)
    return replace(rule, ends_connections=True)


class Connections:
    """Opens connections of one IP family, and closes them at the end of the test."""

    def __init__(self, hosts, version, stack):
        self.hosts, self.version, self._stack = hosts, version, stack
        self._marker = self.open(IN, UDP, TUNNEL)

    def address(self, host):
        return ADDRESSES[host][self.version == 6]

    def socket(self, host, kind, port=0, protocol=0):
        with inside(self.hosts[host].namespace.path):
            made = socket.socket(socket.AF_INET6 if self.version == 6 else socket.AF_INET, kind, protocol)
        self._stack.enter_context(made).settimeout(TIMEOUT)
        if kind == TCP:
            made.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.bind((self.address(host), port))
        return made

    def open(self, direction, kind, port=PORT, *, peer="other", dialed=0):
        """Return the client and the server, which have exchanged data. NAT may map ``dialed`` to ``port``."""
        source, target = (peer, "node") if direction is IN else ("node", peer)
        client, server = self.socket(source, kind), self.socket(target, kind, port)
        if kind == TCP:
            server.listen()
        client.connect((self.address(target), dialed or port))
        client.send(b"x")
        if kind == TCP:
            with server as listener:
                server = self._stack.enter_context(listener.accept()[0])
            server.settimeout(TIMEOUT)
            server.recv(1)
        else:
            server.connect(server.recvfrom(1)[1])
        server.send(b"x")
        client.recv(1)
        return client, server

    def has_received(self, receiver):
        """Return whether data has arrived, after later packets have made the round trip."""
        assert_open(self._marker)
        with suppress(ConnectionResetError):  # in response to its delayed acknowledgement
            return bool(select.select([receiver], [], [], 0)[0] and receiver.recv(1, socket.MSG_PEEK))
        return False

    def assert_stopped(self, sender, receiver):
        if sender.type == TCP:
            with pytest.raises(ConnectionResetError):
                _ = sender.send(b"x"), sender.recv(1)
        else:
            with suppress(PermissionError):  # the Node's own rules drop it
                sender.send(b"x")
        assert not self.has_received(receiver)


def flush_conntrack(hosts):
    netfilter, delete, request_and_ack = 12, 0x0102, 5
    with (
        inside(hosts["node"].namespace.path),
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, netfilter) as netlink,
    ):
        netlink.send(struct.pack("IHH12x", 20, delete, request_and_ack))
        assert struct.unpack_from("16xi", netlink.recv(100)) == (0,)


def assert_open(*pairs):
    for pair in pairs:
        for sender, receiver in (pair, pair[::-1]):
            sender.send(b"x")
            assert receiver.recv(1) == b"x"


@pytest_asyncio.fixture(params=[4, 6])
async def connections(request, hosts, policies):
    await enforce(policies, of_node("starts-conntrack", IN, ["198.51.100.1"], 0, action=Action.DROP))
    with ExitStack() as stack:
        yield Connections(hosts, request.param, stack)
    flush_conntrack(hosts)


@both_directions
@pytest.mark.parametrize(("kind", "protocol"), [(TCP, "TCP"), (UDP, "UDP")])
async def test_a_denied_connection_stops_for_client_and_server(
    connections, policies, direction, kind, protocol
):
    first, second, other_port = (connections.open(direction, kind, PORT + number) for number in range(3))
    other_direction = connections.open(OUT if direction is IN else IN, kind)
    rule = ending(
        direction, ServicePort(protocol, PORT), ServicePort(protocol, PORT + 1), peers=ADDRESSES["other"]
    )

    await enforce(policies, replace(rule, ends_connections=False))
    assert_open(first)
    await enforce(policies, rule)
    connections.assert_stopped(*first)
    connections.assert_stopped(*second[::-1])
    assert_open(other_port, other_direction)


@both_directions
@pytest.mark.parametrize("action", [Action.DROP, Action.REJECT])
async def test_exemptions_and_earlier_allow_rules_protect_a_connection(
    connections, policies, direction, action
):
    allowed, denied, skipped = (connections.open(direction, TCP, PORT + number) for number in range(3))
    loopback = connections.open(direction, TCP, PORT + 3, peer="node")
    exempt = connections.open(OUT, UDP, TUNNEL)
    other_direction = connections.open(OUT if direction is IN else IN, TCP, PORT + 1)

    def rule(name, place, action, *ports):
        services = tuple(ServicePort("TCP", PORT + number) for number in ports)
        return of_node(name, direction, ANY, place, action=action, services=services)

    await enforce(
        policies,
        rule("keeps-connections", 1, Action.DROP, 2),
        rule("earlier", 2, Action.ALLOW, 0, 2),
        replace(rule("staged", 3, Action.ALLOW, 1), staged=True),
        ending(direction, action=action),
        rule("later", 6, Action.ALLOW),
    )
    assert_open(allowed, skipped, loopback, exempt, other_direction)
    connections.assert_stopped(*denied[::-1])


@both_directions
async def test_a_connection_ends_when_its_peer_joins_the_rule(connections, policies, direction):
    pair = connections.open(direction, TCP)
    await enforce(policies, ending(direction, peers=["192.0.2.9", "2001:db8::9"]))
    assert_open(pair)
    await enforce(policies, ending(direction, peers=ADDRESSES["other"]))
    connections.assert_stopped(*pair[::-1])


@both_directions
async def test_a_translated_connection_is_checked_by_the_port_that_a_new_one_would_have(
    connections, policies, direction
):
    node, hook = connections.hosts["node"].namespace, "prerouting" if direction is IN else "output"
    family, target = (
        "ip6" if connections.version == 6 else "ip",
        connections.address("node" if direction is IN else "other"),
    )
    target = f"[{target}]" if connections.version == 6 else target
    rule = f"tcp dport 7100 dnat {family} to {target}:{PORT}"
    node.run("nft", f"table inet nat {{ chain nat {{ type nat hook {hook} priority -100; {rule}; }}; }}")
    try:
        first, second = (connections.open(direction, TCP, dialed=7100) for _ in range(2))
        await enforce(policies, ending(direction, ServicePort("TCP", 7100)))
        assert_open(first)
        await enforce(policies, ending(direction, ServicePort("TCP", PORT)))
        connections.assert_stopped(*second[::-1])
    finally:
        node.run("nft", "delete table inet nat")


@both_directions
async def test_a_server_cannot_continue_a_connection_whose_entry_is_gone(connections, policies, direction):
    first, second = (connections.open(direction, TCP) for _ in range(2))
    other_port = connections.open(direction, TCP, PORT + 1)
    await enforce(policies, ending(direction, ServicePort("TCP", PORT)))
    flush_conntrack(connections.hosts)
    connections.assert_stopped(*first[::-1])
    connections.assert_stopped(*second)
    assert_open(other_port[::-1])


async def test_the_replies_to_a_denied_icmp_request_stop_too(connections, policies):
    protocol, request, reply = (58, 128, 129) if connections.version == 6 else (1, 8, 0)
    node, other = (connections.socket(host, socket.SOCK_RAW, 0, protocol) for host in ("node", "other"))

    def send(sender, target, kind):
        checksum = 0xFFFF - (kind << 8) - 7  # with IPv6, the kernel replaces it
        sender.sendto(struct.pack("!BxHHxx", kind, checksum, 7), (connections.address(target), 0))

    def replies():
        found = []
        while connections.has_received(node):
            found.append(node.recv(100)[0 if connections.version == 6 else 20])
        return found.count(reply)

    send(node, "other", request)
    assert replies() == 1
    for denied, expected in ((reply, 1), (request, 0)):
        await enforce(policies, ending(OUT, ServicePort("ICMP", icmp_type=denied)))
        send(other, "node", reply)
        assert replies() == expected
