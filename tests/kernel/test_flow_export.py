"""Flow export from the kernel's conntrack."""

from __future__ import annotations

import socket
import struct
import time
from contextlib import ExitStack

import pytest

from agent.datapath.pipeline import registers as r
from agent.features.flowexport import kernel
from agent.host import conntrack
from agent.host.netlink_framing import Attributes, attribute
from lab.handle import Lab
from tests.e2e import test_flow_export as shared
from tests.e2e.flowlab import Collector
from tests.e2e.layer7lab import HTTP, answered
from tests.e2e.test_flow_export import (  # noqa: F401
    collector,
    test_a_refused_connection_names_its_service,
    test_clients_outside_are_known_behind_a_node_port,
    test_denied_connections_name_who_denied,
    test_packets_and_bytes_are_counted_exactly,
    test_records_name_pods_services_and_rules,
    test_records_prove_whether_a_connection_was_answered,
    world,
)
from tests.e2e.test_layer7 import World
from tests.kernel.test_source_ports import connections_that_share_a_port
from tests.support.podnet import inside
from tests.support.waiting import wait_until

# ruff: noqa: F811
pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


def test_requests_of_annotated_pods(lab: Lab, world: World, collector: Collector) -> None:
    shared.test_requests_of_annotated_pods(lab, world, collector)


def test_requests_of_connections_that_share_a_source_port(
    lab: Lab, world: World, collector: Collector
) -> None:
    def exported(port: int) -> list[str]:
        return [flow.http_vals for flow in collector.records("node-1", port) if flow.http_vals]

    def suricata_runs() -> list[str]:
        port = shared.ask(world.pods["a"], world.pods["c"].ips[0])
        collector.expect("node-1", port, flow_end_reason=shared.EndReason.END_OF_FLOW)
        return exported(port)

    with shared.annotated(lab, "x/pods/a", "egress"):
        wait_until(suricata_runs, timeout=120)
        ports = set()
        for sock in connections_that_share_a_port(world):
            assert answered(sock, "GET /")
            ports.add(sock.getsockname()[1])
        wait_until(lambda: all(len(exported(port)) == 2 for port in ports), timeout=120)


def test_export_resumes_after_an_agent_restart(lab: Lab, world: World, collector: Collector) -> None:
    shared.test_connections_around_an_agent_restart_are_exported_once_with_their_rule(lab, world, collector)


def test_a_packet_wakes_its_connection_and_is_counted_once(
    lab: Lab, world: World, collector: Collector
) -> None:
    a, b, c = (world.pods[name] for name in "abc")

    def entry(client: socket.socket) -> Attributes:
        version = 4 if client.family == socket.AF_INET else 6
        port = attribute(conntrack.SOURCE_PORT, client.getsockname()[1].to_bytes(2))
        with inside(str(lab.node_netns("node-1"))):
            found = conntrack.connections(version, [port])
        (one,) = (one for one in found if one.get(conntrack.ZONE) == r.ZONE[version].to_bytes(2))
        return one

    def asleep(client: socket.socket) -> bool:
        return bool(int.from_bytes(entry(client)[conntrack.MARK]) & r.TURN_MARK.mask)

    def packets(client: socket.socket) -> tuple[int, int]:
        """Sent and received, as TCP has counted them."""
        return struct.unpack_from("=II", client.getsockopt(socket.SOL_TCP, socket.TCP_INFO, 144), 136)

    with ExitStack() as stack:
        clients = []
        for target in [(ip, HTTP) for ip in b.ips] + [
            (ip, HTTP - 8000) for ip in world.services["b"]["clusterIPs"]
        ]:
            shared.ask(a, *target)  # neighbours and tunnels are found
            clients.append(stack.enter_context(shared.opened(a, target[0])))
            clients[-1].connect(target)
        crowd = stack.enter_context(shared.opened(a, c.ips[0], socket.SOCK_DGRAM))

        def all_asleep() -> bool:
            for port in range(kernel.MANY):
                crowd.sendto(b"", (c.ips[0], 40_000 + port))
            time.sleep(0.5)
            return all(map(asleep, clients))

        wait_until(all_asleep, timeout=120)
        lab.kill("node-1/antrea-agent", "SIGSTOP")  # it would put them to sleep again
        try:
            for client in clients:
                assert answered(client, "GET /", "shop.test", b"")
                assert not asleep(client)
        finally:
            lab.kill("node-1/antrea-agent", "SIGCONT")

        def exported(client: socket.socket) -> list[tuple[int, int]]:
            flows = collector.records("node-1", client.getsockname()[1])
            return [(flow.packet_total_count, flow.reverse_packet_total_count) for flow in flows]

        wait_until(lambda: all(exported(client)[-1:] == [packets(client)] for client in clients), timeout=120)
