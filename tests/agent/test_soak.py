"""Pods that come, talk and go on one node, through the real agent, plugin and Open vSwitch.

Given two pods that stay, nothing else may stay: no port, device, address, namespace, connection, descriptor
or thread, and memory no more than a bounded amount. Neither an address nor a port number comes back while
others are free, for somewhere there may still be a flow that names it.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from agent.core.cni import plugin
from tests.agent.test_process import Node
from tests.support.ovs import Namespace
from tests.support.patience import stretched
from tests.support.podnet import inside

GROWTH = 15.0  # MB of resident memory that the Pods after the warm-up may cost
MORE_THREADS = 3  # that a pool may start when jobs first overlap; a leak would cost one for each Pod


@dataclass
class Pods:
    """Pods of one node, attached by the plugin as a container runtime would."""

    node: Node
    namespaces: dict[str, Namespace] = field(default_factory=dict)
    addresses: dict[str, str] = field(default_factory=dict)
    numbers: dict[str, int] = field(default_factory=dict)  # of their OpenFlow ports
    seconds: dict[str, list[float]] = field(default_factory=lambda: {"ADD": [], "DEL": []})

    def cni(self, command: str, pod: str) -> Any:
        environment = {
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": f"cid-{pod}",
            "CNI_NETNS": self.namespaces[pod].path,
            "CNI_IFNAME": "eth0",
            "CNI_ARGS": f"K8S_POD_NAMESPACE=default;K8S_POD_NAME={pod};K8S_POD_UID=u-{pod}",
            "CNI_PATH": "/",
        }
        config = {"cniVersion": "1.1.0", "name": "antrea", "type": "antrea", "ipam": {"type": "host-local"}}
        began = time.monotonic()
        result = subprocess.run(
            [str(self.node.directory / "bin" / "antrea")],
            input=json.dumps(config),
            env=environment,
            capture_output=True,
            text=True,
            timeout=stretched(60),
            check=False,
        )
        self.seconds[command].append(time.monotonic() - began)
        assert (result.returncode, result.stderr) == (0, ""), result.stdout
        return json.loads(result.stdout) if result.stdout else None

    def add(self, pod: str) -> str:
        self.namespaces[pod] = Namespace(f"{self.node.ovs.namespace.name}-{pod}").create()
        result = self.cni("ADD", pod)
        self.addresses[pod] = result["ips"][0]["address"].partition("/")[0]
        device = result["interfaces"][0]["name"]
        self.numbers[pod] = int(self.node.ovs.vsctl("get", "interface", device, "ofport"))
        return self.addresses[pod]

    def remove(self, pod: str) -> None:
        self.cni("DEL", pod)
        self.namespaces.pop(pod).delete()

    def talk(self, server: str, client: str) -> None:
        """One TCP connection, orderly closed."""
        with inside(self.namespaces[server].path):
            listener = socket.create_server((self.addresses[server], 0))
        with inside(self.namespaces[client].path):
            asking = socket.create_connection(listener.getsockname(), timeout=30)
        with listener, asking, listener.accept()[0] as answering:
            asking.sendall(b"hello")
            answering.sendall(answering.recv(100))
            assert asking.recv(100) == b"hello"
            asking.shutdown(socket.SHUT_WR)
            assert answering.recv(1) == b""
            answering.close()
            assert asking.recv(1) == b""


@pytest.fixture
def pods() -> Iterator[Pods]:
    directory = Path(tempfile.mkdtemp(prefix="asoak-"))  # short: sockets live in it
    node = Node(directory)
    made = Pods(node)
    try:
        node.prepare()
        node.remember_policies()
        plugin.install(str(directory / "bin"), str(node.run_dir / "cni.sock"))
        node.start()
        yield made
    finally:
        node.close()
        for namespace in made.namespaces.values():
            namespace.delete()
        shutil.rmtree(directory, ignore_errors=True)


def lasting_descriptors(pid: int) -> set[tuple[str, str]]:
    """Those that are open now and a while later. Each attempt to reach the Kubernetes API has a socket for a
    moment, and each run of ``nft`` pipes."""

    def look() -> Iterator[tuple[str, str]]:
        for link in Path("/proc", str(pid), "fd").iterdir():
            with suppress(FileNotFoundError):
                yield link.name, os.readlink(link)

    first = set(look())
    time.sleep(stretched(2))
    return first & set(look())


def footprint(node: Node) -> dict[str, Any]:
    """All that a pod's life could leave behind."""
    namespace = node.ovs.namespace
    assert node.process is not None
    process = Path("/proc", str(node.process.pid))
    devices = json.loads(namespace.run("ip", "-j", "link", "show", "type", "veth") or "[]")
    return {
        "ports": sorted(node.ovs.vsctl("list-ports", "br-int").split()),
        "interfaces in OVSDB": len(node.ovs.vsctl("--columns=_uuid", "list", "interface").split("_uuid")) - 1,
        "devices": sorted(device["ifname"] for device in devices),
        "namespaces": sorted(
            name for name in os.listdir("/run/netns") if name.startswith(f"{namespace.name}-")
        ),
        "addresses": sorted(
            name for name in os.listdir(node.directory / "cni" / "antrea") if name.startswith("10.")
        ),
        "flows": len(node.ovs.ofctl("dump-flows", node.ovs.bridge("br-int")).splitlines()),
        "podinterfaces": len(json.loads(node.get("podinterfaces"))),
        "threads": len(os.listdir(process / "task")),
        "descriptors": len(lasting_descriptors(node.process.pid)),
    }


