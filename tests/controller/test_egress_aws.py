"""Egress on AWS, with botocore against a stand-in, and with the controller's own Kubernetes permissions."""

from __future__ import annotations

import asyncio
import random
import socket
import subprocess
import sys
from contextlib import asynccontextmanager, closing, suppress

import pytest
import pytest_asyncio

pytest.importorskip("botocore")

from client import kubeconfig
from client.resources import CONFIG_MAPS, EGRESSES, NODES
from client.rest import RestClient
from controller.config.egress import EgressAWS
from controller.features.egress.aws import addresses, reconciler, records
from controller.features.egress.aws.ec2 import EC2, EC2Error
from controller.features.egress.aws.nodes import MAX_EGRESS_IPS
from lab import apply
from runtime.config import ConfigurationError
from runtime.features import FeatureGates
from tests.controller.control_plane import PROJECT, ControlPlane
from tests.support.ec2 import REGION, FakeEC2, use_endpoint, xml
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.asyncio(loop_scope="module")

ACCESS = PROJECT / "deploy/components/egress-aws/access.yaml"
RECORDS = CONFIG_MAPS.path(records.NAME, "kube-system")
IP, IPV6 = "10.0.0.100", "fd00::100"
UNASSIGN = "UnassignPrivateIpAddresses"


def manifest(kind, name, spec, **metadata):
    version = "v1" if kind == "Node" else EGRESSES.api_version
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory):
    """Nodes 1 to 4 are in the pool, and Node 5 is not. EC2 does not know Node 4."""
    plane = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await plane.start_api()
        await plane.bootstrap()
        pool = {"ipRanges": [{"cidr": "10.0.0.0/24"}], "nodeSelector": {"matchLabels": {"egress": "True"}}}
        await plane.create(*apply.read([ACCESS]), manifest("ExternalIPPool", "pool", pool))
        for number in range(1, 6):
            spec = {"providerID": f"aws:///{REGION}a/i-{number}"}
            await plane.create(manifest("Node", f"node-{number}", spec, labels={"egress": str(number < 5)}))
        yield plane
    finally:
        await plane.end()


@pytest_asyncio.fixture(loop_scope="module")
async def ec2(plane, monkeypatch):
    for egress in (await plane.json(EGRESSES.path()))["items"]:
        await plane.kube.delete(EGRESSES.path(egress["metadata"]["name"]))
    await plane.kube.patch(RECORDS, {"data": None})
    monkeypatch.setattr(reconciler, "RETRY", 0.05)
    monkeypatch.setattr(reconciler, "RESYNC", 0.2)
    monkeypatch.setattr(addresses, "MAX_AGE", 0)
    sock = socket.create_server(("127.0.0.1", 0))
    use_endpoint(monkeypatch, sock.getsockname()[1])
    async with FakeEC2({number: [f"10.0.0.{number}"] for number in (1, 2, 3, 5)}).serving(sock) as server:
        yield server


@asynccontextmanager
async def leader(plane, is_leader=lambda: True):
    async with RestClient(await kubeconfig.load(str(await plane.account("antrea-controller")))) as client:
        task = asyncio.create_task(reconciler.AWSReconciler(client, "kube-system", REGION, is_leader).run())
        try:
            yield
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task


def name_of(ip):
    return ip.replace(":", "-")


async def place(plane, ip, number):
    """Write the Egress as the allocator and the owning agent do."""
    spec = {"appliedTo": {}, "externalIPPool": "pool", "egressIP": ip}
    await plane.create(manifest("Egress", name_of(ip), spec))
    allocated = {"type": "IPAllocated", "status": "True"}
    status = {"egressNode": f"node-{number}" if number else "", "egressIP": ip, "conditions": [allocated]}
    await plane.kube.patch(EGRESSES.path(name_of(ip), subresource="status"), {"status": status})


