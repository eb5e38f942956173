"""Which conntrack entries agree with the Services. tests/e2e/test_open_connections.py uses real packets."""

import asyncio
from contextlib import asynccontextmanager
from ipaddress import ip_address

import pytest

from agent.core.conntrack.entries import HOST_ZONE, SYN_SENT, Correction
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.services.slices import Slice, SliceEndpoint
from agent.datapath.pipeline import registers as r
from agent.features.proxy.connections import ServiceConnections, in_steps
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType, PortKey
from tests.agent.conntrack.tables import OPEN, SCTP, TCP, UDP, entry

DELETE, END = Correction.DELETE, Correction.END
DNS = PortKey("n", "dns", "", 4)
CLUSTER_IP, NODE_PORT, VIRTUAL = "10.96.0.1:53", "192.0.2.1:30053", "169.254.0.252:30053"
BALANCED = r.SERVICE_MARK.mask | r.FROM_POD


def port(*endpoints, protocol="UDP", local=None, **external):
    def found(numbers):
        return tuple(Endpoint(ip_address(f"10.0.0.{each}"), 5353) for each in numbers)

    frontends = (
        Frontend(FrontendType.CLUSTER_IP, ip_address("10.96.0.1"), 53),
        Frontend(FrontendType.NODE_PORT, None, 30053, **external),
    )
    return BalancedPort(protocol, frontends, found(endpoints), local and found(local))


def to(destination, endpoint=None, **fields):
    responder = f"10.0.0.{endpoint}:5353" if isinstance(endpoint, int) else endpoint
    return entry("10.0.9.9:1000", destination, responder, **{"mark": BALANCED if endpoint else 3, **fields})


class Proxy(ConntrackReconciler):
    def __init__(self, **options):
        self.requests, self.slices = 0, []
        super().__init__()
        self.check = ServiceConnections(
            self, lambda _: self.slices, lambda: [ip_address("192.0.2.1")], **options
        )

    def request(self):
        self.requests += 1

    def commit(self, now):
        self.check.expect({DNS: now})
        self.check.apply({DNS: now})
        return self

    def list(self, **conditions):
        """Make endpoint 1 the only one of the slice, or with no conditions, empty the slice."""
        endpoints = (SliceEndpoint(ip_address("10.0.0.1"), "", **conditions),) if conditions else ()
        before, self.slices = self.slices, [Slice("n/dns", 4, (), endpoints)]
        self.check.note_slice("", before[0] if before else None, self.slices[0])

    def verdict(self, connection):
        return self.check.judge()(connection)


@pytest.mark.parametrize(
    ("connection", "expected"),
    [
        (to(CLUSTER_IP, 1), None),
        (to(CLUSTER_IP, 2), DELETE),
        (to(NODE_PORT, 2), DELETE),
        (to(VIRTUAL, 1), None),
        (to("10.96.0.9:53", 1), DELETE),  # its Service is gone
        (to(CLUSTER_IP), DELETE),  # older than its Service
        (to(NODE_PORT), DELETE),
        (entry(CLUSTER_IP, "10.0.9.9:1000", mark=2), DELETE),  # created by a late reply
        (to("198.51.100.1:30053"), None),  # not this Node's address
        (to("10.96.0.9:53"), None),
        (to(CLUSTER_IP, 2, zone=r.SNAT_ZONE[4]), None),
        (to(NODE_PORT, zone=HOST_ZONE), DELETE),
        (to(NODE_PORT, VIRTUAL, zone=HOST_ZONE), None),
        (to(NODE_PORT, 2, zone=HOST_ZONE), None),  # kube-proxy's
        (to("192.0.2.1:30054", "169.254.0.252:30054", zone=HOST_ZONE), DELETE),
        (to("192.0.2.1:30054", zone=HOST_ZONE), None),
        (to(CLUSTER_IP, zone=HOST_ZONE), None),
    ],
)
@pytest.mark.parametrize(("name", "protocol"), [("UDP", UDP), ("TCP", TCP), ("SCTP", SCTP)])
def test_datagrams_and_unanswered_attempts_follow_the_service(connection, expected, name, protocol):
    proxy = Proxy().commit(port(1, protocol=name))
    connection.protocol, connection.status, connection.tcp_state = protocol, 0, SYN_SENT
    assert proxy.verdict(connection) is expected
    if protocol != UDP:
        connection.status = OPEN["status"]
        assert proxy.verdict(connection) is None


@pytest.mark.parametrize(("in_host", "expected"), [(CLUSTER_IP, DELETE), ("192.0.2.9:53", None)])
def test_a_pods_flow_from_the_gateway_is_deleted_unless_the_host_has_translated_it(in_host, expected):
    proxy = Proxy(pod_ips=lambda: [ip_address("10.0.9.9")]).commit(port(1))
    in_bridge = to(CLUSTER_IP, 1, mark=r.SERVICE_MARK.mask | r.FROM_GATEWAY)

    assert proxy.verdict(to(in_host, CLUSTER_IP, zone=HOST_ZONE)) is expected
    assert proxy.verdict(in_bridge) is expected
    assert proxy.verdict(to(CLUSTER_IP, 1)) is None


def test_nothing_is_judged_before_the_services_are_known():
    proxy = Proxy()
    proxy.check.expect({DNS: port(1)})
    assert proxy.check.judge() is None


def test_without_the_gate_the_udp_entries_of_a_deleted_service_stay():
    proxy = Proxy(of_ended_services=False).commit(port(1))
    assert (proxy.verdict(to("10.96.0.9:53", 1)), proxy.verdict(to(CLUSTER_IP, 2))) == (None, DELETE)


