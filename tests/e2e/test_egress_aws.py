"""The example of docs/tasks/egress-aws.md, in a lab whose router ignores ARP and follows the EC2 stand-in."""

from __future__ import annotations

import asyncio
import json
import re
import socket
import subprocess

import pytest
import yaml

from client.resources import EGRESSES, NODES
from lab import apply, pods
from lab.addressing import OUTSIDE
from lab.nodes import netns
from lab.probing import Probe, Prober
from tests.controller.control_plane import PROJECT
from tests.e2e.egress_lists import sources
from tests.e2e.test_restarts import kill_and_wait
from tests.support.ec2 import FakeEC2, use_endpoint
from tests.support.lab import running_lab
from tests.support.podnet import inside
from tests.support.waiting import API_ERRORS, eventually

pytest.importorskip("botocore")
pytestmark = pytest.mark.lab

IP, PORT, ZONE = "172.31.0.100", 4566, "topology.kubernetes.io/zone"
SETTINGS, MANIFESTS = re.findall(
    r"```yaml\n(.*?)```", (PROJECT / "docs/tasks/egress-aws.md").read_text(), re.DOTALL
)


@pytest.fixture
def lab(monkeypatch):
    use_endpoint(monkeypatch, PORT)  # in the controller's network namespace
    with running_lab("aws", nodes=2) as lab:
        yield lab


def deliver_to(lab, number):
    """Make the router send the Egress IP's packets to a Node, or to nowhere."""
    ip = ["ip", "-j", "-n", lab.directory.control_netns]
    device = json.loads(subprocess.check_output([*ip, "route", "get", IP]))[0]["dev"]
    mac = "02:00:00:00:00:00"
    if number:
        link = lab.run_on_node(f"node-{number}", ["ip", "-j", "link", "show", "br-phy"])
        mac = json.loads(link.stdout)[0]["address"]
    subprocess.run(
        [*ip, "neigh", "replace", IP, "lladdr", mac, "dev", device, "nud", "permanent"], check=True
    )


async def test_replies_reach_the_egress_ip_after_moves_and_kills(lab):
    ec2 = FakeEC2({1: ["172.31.0.1"], 2: ["172.31.0.2"]}, lambda: deliver_to(lab, ec2.holder(IP)))
    deliver_to(lab, None)
    with inside(str(netns.path_of(lab.directory.control_netns))):
        sock = socket.create_server(("127.0.0.1", PORT))
    path = lab.directory.controller / "antrea-controller.conf"
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | yaml.safe_load(SETTINGS)))
    async with ec2.serving(sock), lab.client() as client:
        access = apply.read([PROJECT / "deploy/components/egress-aws/access.yaml"])
        web = pods.pod("default/web", node="node-1", labels={"app": "web"})
        await apply.apply_all(client, [*access, web, *yaml.safe_load_all(MANIFESTS)])
        [pod] = await lab.wait_pods_ready(client, ["default/web"], timeout=120)

        def leaves_with_egress_ip():
            with Prober(lab.directory.probe_ports) as prober:
                return prober.probe(Probe(pod.key, pod.netns, OUTSIDE[4], 80), 2).answer.strip() == IP

        for owner in (1, 2):
            for number in (2, 1):
                labels = {ZONE: "eu-west-1a" if number == owner else None}
                patch = {"metadata": {"labels": labels}, "spec": {"providerID": f"aws:///zone/i-{number}"}}
                await client.patch(NODES.path(f"node-{number}"), patch)
            await asyncio.to_thread(kill_and_wait, lab, "antrea-controller")
            await eventually(lambda owner=owner: ec2.holder(IP) == owner, "EC2 has the address")
            await eventually(
                lambda: asyncio.to_thread(leaves_with_egress_ip), "replies arrive", ignoring=API_ERRORS
            )
        await asyncio.to_thread(kill_and_wait, lab, "node-2/antrea-agent")
        await eventually(
            lambda: asyncio.to_thread(leaves_with_egress_ip), "replies still arrive", ignoring=API_ERRORS
        )

        # EC2 refuses the second address, because the other instance has it.
        taken = "172.31.0.101"
        ec2.addresses[1].append(taken)
        pool = json.loads(await client.get(EGRESSES.path("web")))["spec"]["externalIPPool"]
        spec = {
            "egressIP": None,
            "externalIPPool": None,
            "egressIPs": [IP, taken],
            "externalIPPools": [pool] * 2,
        }
        await client.patch(EGRESSES.path("web"), {"spec": spec})

        async def state():
            status = json.loads(await client.get(EGRESSES.path("web")))["status"]
            nodes = [each.get("egressNode") for each in status.get("assignments", ())]
            return nodes, status.get("cloudRefusedIPs"), await asyncio.to_thread(sources, pod, [OUTSIDE[4]])

        await eventually(state, equals=(["node-2"] * 2, [taken], {IP}))
        await client.patch(EGRESSES.path("web"), {"spec": {"egressIPs": [IP, "172.31.0.102"]}})
        await eventually(state, equals=(["node-2"] * 2, None, {IP, "172.31.0.102"}))
        assert ec2.holder("172.31.0.102") == 2
        await client.delete(EGRESSES.path("web"))
        await eventually(lambda: ec2.holder(IP) is None, "the address is released")