async def reported(plane, ip, reason):
    """Wait for the condition's reason, and return its message."""

    async def message():
        last = (await plane.json(EGRESSES.path(name_of(ip))))["status"]["conditions"][-1]
        return (last["type"], last.get("reason")) == ("CloudIPAssigned", reason) and last["message"]

    return await eventually(message, f"{ip} has the reason {reason}", ignoring=API_ERRORS)


async def resynced(ec2):
    count = ec2.actions.count("DescribeInstances") + 5
    await eventually(lambda: ec2.actions.count("DescribeInstances") >= count, "EC2 is described again")


def changes(ec2):
    return [action for action in ec2.actions if not action.startswith("Describe")]


@pytest.mark.parametrize(("ip", "calls"), [(IP, 4), (IPV6, 6)])
@pytest.mark.daemons
async def test_the_address_follows_its_node_although_descriptions_are_stale(
    plane, ec2, monkeypatch, ip, calls
):
    monkeypatch.setattr(addresses, "PROPAGATION", 3600)
    ec2.freeze_descriptions()
    async with leader(plane):
        for number in (1, 3, 1):
            await place(plane, ip, number)
            assert f"eni-{number} of instance i-{number}" in await reported(plane, ip, "Assigned")
            assert ec2.holder(ip) == number
        await resynced(ec2)
        await plane.kube.delete(EGRESSES.path(name_of(ip)))
        await eventually(lambda: ec2.holder(ip) is None, "the address is released")
    assert len(changes(ec2)) == calls


@pytest.mark.daemons
async def test_each_of_several_addresses_is_assigned_and_survives_edits(plane, ec2):
    other = "10.0.0.101"

    async def edit(spec=None, **status):
        await plane.kube.patch(EGRESSES.path(IP), {"spec": spec or {}})
        await plane.kube.patch(EGRESSES.path(IP, subresource="status"), {"status": status})

    def on_nodes(*numbers):
        pairs = zip((IP, IPV6, other), numbers, strict=True)
        return [{"egressIP": ip, "egressNode": f"node-{number}"} for ip, number in pairs]

    async with leader(plane):
        await place(plane, IP, 1)
        await reported(plane, IP, "Assigned")
        converted = {"egressIP": None, "externalIPPool": None, "externalIPPools": ["pool"] * 3}
        await edit(converted, egressIP="", egressNode="")
        await resynced(ec2)
        await edit({"egressIPs": [IP, IPV6, other]}, allocatedIPs=[IP, IPV6], assignments=on_nodes(1, 2, 3))
        assert (await reported(plane, IP, "NotAllocated")).startswith("spec.egressIPs[2]: ")
        assert [ec2.holder(ip) for ip in (IP, IPV6, other)] == [1, 2, None]
        await edit(allocatedIPs=[IP, IPV6, other], assignments=on_nodes(4, 2, 3))
        assert (await reported(plane, IP, "InstanceNotFound")).startswith("spec.egressIPs[0]: ")
        assert ec2.holder(other) == 3
        assert (await plane.json(EGRESSES.path(IP)))["status"]["cloudRefusedIPs"] == [IP]
        await edit(assignments=on_nodes(1, 2, 3))
        assert (await reported(plane, IP, "Assigned")).count("is assigned to") == 3
        assert "cloudRefusedIPs" not in (await plane.json(EGRESSES.path(IP)))["status"]
    await edit({"egressIPs": None})
    async with leader(plane):
        await resynced(ec2)
        assert len(changes(ec2)) == 3
        await edit({"egressIPs": [other, IP], "externalIPPools": ["pool"] * 2}, allocatedIPs=[other, IP])
        await eventually(lambda: ec2.holder(IPV6) is None, "the removed address is released")
    assert len(changes(ec2)) == 4


@pytest.mark.daemons
async def test_addresses_that_others_assigned_are_neither_taken_nor_released(plane, ec2):
    ec2.addresses[2].append(IP)
    async with leader(plane):
        for number, reason in ((1, "EC2Error"), (3, "EC2Error"), (2, "AddressInUse"), (0, "NoEgressNode")):
            await place(plane, IP, number)
            await reported(plane, IP, reason)
            assert ec2.holder(IP) == 2


