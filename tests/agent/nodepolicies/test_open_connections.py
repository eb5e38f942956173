"""Rules for a Node that end the open connections which they deny, with real packets."""

from __future__ import annotations

import asyncio
import select
import socket
import struct
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import replace

import pytest
import pytest_asyncio

from agent.core.nodepolicies import idle
from agent.host.netlink import Netlink
from agent.net.model import Action, ServicePort
from tests.agent.nodepolicies.test_packets import ADDRESSES, ANY, IN, OUT, TUNNEL, enforce
from tests.agent.nodepolicies.test_packets import hosts as hosts
from tests.agent.nodepolicies.test_packets import policies as policies
from tests.agent.nodepolicies.test_ruleset import of_node
from tests.support.podnet import inside
from tests.support.waiting import eventually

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


@asynccontextmanager
async def waking(policies, exempt=()):
    netlink = Netlink()
    connections = idle.IdleConnections(netlink, exempt)
    policies.on_enforced = connections.note_enforced
    task = asyncio.create_task(connections.loop.run())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        netlink.close()


async def assert_reset(*ends):
    """Assert that the sockets get a reset without sending."""
    for end in ends:
        await eventually(lambda end=end: select.select([end], [], [], 0)[0], timeout=TIMEOUT)
        with pytest.raises(ConnectionResetError):
            end.recv(1)


def open_idle(connections, *arguments, **more):
    """Open a TCP connection that has no delayed acknowledgement left to send."""
    pair = connections.open(*arguments, **more)
    for end in pair:
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
    return pair


@both_directions
async def test_idle_ends_get_a_reset_when_their_peer_joins_the_rule(connections, policies, direction):
    denied, allowed = (open_idle(connections, direction, TCP, PORT + number) for number in range(2))
    other_direction = open_idle(connections, OUT if direction is IN else IN, TCP)
    allow = of_node("allow", direction, ANY, 1, services=(ServicePort("TCP", PORT + 1),))
    async with waking(policies):
        await enforce(policies, allow, ending(direction, peers=["192.0.2.9", "2001:db8::9"]))
        await enforce(policies, ending(direction, peers=ADDRESSES["other"]))
        await assert_reset(*denied)
    assert_open(allowed, other_direction)


@both_directions
async def test_an_idle_client_gets_a_reset_after_its_server(connections, policies, direction):
    client, server = open_idle(connections, direction, TCP)
    await enforce(policies, ending(direction))
    connections.assert_stopped(server, client)
    async with waking(policies):
        await enforce(policies, ending(direction))
        await assert_reset(client)


@both_directions
async def test_the_idle_ends_of_a_translated_connection_get_a_reset(connections, policies, direction):
    node, hook = connections.hosts["node"].namespace, "prerouting" if direction is IN else "output"
    chains = (
        f"chain destination {{ type nat hook {hook} priority -100; tcp dport 7100 dnat to :{PORT}; }}; "
        "chain source { type nat hook postrouting priority 100; meta l4proto tcp masquerade to :900; };"
    )
    node.run("nft", f"table inet nat {{ {chains} }}")
    try:
        pair = open_idle(connections, direction, TCP, dialed=7100)
        async with waking(policies):
            await enforce(policies, ending(direction, ServicePort("TCP", PORT)))
            await assert_reset(*pair)
    finally:
        node.run("nft", "delete table inet nat")


@both_directions
async def test_only_denied_connections_are_probed(connections, policies, direction, monkeypatch):
    denied, *valid = (open_idle(connections, direction, TCP, PORT + number) for number in range(4))
    valid.append(open_idle(connections, direction, TCP, PORT + 4, peer="node"))
    probed, probes = set(), idle._probes
    monkeypatch.setattr(idle, "_probes", lambda entry, way: probed.add(entry.port) or probes(entry, way))
    async with waking(policies, exempt={PORT + 1}):
        await enforce(
            policies,
            of_node("allow", direction, ANY, 1, services=(ServicePort("TCP", PORT + 2),)),
            replace(ending(direction, place=2, name="staged"), staged=True),
            ending(direction, ServicePort("TCP", PORT, PORT + 2), ServicePort("TCP", PORT + 4)),
            of_node("keeps-connections", direction, ANY, 6, action=Action.DROP),
        )
        await assert_reset(*denied)
    assert probed == {PORT}


@both_directions
async def test_a_probe_does_not_end_a_valid_connection(connections, policies, direction, monkeypatch):
    valid, denied = (open_idle(connections, direction, TCP, PORT + number) for number in range(2))
    monkeypatch.setattr(idle, "_denies", lambda *_: True)
    async with waking(policies):
        await enforce(policies, ending(direction, ServicePort("TCP", PORT + 1)))
        await assert_reset(*denied)
    assert_open(valid)


@both_directions
async def test_the_priority_of_probes_lets_no_data_pass(connections, policies, direction):
    pairs = [connections.open(direction, TCP) for _ in range(2)]
    await enforce(policies, ending(direction))
    for sender, receiver in (pairs[0], pairs[1][::-1]):
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, idle.PROBE_PRIORITY)
        connections.assert_stopped(sender, receiver)


async def test_a_probe_that_cannot_be_sent_is_logged(connections, policies, caplog):
    client, _ = open_idle(connections, OUT, TCP)
    node = connections.hosts["node"].namespace
    chain = f"chain output {{ type filter hook output priority -10; tcp dport {PORT} tcp flags syn drop; }}"
    node.run("nft", f"table inet firewall {{ {chain}; }}")
    try:
        async with waking(policies):
            await enforce(policies, ending(OUT))
            await assert_reset(client)
    finally:
        node.run("nft", "delete table inet firewall")
    assert "may get no reset" in caplog.text
