"""Machines outside of the cluster: policies hold there, and nothing cuts them off."""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from agent.features.externalnode.controller import GAP
from antctl.explain.flows import ON_MACHINE
from lab.handle import Lab
from lab.probing import Probe
from tests.e2e import externalsets as sets
from tests.e2e.examples import EXTERNAL_NODE, claims_of
from tests.e2e.externallab import PATIENCE, VM_1, Site, external_lab, probe, site_of, socket_at
from tests.e2e.policysets import annotated
from tests.e2e.test_policy_sets import seeds
from tests.support.findings import antctl_status
from tests.support.lab import command
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

AGENT, SWITCH, DATABASE = "vm-1/antrea-agent", "vm-1/ovs-vswitchd", "vm-1/ovsdb-server"
BOOT_UNIT = Path(__file__).parents[2] / "deploy/external-node/antrea-agent-boot.service"
REVIEWS = "/apis/reachability.antrea.io/v1alpha1/connectionreviews"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with external_lab(tmp_path_factory.mktemp("external")) as made:
        yield made


@pytest_asyncio.fixture
async def site(lab: Lab) -> AsyncIterator[Site]:
    async with site_of(lab) as made:
        yield made


def by_the_manual(site: Site) -> dict[Probe, str]:
    """What its policies do to who asks vm-1, with the bypass rules of this lab."""
    return {
        probe(site.outside, site.vm, 5432): "Allow",
        probe(site.node, site.vm, 5432): "Drop",
        probe(site.outside, site.vm, 80): "Drop",
        probe(site.outside, site.vm, 80, family=1): "Drop",
        probe(site.outside, site.vm, 22): "Allow",
        probe(site.node, site.vm, 22): "Drop",
        probe(site.node, site.vm, 80, "UDP"): "Allow",
        probe(site.outside, site.vm, 80, "UDP"): "Drop",
    }


def connected(site: Site, port: int) -> socket.socket:
    connection = socket_at(site.outside)
    connection.connect((site.vm.addresses[0], port))
    return connection


def answers(connection: socket.socket) -> bool:
    connection.sendall(b"?\n")
    return connection.recv(100) == b"vm-1\n"


def explained(lab: Lab, *words: str) -> str:
    variables = {**os.environ, "KUBECONFIG": str(lab.kubeconfig)}
    return subprocess.check_output([command("antctl"), "explain", *words], env=variables, text=True)


@contextmanager
def hanging(lab: Lab, process: str) -> Iterator[None]:
    lab.kill(process, "SIGSTOP")
    try:
        yield
    finally:
        lab.kill(process, "SIGCONT")


async def test_the_policies_of_the_manual_hold_are_logged_and_are_explained(site: Site) -> None:
    await site.follow_the_manual()
    leaving = {probe(site.vm, site.outside, 80, family=family): "Reject" for family in (0, 1)}
    await site.packets(by_the_manual(site) | leaving)
    answer = explained(site.lab, "172.31.0.254", "externalnode/vm-ns/vm-1:80", "-o", "json")
    ingress = json.loads(answer)["status"]["ingress"]
    assert ingress["decisive"]["rule"] == "others"
    assert ingress["enforcement"] == {"node": "vm-ns/vm-1", "state": "InForce"}
    log = site.lab.directory.node("vm-1").log / "networkpolicy" / "np.log"
    await eventually(lambda: log.exists() and "vm-ns/db others" in log.read_text(), "it is logged")
    policy, rule, name = re.findall(r"policy=(\S+) rule=(others) from=\S+ to=(\S+)", log.read_text())[0]
    text = explained(site.lab, "172.31.0.254", f"{name}:80")
    assert f"what reaches {name} (172.31.0.201): Denied, the rule {rule} of {policy} drops it" in text
    assert sets.documented("Enforce a policy", "sh")[0].startswith(ON_MACHINE)
    on_machine = [command("antrea-lab"), "exec", "--name", site.lab.name, "node/vm-1", "--", "antctl"]
    on_machine += text.partition(ON_MACHINE)[2].split()
    flows = await asyncio.to_thread(subprocess.check_output, on_machine, text=True)
    assert re.search(r"table=IngressMetric, n_packets=[1-9]", flows), flows
    assert "tp_dst=5432" not in flows, "that is another rule's"


async def test_status_passes_and_says_that_it_did_not_check_the_machines(site: Site) -> None:
    async def passing() -> str:
        code, text = await antctl_status(site.lab)
        assert code == 0, text
        return text

    text = await eventually(passing, ignoring=AssertionError)
    assert "External nodes Unknown not checked" in text
    assert "Multi-cluster" not in text