@pytest.mark.daemons
async def test_only_an_instance_in_the_pool_gets_the_address(plane, ec2):
    async with leader(plane):
        for number, reason in ((5, "NoEgressNode"), (4, "InstanceNotFound")):
            await place(plane, IP, number)
            await reported(plane, IP, reason)
    assert changes(ec2) == []


@pytest.mark.daemons
async def test_capacity_is_published_and_respected_and_full_nodes_can_swap(plane, ec2):
    ec2.addresses[1] += ["10.0.0.11", "10.0.0.12"]
    ec2.addresses[2] += ["10.0.0.21", "10.0.0.22"]
    await plane.kube.patch(NODES.path("node-3"), {"metadata": {"annotations": {MAX_EGRESS_IPS: "0"}}})
    async with leader(plane):
        for ip, number in ((IP, 1), ("10.0.0.101", 2)):
            await place(plane, ip, number)
            await reported(plane, ip, "Assigned")
        await resynced(ec2)
        nodes = (await plane.json(NODES.path()))["items"]
        limits = [node["metadata"].get("annotations", {}).get(MAX_EGRESS_IPS) for node in nodes]
        assert limits == ["1", "1", "0", None, None]
        await place(plane, IP, 2)
        assert "4 IPv4 addresses" in await reported(plane, IP, "CapacityExceeded")
        assert ec2.holder(IP) == 1
        await place(plane, "10.0.0.101", 1)
        await eventually(lambda: (ec2.holder(IP), ec2.holder("10.0.0.101")) == (2, 1), "they are swapped")
    assert changes(ec2).count(UNASSIGN) == 1


@pytest.mark.parametrize("obstacle", ["", "full", "other subnet"])
@pytest.mark.daemons
async def test_a_swap_between_full_interfaces_keeps_the_elastic_ips(plane, ec2, obstacle):
    """The addresses swap through Node 3, and wait for as long as its interface cannot have one."""
    ips = IP, "10.0.0.101"
    for number in (1, 2, 3):  # one slot is left on each
        ec2.addresses[number] += [f"10.0.0.{number}1", f"10.0.0.{number}2"]
    ec2.addresses[3] += ["10.0.0.33"] if obstacle == "full" else []
    ec2.subnets = {3: "subnet-3"} if obstacle == "other subnet" else {}
    async with leader(plane):
        for ip, number in zip(ips, (1, 2), strict=True):
            await place(plane, ip, number)
            await reported(plane, ip, "Assigned")
        ec2.elastic.update(ips)
        await resynced(ec2)
        for ip, number in zip(ips, (2, 1), strict=True):
            await place(plane, ip, number)
        if obstacle:
            await resynced(ec2)
            assert len(changes(ec2)) == 2
            for ip in ips:
                assert "Elastic IP" in await reported(plane, ip, "CapacityExceeded")
            ec2.addresses[3], ec2.subnets = ["10.0.0.3"], {}
        await eventually(lambda: tuple(map(ec2.holder, ips)) == (2, 1), "they are swapped")
    assert ec2.elastic == set(ips)


@pytest.mark.daemons
async def test_an_egress_without_a_node_keeps_its_address_until_it_is_deleted(plane, ec2):
    async with leader(plane):
        for number, holder in ((1, 1), (None, 1), (2, 2), (9, 2)):  # Node 9 does not exist
            await place(plane, IP, number)
            await reported(plane, IP, "Assigned" if number == holder else "NoEgressNode")
            assert ec2.holder(IP) == holder
        assert UNASSIGN not in changes(ec2)
        await plane.kube.delete(EGRESSES.path(IP))
        await eventually(lambda: ec2.holder(IP) is None, "the address is released")


