"""Run the real kube-proxy in a network namespace."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.handle import Lab
from tests.e2e.requests import run
from tests.kubernetes import binaries
from tests.support.waiting import wait_until


@contextmanager
def kube_proxy(netns: str | Path, node: str, kubeconfig: Path, **settings: Any) -> Iterator[None]:
    """Run kube-proxy without its conntrack settings, because the table's size belongs to the machine."""
    try:
        program = binaries.require("kube-proxy")
    except binaries.Unavailable:
        pytest.skip(
            "kube-proxy could be neither fetched nor built; KUBEBUILDER_ASSETS may name its directory"
        )
    configuration = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": str(kubeconfig)},
        "hostnameOverride": node,
        "conntrack": {"maxPerCore": 0, "tcpCloseWaitTimeout": "0s", "tcpEstablishedTimeout": "0s"},
    }
    with tempfile.TemporaryDirectory() as directory:
        path, log = Path(directory, "kube-proxy.conf"), Path(directory, "kube-proxy.log")
        path.write_text(yaml.safe_dump(configuration | settings))
        command = ["nsenter", f"--net={netns}", str(program), f"--config={path}"]
        with log.open("wb") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output)
        try:
            yield
        finally:
            process.terminate()
            process.wait(30)
            print(log.read_text()[-4000:])


@contextmanager
def kube_proxy_in_lab(lab: Lab, node: str) -> Iterator[None]:
    """Run kube-proxy on a dual-stack Node. The context begins once it drops invalid packets."""
    netns = str(lab.node_netns(node))
    settings = {"mode": "iptables", "iptables": {"localhostNodePorts": False}}
    try:
        with kube_proxy(netns, node, lab.directory.inner_kubeconfig, **settings):
            wait_until(
                lambda: run(netns, "iptables-save", "ip6tables-save").count("--ctstate INVALID"),
                equals=2,
                timeout=180,
            )
            yield
    finally:
        if program := binaries.find("kube-proxy"):
            run(netns, f"{program} --cleanup")