@pytest.mark.packets("ExternalNode")
async def test_the_example_among_the_kinds_of_policies(site: Site) -> None:
    await site.enforce(yaml.safe_load(EXTERNAL_NODE))
    for (source, target), word in claims_of(EXTERNAL_NODE).items():
        address, port = target.split(":")
        sent = Probe(
            source, str(site.lab.node_netns(source.removeprefix("node/"))), address, int(port), "TCP"
        )
        await site.packets({sent: "Allow" if word == "allowed" else "Reject"})


async def test_an_annotated_policy_resets_open_connections_except_those_that_bypass_policies(
    site: Site,
) -> None:
    spec = {"priority": 1, "appliedTo": [sets.selecting("vm-1")], "ingress": [{"action": "Drop"}]}
    policy = annotated(
        sets.manifest("NetworkPolicy", "quarantine", spec), "end", "policy.antrea.io/open-connections"
    )
    await site.packets({probe(site.outside, site.vm, 5432): "Allow"})
    with connected(site, 5432) as denied, connected(site, 22) as bypassing:
        assert answers(denied)
        assert answers(bypassing)
        await site.enforce(policy)
        with pytest.raises(ConnectionResetError):
            denied.recv(1)
        assert answers(bypassing)


async def test_a_staged_policy_is_logged_and_stops_nothing(site: Site) -> None:
    rules = {name: [{"name": name, "action": "Drop"}] for name in ("ingress", "egress")}
    spec = {"priority": 1, "appliedTo": [sets.selecting("vm-1")], **rules}
    await site.enforce(annotated(sets.manifest("NetworkPolicy", "staged", spec), "audit"))
    log = site.lab.directory.node("vm-1").log / "networkpolicy" / "np.log"
    words = ("staged ingress Ingress WouldDrop", "staged egress Egress WouldDrop")
    async with asyncio.timeout(PATIENCE):
        while not (log.exists() and all(each in log.read_text() for each in words)):
            await site.packets(
                {probe(site.outside, site.vm, 80): "Allow", probe(site.vm, site.outside, 80): "Allow"}
            )
            await asyncio.sleep(0.3)


async def test_the_machine_gets_its_packets_at_its_own_interface_whatever_their_size(site: Site) -> None:
    data = os.urandom(2_000_000)
    with socket_at(site.vm) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        server.listen()
        with connected(site, server.getsockname()[1]) as client, server.accept()[0] as served:
            served.settimeout(PATIENCE)
            for sender, receiver in ((client, served), (served, client)):
                with receiver.makefile("rb") as stream:
                    both = asyncio.to_thread(stream.read, len(data)), asyncio.to_thread(sender.sendall, data)
                    assert (await asyncio.gather(*both))[0] == data
    with socket_at(site.outside, socket.SOCK_DGRAM) as client:
        client.sendto(data[:4000], (site.vm.addresses[0], 80))
        assert client.recv(100) == b"vm-1\n"