def resident(node: Node) -> float:
    """MB"""
    assert node.process is not None
    status = Path("/proc", str(node.process.pid), "status").read_text()
    found = re.search(r"VmRSS:\s+(\d+) kB", status)
    assert found is not None
    return int(found[1]) / 1024


def established(node: Node, addresses: set[str]) -> list[str]:
    """Connections of these addresses that conntrack takes for alive."""
    dump = node.ovs.appctl("dpctl/dump-conntrack")
    lines = [line for line in dump.splitlines() if "state=ESTABLISHED" in line]
    return [line for line in lines if any(f"={address}," in line for address in addresses)]


def live(pods: Pods, number: int) -> None:
    pod = f"p{number}"
    pods.add(pod)
    pods.talk(pod, "stay-0")
    pods.talk("stay-1", pod)
    pods.remove(pod)


@pytest.mark.lab
@pytest.mark.parametrize(
    ("lives", "warm_up"), [(16, 8), pytest.param(200, 40, marks=[pytest.mark.soak, pytest.mark.timeout(900)])]
)
def test_deleted_pods_leak_no_resources(pods: Pods, lives: int, warm_up: int) -> None:
    for name in ("stay-0", "stay-1"):
        pods.add(name)
    for number in range(warm_up):
        live(pods, number)
    before, memory = footprint(pods.node), resident(pods.node)
    for number in range(warm_up, lives):
        live(pods, number)
    after = footprint(pods.node)
    assert after.pop("threads") - before.pop("threads") <= MORE_THREADS
    assert after == before
    growth = resident(pods.node) - memory
    for command, seconds in pods.seconds.items():
        cuts = statistics.quantiles(seconds[warm_up:], n=100)
        print(f"{command}: p50 {cuts[49] * 1000:.0f} ms, p99 {cuts[98] * 1000:.0f} ms")
    print(f"resident memory: {memory:.1f} MB after {warm_up} lives, {growth:+.1f} MB after {lives}")
    assert growth < GROWTH
    for given in (pods.addresses, pods.numbers):
        assert len(set(given.values())) == lives + 2, f"something came back while others were free: {given}"
    gone = {address for pod, address in pods.addresses.items() if pod not in pods.namespaces}
    assert established(pods.node, gone) == []
