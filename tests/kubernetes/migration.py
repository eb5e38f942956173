"""Create the Nodes and DaemonSets from which antctl migrate makes its plan, and stand in for kubelets."""

from __future__ import annotations

import itertools
import json

import pytest

from antctl.health import components
from antctl.install import installer
from antctl.kube.client import Kube
from antctl.kube.pods import NodeCommand, NodeResults
from antctl.migrate import daemonsets, objects
from antctl.migrate.method import Method
from antctl.migrate.upstream import Upstream

FLANNEL = {"flannel.alpha.coreos.com/backend-type": "vxlan"}


def add_node(kube: Kube, name: str, annotations: dict = {}, cidr: str = "", system: str = "linux") -> None:  # noqa: B006
    metadata = {"name": name, "annotations": annotations, "labels": {"kubernetes.io/os": system}}
    metadata["labels"]["kubernetes.io/hostname"] = name
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    kube.create("/api/v1/nodes", {"metadata": metadata, "spec": {"podCIDR": cidr}, "status": ready})


def add_daemon_set(kube: Kube, name: str, *containers: dict, **metadata) -> None:
    pod = {
        "containers": list(containers) or [{"name": "a", "image": "a"}],
        "volumes": [{"name": "a", "hostPath": {"path": "/etc/cni/net.d"}}],
    }
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    }
    daemon_set = {"metadata": {"name": name, **metadata}, "spec": spec}
    kube.create("/apis/apps/v1/namespaces/kube-system/daemonsets", daemon_set)


def section(output: str, heading: str) -> str:
    """Return a section of a plan as one line."""
    lines = output.partition(f"{heading}:\n")[2].splitlines()
    return " ".join(line.strip() for line in itertools.takewhile(lambda line: line.startswith(" "), lines))


def simulate_kubelets(monkeypatch: pytest.MonkeyPatch) -> list[NodeCommand]:
    """Treat workloads as ready and Nodes' commands as successful. The returned list collects the commands.

    An image reports its tag as its version.
    """
    commands = []

    def run(command, kube, nodes, timeout):
        commands.append(command)
        report = {"kernelDatapath": True, "servicesWork": True, "otherPlugins": {"10-old.conflist": "ptp"}}
        report |= {"version": command.image.rpartition(":")[2], "confDir": "/etc/cni/net.d"}
        output = json.dumps(report) if command.command[0] == "inspect_node" else ""
        return NodeResults(dict.fromkeys(nodes, output))

    monkeypatch.setattr(NodeCommand, "run", run)
    monkeypatch.setattr(installer, "POLICY_TIMEOUT", 0)
    monkeypatch.setattr(
        daemonsets, "write_without_restart", lambda kube, obj, _: objects.restore(kube, objects.portable(obj))
    )
    monkeypatch.setattr(components, "controllers", lambda _, installing: components.Component("ready", []))
    for owner, wait in (
        (daemonsets, "wait_until_ready"),
        (Method, "require_health"),
        (Method, "_require_healthy_agents"),
        (Upstream, "_wait_for_upstream"),
    ):
        monkeypatch.setattr(owner, wait, lambda *_: None)
    return commands