async def test_pods_select_machines_and_machines_know_pods_by_their_nodes(site: Site) -> None:
    metadata = {"name": "client", "namespace": sets.NAMESPACE}
    running = {"containers": [{"name": "client", "image": "client"}]}
    await site.enforce({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": running})
    [found] = await site.lab.wait_pods_ready(site.client)
    pod = sets.Host(found.key, str(found.netns), found.ips)
    leaving = {"action": "Drop", "to": [sets.selecting("vm-2")]}
    arriving = {"action": "Reject", "from": [{"ipBlock": {"cidr": "172.31.0.1/32"}}], "ports": [{"port": 80}]}
    by_label = {"action": "Reject", "from": [{"podSelector": {}}], "ports": [{"port": 22}]}
    for name, spec in (
        ("pods", {"appliedTo": [{"podSelector": {}}], "egress": [leaving]}),
        ("machine", {"appliedTo": [sets.selecting("vm-1")], "ingress": [arriving, by_label]}),
    ):
        await site.enforce(sets.manifest("NetworkPolicy", name, {"priority": 1, **spec}))
    to_vm = {probe(pod, site.vm, 5432): "Allow", probe(pod, site.vm, 80): "Reject"}
    await site.packets(to_vm | {probe(pod, site.other, 5432): "Drop", probe(pod, site.vm, 22): "Allow"})

    async def ingress(port: int) -> Any:
        spec = {"source": {"pod": metadata}, "destination": {"ip": site.vm.addresses[0]}, "port": port}
        return json.loads(await site.client.create(REVIEWS, {"spec": spec}))["status"]["ingress"]

    assert (await ingress(5432))["verdict"] == "Allowed"
    for port, seen in ((80, "Denied"), (22, "Allowed")):
        answer = await ingress(port)
        assert answer["verdict"] == seen
        assert answer["reason"].endswith("(the Pod arrives with 172.31.0.1 of Node node-1)")

    async def names_the_egress() -> bool:
        return "(the Pod arrives with 172.31.0.99 of Egress out)" in (await ingress(80))["reason"]

    pool = {"ipRanges": [{"start": "172.31.0.99", "end": "172.31.0.99"}], "nodeSelector": {}}
    egress = {"appliedTo": {"podSelector": {}}, "externalIPPool": "out"}
    await site.enforce(sets.manifest("ExternalIPPool", "out", pool))
    await site.enforce(sets.manifest("Egress", "out", egress))
    await eventually(names_the_egress, "the Egress counts", ignoring=API_ERRORS)
    assert (await ingress(80))["verdict"] == "Allowed"
    await site.packets({probe(pod, site.vm, 80): "Allow"})


async def test_oracle_explanations_and_packets_agree(site: Site) -> None:
    hosts, met = (site.vm, site.other, site.outside), set()
    cells = [
        (source, target, family, protocol, port)
        for source, target in itertools.permutations(hosts, 2)
        for family in (0, 1)
        for protocol, port in sets.PORTS
        if target is not site.outside or port == 80
    ]
    for seed in seeds(5000, 5):
        policies = list(sets.generate(seed, hosts))
        groups = [sets.manifest("ClusterGroup", name, sets.selecting(name)) for name in sets.GROUPS]
        await site.enforce(*groups, *policies)
        expected = {}
        for source, target, family, protocol, port in cells:
            action = sets.action(policies, source, target, family, protocol, port)
            expected[probe(source, target, port, protocol, family)] = action
            spec = {
                "source": {"ip": source.addresses[family]},
                "destination": {"ip": target.addresses[family]},
                "protocol": protocol,
                "port": port,
            }
            verdict = json.loads(await site.client.create(REVIEWS, {"spec": spec}))["status"]["verdict"]
            assert verdict == ("Allowed" if action == "Allow" else "Denied"), (seed, spec)
        await site.packets(expected)
        met |= set(expected.values())
        await site.clear()
    assert met == {"Allow", "Drop", "Reject"}


async def test_policies_outlast_the_agent_and_the_next_one_gets_past_them(site: Site) -> None:
    """They reject all that the machine begins."""
    await site.follow_the_manual()
    await site.packets(by_the_manual(site))
    with connected(site, 5432) as client:
        site.lab.stop_process(AGENT)
        await site.packets(by_the_manual(site))
        assert answers(client)
        site.on_vm(sets.documented("Remove a machine", "sh")[0])
        await site.packets({probe(site.outside, site.vm, 80): "Allow"})
        for link in ("antrea-uplink", "antrea-host"):  # as after a reboot
            site.on_vm(f"ip link del {link}")
        site.on_vm("ip route add unreachable 172.30.0.1")
        site.lab.start_process(AGENT)
        await eventually(
            lambda: "antrea-external" in site.on_vm("nft list tables"),
            "it attaches without the cluster",
            ignoring=API_ERRORS,
        )
        await site.packets(by_the_manual(site))
        site.on_vm("ip route del unreachable 172.30.0.1")
        assert answers(client)
    await site.clear()
    await site.packets({probe(site.vm, site.outside, 80): "Allow"})


@pytest.mark.parametrize("unit", [True, False])
async def test_a_booting_machine_is_closed_by_its_unit_or_else_the_agent_warns(
    site: Site, unit: bool
) -> None:
    lab, directory = site.lab, site.lab.directory.node("vm-1")

    def warnings() -> int:
        return (directory.log / "antrea-agent.log").read_text().count(GAP.cause)

    def run_unit() -> None:
        _, *arguments, _ = re.findall(r"ExecStart=(.*)", BOOT_UNIT.read_text())[0].split()
        state = f"ANTREA_RUN_DIR={directory.run}"
        words = ["env", state, sys.executable, *arguments, str(directory.agent_config)]
        lab.run_on_node("vm-1", words).check_returncode()

    await site.follow_the_manual()
    before, allowed = warnings(), probe(site.outside, site.vm, 5432)
    run_unit()  # by hand, while the agent runs
    await site.packets({allowed: "Allow"})
    lab.stop_process(AGENT)
    try:
        site.on_vm("nft flush ruleset")
        if unit:
            run_unit()
            leaving = {probe(site.vm, site.outside, 80, family=family): "Drop" for family in (0, 1)}
            await site.packets(leaving | {allowed: "Drop", probe(site.outside, site.vm, 22): "Allow"})
    finally:
        lab.start_process(AGENT)
    await site.packets(by_the_manual(site))
    await eventually(warnings, equals=before + (not unit))


async def test_without_vswitchd_administrator_and_cluster_get_through_and_nobody_denied(site: Site) -> None:
    await site.follow_the_manual()
    await site.packets(by_the_manual(site))
    with connected(site, 22) as session:
        site.lab.stop_process(SWITCH, grace=0)
        denied = {each: action for each, action in by_the_manual(site).items() if action == "Drop"}
        await site.packets(denied | {probe(site.outside, site.vm, 22): "Allow"})
        assert answers(session)
        wrong = {"name": "eth7", "ips": ["172.31.0.201"]}
        await site.client.patch(VM_1, {"spec": {"interfaces": [wrong]}})
        assert "no Ethernet interface named 'eth7'" in await site.says("InterfaceMismatch")
        site.lab.start_process(SWITCH)
        await site.packets(by_the_manual(site))
        site.on_vm("nft flush ruleset")  # a firewall starts again
        await site.packets(by_the_manual(site))
        assert answers(session)


async def test_egress_rules_hold_for_the_address_of_another_interface(site: Site) -> None:
    await site.follow_the_manual()
    site.on_vm("ip address add 172.31.0.240/32 dev lo")
    try:
        with socket_at(site.vm) as client:
            client.bind(("172.31.0.240", 0))
            with pytest.raises(ConnectionRefusedError):
                client.connect((site.outside.addresses[0], 80))
    finally:
        site.on_vm("ip address del 172.31.0.240/32 dev lo")


async def test_links_and_the_bridge_come_back(site: Site) -> None:
    for mishap in ("ip link del antrea-host", "ovs-vsctl del-br br-int"):
        site.on_vm(mishap)
        await site.packets({probe(site.outside, site.vm, 80): "Allow"})


async def test_an_agent_that_is_killed_half_way_leaves_the_machine_connected(site: Site) -> None:
    """A daemon that hangs holds it between two steps: on its way out of the bridge, then on its way in."""
    lab, before = site.lab, site.on_vm("ip address show eth0") + site.on_vm("ip route")
    both_ways = {probe(site.outside, site.vm, 80): "Allow", probe(site.vm, site.outside, 80): "Allow"}
    await site.packets(both_ways)
    with connected(site, 80) as session:
        with hanging(lab, DATABASE):
            await site.client.delete(VM_1)
            await eventually(
                lambda: "antrea-external" not in site.on_vm("nft list tables"), "it begins to detach"
            )
            lab.kill(AGENT)
            assert "antrea-host" in site.on_vm("ip link")
            await site.packets(both_ways)
            assert answers(session)
        await eventually(lambda: "antrea-" not in site.on_vm("ip link"), "the next one finishes")
        with hanging(lab, SWITCH):
            await site.applier.apply(site.registration)
            await eventually(
                lambda: site.on_vm("ovs-vsctl list-ports br-int"), "it attaches", ignoring=API_ERRORS
            )
            lab.kill(AGENT)
            await site.packets(both_ways)
            assert answers(session)
        await site.says("Attached")
        assert answers(session)
    assert site.on_vm("ip address show eth0") + site.on_vm("ip route") == before


async def test_a_missing_interface_is_said_and_fails_its_policies_until_it_is_there(site: Site) -> None:
    await site.client.delete(VM_1)
    await eventually(lambda: "antrea-" not in site.on_vm("ip link"), "it has detached")
    await site.applier.apply({**site.registration, "spec": {"interfaces": [{"ips": ["172.31.0.230"]}]}})
    assert "no Ethernet interface with the address 172.31.0.230" in await site.says("InterfaceNotFound")
    spec = {"priority": 1, "appliedTo": [sets.selecting("vm-1")], "ingress": [{"action": "Reject"}]}
    policy = sets.manifest("NetworkPolicy", "closed", spec)
    await site.applier.apply(policy)
    await site.phase("Failed", **policy["metadata"])
    site.on_vm("ip address add 172.31.0.230/16 dev eth0")
    await site.says("Attached")
    await site.enforce(policy)
    await site.packets({probe(site.outside, site.vm, 80): "Reject"})
    site.on_vm("ip address del 172.31.0.230/16 dev eth0")
