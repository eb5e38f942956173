"""Pods that the real plugins ptp and bridge have started keep their addresses to themselves."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.agent.cni.test_lab import Node, make_node
from tests.support.waiting import wait_until

PLUGINS = Path("/usr/lib/cni")
V4, V6 = "10.77.1.0/29", "fd00:10:77:1::/125"

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(not (PLUGINS / "ptp").exists(), reason="needs containernetworking-plugins"),
]


@pytest.fixture
def node() -> Iterator[Node]:
    for made in make_node(f"{V4},{V6}"):
        made.ovs.namespace.run("sysctl", "-qw", "net.ipv6.conf.default.disable_ipv6=0")
        yield made


def start_with(node: Node, plugin: str, pod: str, gateways: tuple[str, str] = ("", "")) -> set[str]:
    ranges = [
        [{"subnet": cidr, "gateway": gateway}] for cidr, gateway in zip((V4, V6), gateways, strict=True)
    ]
    ipam = {"type": "host-local", "ranges": ranges, "dataDir": str(node.directory / "records")}
    variables = [f"CNI_CONTAINERID={pod}", f"CNI_NETNS={node.namespace(pod).path}", f"CNI_PATH={PLUGINS}"]
    command = ["env", "CNI_COMMAND=ADD", "CNI_IFNAME=eth0", *variables, str(PLUGINS / plugin)]
    done = subprocess.run(
        node.ovs.namespace.command(*command),
        input=json.dumps({"cniVersion": "1.0.0", "name": "earlier", "type": plugin, "ipam": ipam}),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return addresses(json.loads(done.stdout))


def addresses(result: dict) -> set[str]:
    return {entry["address"].partition("/")[0] for entry in result["ips"]}


def numbered(number: int) -> set[str]:
    return {f"10.77.1.{number}", f"fd00:10:77:1::{number}"}


@pytest.mark.parametrize("plugin", ["ptp", "bridge"])
def test_addresses_are_skipped_until_their_pod_ends(node: Node, plugin: str) -> None:
    assert start_with(node, plugin, "old-0") == numbered(2)
    assert addresses(node.add("new-0")) == numbered(3)
    node.delete("new-0")
    assert start_with(node, plugin, "old-1") | start_with(node, plugin, "old-2") == numbered(3) | numbered(4)
    assert [addresses(node.add(pod)) for pod in ("new-1", "new-2")] == [numbered(5), numbered(6)]
    for address in numbered(5):
        node.ovs.namespace.run("ping", "-c1", "-w10", address)
    status, error = node.cni("ADD", "new-3")
    assert status != 0
    assert "another plugin's Pods" in error["msg"]

    node.delete("old-0")  # the runtime calls the plugin that is first at that time, so the records stay
    before = len(node.veths())
    node.pods.pop("old-0").delete()
    wait_until(lambda: len(node.veths()) < before)
    assert "10.77.1.2" in addresses(node.add("new-3"))


def test_pod_without_addresses_on_its_interface_and_its_gateway_are_skipped(node: Node) -> None:
    assert start_with(node, "ptp", "old-0", ("10.77.1.3", "fd00:10:77:1::3")) == numbered(1)
    assert start_with(node, "ptp", "old-1", ("10.77.1.3", "fd00:10:77:1::3")) == numbered(2)
    node.namespace("old-1").run("ip", "address", "flush", "dev", "eth0")  # as gVisor does
    assert addresses(node.add("new-0")) == numbered(4)
    assert "has the gateway's address 10.77.1.1" in (node.directory / "agent.log").read_text()
