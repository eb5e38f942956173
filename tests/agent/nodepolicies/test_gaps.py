"""After a flush or a boot, the agent warns, and ends the denied connections that began without the rules."""

from __future__ import annotations

import errno
import select
import socket
import struct
from contextlib import ExitStack, suppress

import pytest

from agent.core.nodepolicies.enforcement import NodePolicies
from agent.core.nodepolicies.gaps import BOOT, FLUSH
from agent.host import tcp_sockets
from agent.host.netlink import Netlink
from agent.net.model import Action, ServicePort
from runtime import health
from runtime.tasks import Supervisor
from tests.agent.nodepolicies.test_open_connections import (
    PORT,
    TCP,
    UDP,
    Connections,
    assert_open,
    both_directions,
    flush_conntrack,
)
from tests.agent.nodepolicies.test_packets import ANY, IN, TUNNEL, enforce
from tests.agent.nodepolicies.test_packets import hosts as hosts
from tests.agent.nodepolicies.test_ruleset import of_node
from tests.agent.nodepolicies.test_saved import REJECT_80, REJECT_81
from tests.agent.nodepolicies.test_saved import node as node
from tests.agent.policies.support import Datapath
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

ALLOWED = PORT + 1


def rules(direction):
    allowed = (ServicePort("TCP", ALLOWED), ServicePort("UDP", ALLOWED), ServicePort("UDP", TUNNEL))
    return (
        of_node("allow", direction, ANY, 0, services=allowed),
        of_node("drop", direction, ANY, 1, action=Action.DROP),
        of_node("marker", IN, ANY, -1, services=allowed[2:]),
    )


@pytest.fixture(params=[4, 6])
def connections(request, hosts):
    with ExitStack() as stack:
        yield Connections(hosts, request.param, stack)
    flush_conntrack(hosts)


def accept(connections, port=PORT):
    """Open a connection to a server on the Node that keeps listening, on all addresses of both families."""
    with inside(connections.hosts["node"].namespace.path):
        listener = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
    client = connections.socket("other", TCP)
    client.connect((connections.address("node"), port))
    server = connections._stack.enter_context(connections._stack.enter_context(listener).accept()[0])
    server.settimeout(client.gettimeout())
    return client, server


async def enforce_once(policies, *wanted):
    """Wait for the agent's start first, so that no second write of the table is in progress afterwards."""
    await eventually(lambda: policies.is_realized)
    await enforce(policies, *wanted)


def start_conntrack(node):
    chain = "chain input { type filter hook input priority 0; ct state new; }"
    node.hosts["node"].namespace.run("nft", f"table inet firewall {{ {chain}; }}")


def open_tcp(connections, direction, port):
    return accept(connections, port) if direction is IN else connections.open(direction, TCP, port)


async def assert_closed(end):
    await eventually(lambda: select.select([end], [], [], 0)[0])
    with pytest.raises(ConnectionError):
        end.recv(1)


@both_directions
async def test_a_flush_is_reported_and_only_the_denied_connections_from_the_gap_end(
    node, connections, direction
):
    start_conntrack(node)
    older = open_tcp(connections, direction, PORT + 2)
    async with node.agent() as policies:
        await enforce_once(policies, *rules(direction))
        await eventually(node.file.exists)
        assert policies.gaps.incident.findings() == []
        assert_open(older)

        node.flush()  # the agent cannot restore the table before the next await
        denied, allowed = (open_tcp(connections, direction, port) for port in (PORT, ALLOWED))
        await assert_closed(denied[direction is IN])
        assert_open(older, allowed)
        assert policies.gaps.incident.findings() == [FLUSH]


@both_directions
async def test_a_denied_udp_flow_from_the_gap_stops(node, connections, direction):
    async with node.agent() as policies:
        await enforce_once(policies, *rules(direction))
        node.flush()
        start_conntrack(node)
        (client, server), allowed = (connections.open(direction, UDP, port) for port in (PORT, ALLOWED))

        def passes():
            with suppress(PermissionError):  # the Node's own rules drop it
                client.send(b"x")
            return connections.has_received(server) and bool(server.recv(1))

        await eventually(passes, equals=False)
        assert_open(allowed)


@pytest.mark.parametrize("unit", [False, True])
async def test_a_boot_without_the_unit_is_reported_and_its_denied_connections_end(node, connections, unit):
    await node.save_and_reboot(*rules(IN))
    denied, allowed = (accept(connections, port) for port in (PORT, ALLOWED))
    if unit:
        assert node.run_unit().returncode == 0
    saved, pods, supervisor, netlink = node.saved(), Datapath(), Supervisor(), Netlink()
    try:
        await saved.guard(supervisor, has_booted=True)
        assert_open(denied[::-1], allowed[::-1])  # conntrack now takes the Node for their client
        policies = NodePolicies(pods, pods.commit, lambda _: [], lambda: True, saved=saved)
        await enforce(policies, *rules(IN))
        policies.start(supervisor, netlink, lambda: None)
        for end in denied:
            await assert_closed(end)
        assert_open(allowed)
        assert policies.gaps.incident.findings() == ([] if unit else [BOOT])
    finally:
        await supervisor.close()
        netlink.close()


@pytest.mark.parametrize("has_booted", [True, False])
async def test_a_starting_agent_restores_the_saved_rules_after_each_flush(node, has_booted):
    await node.save_and_reboot(REJECT_80)
    saved, supervisor = node.saved(), Supervisor()
    try:
        await saved.guard(supervisor, has_booted=has_booted)
        assert node.closed_ports() == [80]
        for _ in range(2):
            node.flush()
            await eventually(node.closed_ports, equals=[80])
        await eventually(lambda: FLUSH in saved.gaps.incident.findings())
    finally:
        await supervisor.close()


async def test_a_restart_just_after_the_last_policy_is_deleted_is_no_gap(node):
    async with node.agent() as policies:
        await enforce_once(policies, REJECT_80)
        await eventually(node.file.exists)
        policies.saved.loop.debounce = 3600
        policies.delete(REJECT_80.id)
        await policies.commit()
    saved, supervisor = node.saved(), Supervisor()
    await saved.guard(supervisor, has_booted=False)
    await supervisor.close()
    assert (node.closed_ports(), saved.gaps.incident.findings()) == ([], [])


async def test_a_restarted_agent_keeps_rules_that_are_newer_than_the_saved_ones(node):
    await node.save_and_reboot(REJECT_80)
    pods, saved, supervisor = Datapath(), node.saved(), Supervisor()
    await enforce(NodePolicies(pods, pods.commit, lambda _: [], lambda: True), REJECT_81)
    await saved.guard(supervisor, has_booted=False)
    await supervisor.close()
    assert (node.closed_ports(), saved.gaps.incident.findings()) == ([81], [])


async def test_a_connection_that_the_kernel_cannot_close_is_reported_until_it_ends(
    node, connections, monkeypatch
):
    def refuse(_):
        raise OSError(errno.EOPNOTSUPP, "no CONFIG_INET_DIAG_DESTROY")

    def is_reported():
        return any("CONFIG_INET_DIAG_DESTROY" in each.cause for each in health.findings())

    monkeypatch.setattr(tcp_sockets, "abort", refuse)
    monkeypatch.setattr(health, "LASTING", 0)
    async with node.agent() as policies:
        await enforce_once(policies, *rules(IN))
        node.flush()
        _, server = accept(connections)
        await eventually(is_reported)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        server.close()
        await eventually(is_reported, equals=False, timeout=70)