@pytest.mark.parametrize(("before", "after", "releases"), [((1, 2), (2, 3), 0), ((1, 2, 3), (2, 3, None), 1)])
@pytest.mark.daemons
async def test_a_full_interface_releases_only_an_address_that_cannot_move(
    plane, ec2, before, after, releases
):
    for number in (1, 2, 3):  # one slot is left on each
        ec2.addresses[number] += [f"10.0.0.{number}1", f"10.0.0.{number}2"]
    ips = [f"10.0.0.10{number}" for number in before]
    for nodes in (before, after):
        for ip, number in zip(ips, nodes, strict=True):
            await place(plane, ip, number)
        async with leader(plane):
            for ip, number in zip(ips, nodes, strict=True):
                await reported(plane, ip, "Assigned" if number else "NoEgressNode")
        assert tuple(map(ec2.holder, ips)) == nodes
    assert changes(ec2).count(UNASSIGN) == releases


@pytest.mark.daemons
async def test_failures_are_reported_and_lost_addresses_are_restored(plane, ec2, monkeypatch):
    monkeypatch.setattr(addresses, "PROPAGATION", 0)
    ec2.refusal = "UnauthorizedOperation"
    await place(plane, IP, 1)
    async with leader(plane):
        assert "DescribeInstances failed: UnauthorizedOperation" in await reported(plane, IP, "CheckFailed")
        ec2.refusal = None
        await reported(plane, IP, "Assigned")
        ec2.addresses[1].remove(IP)
        await eventually(lambda: ec2.holder(IP) == 1, "the address is restored")
        del ec2.addresses[1]  # the instance is terminated
        await place(plane, IP, 2)
        await reported(plane, IP, "Assigned")
        await plane.kube.patch(RECORDS, {"data": {records.KEY: "{"}})
        assert f"{records.NAME} is invalid" in await reported(plane, IP, "CheckFailed")
    assert ec2.holder(IP) == 2


@pytest.mark.daemons
async def test_a_replica_without_the_lease_changes_nothing(plane, ec2):
    await place(plane, IP, 1)
    async with leader(plane, lambda: False):
        await resynced(ec2)
    assert changes(ec2) == []


@pytest.mark.daemons
async def test_no_address_leaks_despite_throttling_lost_replies_and_new_leaders(plane, ec2):
    chance, owners = random.Random(7), {}
    ec2.fault_rate = 0.05
    for _ in range(4):
        for ip in (IP, "10.0.0.101", "10.0.0.102", IPV6):
            owners[ip] = chance.choice([None, 1, 2, 3])
            await place(plane, ip, owners[ip])
            if owners[ip] is None:
                await plane.kube.delete(EGRESSES.path(name_of(ip)))
        # Each leader loses the Lease between recording a change and making it.
        lease = [False] + [True] * chance.randrange(1, 4)
        async with leader(plane, lambda lease=lease: bool(lease and lease.pop())):
            await resynced(ec2)
    async with leader(plane):
        await eventually(lambda: {ip: ec2.holder(ip) for ip in owners} == owners, "EC2 matches")


@pytest.mark.daemons
async def test_a_malformed_response_is_an_ec2_error(ec2):
    with closing(EC2(REGION)) as client:
        for status, body in (
            (403, "Forbidden"),
            (400, {"Errors": {"Error": "text"}}),
            (200, {"title": "Sign in"}),
            (200, {"requestId": 1, "reservationSet": [{"instancesSet": [{"networkInterfaceSet": [{}]}]}]}),
        ):
            ec2.response = status, xml({"Response": body})
            with pytest.raises(EC2Error, match="unexpected response"):
                await client.interfaces(["i-1"])


async def test_settings_are_validated():
    with pytest.raises(ConfigurationError, match="such as eu-west-1"):
        EgressAWS(enable=True, region="eu-west-1a").check(FeatureGates("C"), "file")
    with pytest.raises(ConfigurationError, match="Egress feature gate"):
        EgressAWS(enable=True).check(FeatureGates("C", {"Egress": False}), "file")


async def test_it_is_not_imported_while_disabled():
    script = (
        "import sys, controller.registry; "
        "assert not {'botocore', 'controller.features.egress.aws'} & {*sys.modules}"
    )
    await asyncio.to_thread(subprocess.run, [sys.executable, "-c", script], check=True)
