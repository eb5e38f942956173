"""A Node reaches its own isolated Pods with any source address, and no other sender gains from that."""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from lab.nodes import netns
from lab.probing import Outcome, Probe
from tests.e2e.runner import Arena
from tests.e2e.test_faults import policy
from tests.support.podnet import arrives, inside, udp_socket
from tests.support.ports import fresh_port
from tests.support.waiting import eventually

AMBIENT = {4: "169.254.7.127", 6: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff"}  # Istio's source for probes
NODE_IP = {4: "172.31.0.1", 6: "fd00:31::1"}
NODE = "node-1"


def _sender(namespace: str, source: str) -> socket.socket:
    """Return a UDP socket that sends with any source address, and with the highest TTL."""
    with inside(namespace):
        made = socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET, socket.SOCK_DGRAM)
    made.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
    made.setsockopt(socket.SOL_IP, socket.IP_TTL, 255)
    if ":" in source:
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, 255)
    made.bind((source, 0))
    return made


@contextmanager
def _mesh(arena: Arena, version: int, pod_ip: str, translated: int, raised: int) -> Iterator[None]:
    """Install Istio's rule, and rules that translate or raise the TTL of the datagrams to one port each."""
    family, ttl = ("ip", "ip ttl") if version == 4 else ("ip6", "ip6 hoplimit")
    table = f"""table {family} mesh {{
      chain probes {{
        type nat hook postrouting priority srcnat;
        meta l4proto tcp meta skuid 0 {family} daddr {pod_ip} snat to {AMBIENT[version]}
        udp dport {translated} snat to {AMBIENT[version]}
      }}
      chain forward {{ type filter hook forward priority mangle; udp dport {raised} {ttl} set 255; }}
    }}"""
    route = ["ip", "-n", arena.lab.directory.control_netns, "route"]
    arena.lab.run_on_node(NODE, ["nft", table]).check_returncode()
    subprocess.run([*route, "replace", pod_ip, "via", NODE_IP[version]], check=True)
    try:
        yield
    finally:
        subprocess.run([*route, "del", pod_ip], check=True)
        arena.lab.run_on_node(NODE, ["nft", f"delete table {family} mesh"])


@pytest.mark.parametrize("version", [4, 6])
async def test_only_the_node_itself_skips_policies_with_any_source(arena: Arena, version: int) -> None:
    pod, neighbor = sorted((each for each in arena.pods if each.node == NODE), key=lambda each: each.key)[:2]
    ip, ambient, node = str(pod.ip(version)), AMBIENT[version], str(arena.lab.node_netns(NODE))
    outside = str(netns.path_of(arena.lab.directory.control_netns))
    plain, translated, raised = fresh_port(), fresh_port(), fresh_port()
    client = "172.31.0.254" if version == 4 else "fd00:31::fe"
    forwarded = [(ambient, plain), (client, plain), (client, translated), (client, raised)]
    if version == 6:  # IPv4 does not forward packets with the host's own addresses
        forwarded += [(NODE_IP[6], plain), (f"{ip.rpartition(':')[0]}:1", plain)]

    with ExitStack() as stack:
        stack.enter_context(_mesh(arena, version, ip, translated, raised))

        async def passes(namespace: str, source: str, port: int, seconds: int) -> bool:
            sender = stack.enter_context(_sender(namespace, source))  # its port must not be used again
            with udp_socket(pod.netns, ip, port) as receiver:
                return await arrives(sender, (ip, port), receiver, seconds)

        for source, port in forwarded:
            assert await passes(outside, source, port, 30), f"without a policy, from {source}"

        await arena.operate(policy(pod.namespace, "deny-all", podSelector={}, policyTypes=["Ingress"]))
        await eventually(lambda: passes(outside, client, plain, 1), equals=False)

        probe = Probe(NODE, node, ip, 80, "TCP", expect=pod.key)
        assert (await asyncio.to_thread(arena.prober.probe, probe, 15)).outcome is Outcome.ALLOWED
        for port in (plain, translated):
            with udp_socket(node, NODE_IP[version]) as sender, udp_socket(pod.netns, ip, port) as receiver:
                assert await arrives(sender, (ip, port), receiver, 30)
                seen = receiver.recvfrom(1)[1]
                assert port == plain or seen[0] == ambient
                assert await arrives(receiver, seen, sender, 30)

        for source, port in forwarded:
            assert not await passes(outside, source, port, 1), f"forwarded from {source} to port {port}"
        for source in (ambient, str(neighbor.ip(version))):
            assert not await passes(str(neighbor.netns), source, plain, 1), f"a Pod sent as {source}"
        assert not await passes(node, ambient, plain, 1), "a transparent proxy sends for its clients"
