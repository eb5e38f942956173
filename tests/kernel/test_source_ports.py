"""A client uses one source port for a Service and for its endpoint, as Linux does by chance.

After DNAT, the two connections have the same addresses and ports. x/a and x/c run on node-1, x/b on node-2.
"""

from __future__ import annotations

import itertools
import socket

import pytest

from tests.e2e.layer7lab import HTTP, PATIENCE, answered, enforce, policy
from tests.e2e.test_layer7 import PUBLIC, client, world  # noqa: F401
from tests.e2e.test_traffic_control import BACK, OUT, TAP, bed  # noqa: F401
from tests.e2e.trafficlab import packet_socket, receiving, segment
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import eventually

# ruff: noqa: F811
pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


def connect_from(pod, port, address):
    with inside(pod.netns):
        sock = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.settimeout(PATIENCE)
    sock.bind(("", port))
    sock.connect(address)
    return sock


def connections_that_share_a_port(world):
    """Yield the sockets of pairs of open connections from x/a: to both Nodes and families, in both orders."""
    for server in "bc":
        for pod_ip, service_ip in zip(
            world.pods[server].ips, world.services[server]["clusterIPs"], strict=True
        ):
            for first, second in itertools.permutations([(service_ip, 80), (pod_ip, HTTP)]):
                source = world.pods["a"], fresh_port()
                with connect_from(*source, first) as one, connect_from(*source, second) as other:
                    yield from (one, other)


def test_both_connections_work(world):
    for sock in connections_that_share_a_port(world):
        assert answered(sock, "GET /")


@pytest.mark.parametrize(("direction", "pods"), [("egress", "a"), ("ingress", "bc")])
@pytest.mark.parametrize("protocols", [[], PUBLIC], ids=["layer 4", "layer 7"])
async def test_a_rule_applies_to_both_connections(world, client, direction, pods, protocols):
    await enforce(client, policy(direction, pods, protocols))
    for sock in connections_that_share_a_port(world):
        assert answered(sock, "GET /public/a")
        assert answered(sock, "GET /other") == (not protocols)


@pytest.mark.parametrize(
    ("ports", "device"), [((TAP,), "tc-tap"), ((OUT, BACK), "tc-back")], ids=["Mirror", "Redirect"]
)
async def test_a_traffic_control_shows_the_port_that_the_client_uses(world, bed, ports, device):
    await bed.apply("a", *ports)
    await bed.realized()
    with receiving(packet_socket(bed.lab, device)) as frames:
        for sock in connections_that_share_a_port(world):
            ends = sock.getsockname()[:2], sock.getpeername()[:2]
            body = repr(ends).encode()
            assert answered(sock, "POST /", body=body)
            await eventually(
                lambda body=body, ends=ends: {segment(f) for f in frames if body in f} == {ends, ends[::-1]},
                f"the target has seen both directions of {ends}",
            )
