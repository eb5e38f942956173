"""A cluster of one Debian 12 and one Debian 13 guest with kube-proxy. The control plane runs on the host."""

from __future__ import annotations

import json
import platform
import shutil
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.cluster import prepare, programs
from tests.cluster.cluster import Cluster
from tests.cluster.controlplane import ControlPlane
from tests.cluster.machine import MachineError
from tests.cluster.place import place
from tests.deploy import wheel
from tests.support.waiting import wait_until
from tests.vm import disks
from tests.vm.guest import NETWORK_MANAGER, NETWORKD, TIMEOUT, Guest

MANIFESTS = Path(__file__).with_name("manifests")
OUTSIDE = "198.51.100.1"  # a web server beyond the Nodes' router, which has no route to Pods
GUESTS = (("bookworm", NETWORKD), ("trixie", NETWORK_MANAGER))


def why_not() -> str | None:
    """Return the reason to skip the tier, or None."""
    if platform.machine() != "x86_64":
        return "the vm tier runs only on x86-64"
    if not all(map(shutil.which, ("qemu-system-x86_64", "ssh"))):
        return "the vm tier needs QEMU and ssh: `tools/setup --vm` installs them"
    return prepare.why_not()


class GuestCluster(Cluster):
    nodes: list[Guest]

    def on_each(self, action: Callable[[Guest], object]) -> list:
        """Call ``action`` for all Nodes concurrently, and return the results."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(action, self.nodes))

    def shell(self, script: str) -> list[str]:
        return self.on_each(lambda node: node.shell(script))

    def pod(self, node: Guest, selector: str = "component=antrea-agent") -> dict:
        query = ("-A", f"--selector={selector}", f"--field-selector=spec.nodeName={node.name}")
        return json.loads(self.kubectl("get", "pods", *query, "-o", "json"))["items"][0]

    def agent_log(self, node: Guest) -> str:
        return self.kubectl("-n", "kube-system", "logs", self.pod(node)["metadata"]["name"])

    def wait_until_healthy(self) -> None:
        done = self.antctl("status", f"--wait={TIMEOUT}s", check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def set_kube_proxy_mode(self, mode: str) -> None:
        """Return when kube-proxy has programmed each Node in this mode."""
        self.kubectl("-n", "kube-system", "set", "env", "daemonset/kube-proxy", f"MODE={mode}")
        ask = """busybox wget -qO- 127.0.0.1:10249/proxyMode
            busybox wget -qO- 127.0.0.1:10249/metrics | grep -q 'rules_last_timestamp_seconds.* [1-9]'"""
        expected = [mode] * len(self.nodes)
        wait_until(
            lambda: self.shell(ask), equals=expected, timeout=TIMEOUT, interval=3, ignoring=MachineError
        )


@contextmanager
def running() -> Iterator[GuestCluster]:
    """Yield the cluster without a network plugin. Everything ends with the block, or with this process."""
    container_images = disks.container_images()
    with place() as directory:
        antctl = wheel.install(directory / "wheel")
        plane = ControlPlane(directory, node_grace_period="1h")  # a busy guest's heartbeats are late
        try:
            guests = [Guest(number, *each, plane) for number, each in enumerate(GUESTS, 1)]
            cluster = GuestCluster(directory, plane, guests, antctl)
            cluster.on_each(lambda guest: guest.start(container_images))
            _start_servers(plane)
            cluster.kubectl("apply", "-f", MANIFESTS / "addons.yaml")
            cluster.on_each(Guest.wait_for_boot)
            cluster.set_kube_proxy_mode("iptables")
            yield cluster
        finally:
            plane.machine.end()


def _start_servers(plane: ControlPlane) -> None:
    """Start the outside web server and the cluster's DNS on the control plane's machine."""
    host = plane.machine
    host.run("ip", "address", "add", f"{OUTSIDE}/32", "dev", "lo")
    script = host.directory / "www/cgi-bin/who"
    script.parent.mkdir(parents=True)
    script.write_text('#!/bin/sh\necho\necho "outside saw $REMOTE_ADDR"\n')
    script.chmod(0o755)
    busybox = disks.root("trixie") / "usr/bin/busybox"
    host.spawn("outside", busybox, "httpd", "-f", "-p", f"{OUTSIDE}:80", "-h", host.directory / "www")
    corefile = host.directory / "Corefile"
    corefile.write_text(
        f".:53 {{\nbind {plane.address}\nkubernetes cluster.local {{\nkubeconfig {plane.admin}\n}}\n}}\n"
    )
    host.spawn("coredns", programs.require("coredns"), "-conf", corefile)