def test_endpoints_of_every_attempted_commit_are_valid_until_one_succeeds():
    proxy = Proxy().commit(port(1))
    for endpoint in (2, 3):
        proxy.check.expect({DNS: port(endpoint)})
    assert [proxy.verdict(to(CLUSTER_IP, each)) for each in (1, 2, 3, 4)] == [None, None, None, DELETE]
    requests = proxy.requests
    proxy.commit(port(1))
    assert [proxy.verdict(to(CLUSTER_IP, each)) for each in (1, 2, 3)] == [None, DELETE, DELETE]
    assert proxy.requests > requests


@pytest.mark.parametrize(
    ("now", "scans"),
    [(port(1, 2, 3), False), (port(1), True), (port(1, 2, local_only=True), True), (None, True)],
)
def test_every_change_but_more_endpoints_requests_a_scan(now, scans):
    proxy = Proxy().commit(port(1, 2))
    requests = proxy.requests
    assert (proxy.commit(now).requests > requests) == scans


def test_external_traffic_policy_local_moves_only_external_clients():
    proxy = Proxy().commit(port(1, 2, local=[1], local_only=True))
    external = r.SERVICE_MARK.mask | r.FROM_GATEWAY
    assert [proxy.verdict(to(VIRTUAL, each, mark=external)) for each in (1, 2)] == [None, DELETE]
    assert proxy.verdict(to(NODE_PORT, 2)) is None


def test_entries_of_direct_server_return_are_not_translated():
    assert Proxy().commit(port(1, direct_return=True)).verdict(to(NODE_PORT)) is None


def test_terminating_endpoint_keeps_its_datagrams_while_it_serves():
    proxy = Proxy().commit(port(2))
    proxy.list(ready=False, terminating=True)
    assert proxy.verdict(to(CLUSTER_IP, 1)) is None
    requests = proxy.requests
    proxy.list(ready=False, serving=False, terminating=True)
    assert (proxy.verdict(to(CLUSTER_IP, 1)), proxy.requests > requests) == (DELETE, True)


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ({"ready": True}, None),
        ({"ready": False, "terminating": True}, None),
        ({"ready": False, "serving": False}, END),
    ],
)
def test_tcp_ends_only_when_its_endpoint_is_removed_while_it_does_not_serve(conditions, expected):
    proxy, connection = Proxy().commit(port(2, protocol="TCP")), to(CLUSTER_IP, 1, **OPEN)
    proxy.list(**conditions)
    assert proxy.verdict(connection) is None
    proxy.list()
    assert proxy.verdict(connection) is expected
    proxy.list(ready=True)  # it has only moved between slices
    assert proxy.verdict(connection) is None


@pytest.mark.parametrize(("recovered", "expected"), [(False, END), (True, None)])
@pytest.mark.parametrize("damage", [b"", b"\xff\x00 half a line"])
async def test_failed_endpoint_is_remembered_across_restarts(tmp_path, recovered, expected, damage):
    journal, connection = tmp_path / "failed-endpoints", to(CLUSTER_IP, 1, **OPEN)

    @asynccontextmanager
    async def running():
        proxy = Proxy(journal=journal).commit(port(2, protocol="TCP"))
        yield proxy
        await proxy.check.failed.close()

    async with running() as proxy:
        proxy.list(ready=False, serving=False)
        if recovered:
            proxy.list(ready=True)
    journal.write_bytes(journal.read_bytes() + damage)
    async with running() as proxy:
        assert proxy.verdict(connection) is expected
    async with running() as proxy:
        assert proxy.verdict(connection) is expected
        proxy.finished = proxy.begun = 1
        assert proxy.verdict(connection) is None
    async with running() as proxy:
        assert proxy.verdict(connection) is None


@pytest.mark.parametrize(("fields", "correction"), [({}, DELETE), (OPEN, END)])
def test_connection_with_an_earlier_gateway_ip_is_corrected_in_both_zones(fields, correction):
    proxy = Proxy(gateway_ips=[ip_address("10.0.2.1")]).commit(port(1))
    mark = r.SERVICE_MARK.mask | r.SNAT_MARK.mask
    first = to(VIRTUAL, 1, mark=mark | r.FROM_GATEWAY, **fields)

    def verdicts(gateway, mark=mark):
        second = to("10.0.0.1:5353", mark=mark, zone=r.SNAT_ZONE[4], reply_to=gateway, **fields)
        judge = proxy.check.judge()
        return judge(second), judge(first)

    for _ in range(2):
        assert verdicts("192.0.2.1", r.SNAT_MARK.mask) == (None, None)  # of a multi-cluster gateway
    assert [verdicts(gateway) for gateway in ("10.0.2.1", "169.254.0.253", "10.0.1.1")] == [(None, None)] * 3
    assert verdicts("10.0.1.1") == (DELETE, correction)


async def test_a_scan_between_the_steps_of_many_changes_deletes_no_valid_entry(monkeypatch):
    monkeypatch.setattr("runtime.pace.SLICE_SECONDS", 0)
    proxy, verdicts = Proxy(), []
    changes = {PortKey("n", f"gone-{number}", "", 4): None for number in range(1000)} | {DNS: port(1)}
    await in_steps(proxy.check.expect, changes)
    async with asyncio.TaskGroup() as tasks:
        applying = tasks.create_task(in_steps(proxy.check.apply, changes))
        while not applying.done():
            await asyncio.sleep(0)
            verdicts.append((proxy.verdict(to(CLUSTER_IP, 1)), proxy.verdict(to(CLUSTER_IP, 2))))
    assert len(verdicts) > 2
    assert set(verdicts) == {(None, DELETE)}


async def test_entries_are_judged_when_there_is_no_service():
    proxy = Proxy()
    await in_steps(proxy.check.apply, {})
    assert proxy.verdict(to(CLUSTER_IP, 1)) is DELETE
