"""Two clusters with real kubelets, joined with `antctl mc`. The first is also the leader."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.cluster import cluster as clusters
from tests.cluster.cluster import Cluster

LEADER_NAMESPACE = "--namespace=antrea-multicluster"
SETTINGS = (
    "multicluster.enableGateway=true",
    "multicluster.enablePodToPodConnectivity=true",
)


@dataclass
class ClusterSet:
    members: dict[str, Cluster]  # by cluster ID, which is also the context's name
    kubeconfig: Path

    @property
    def leader(self) -> Cluster:
        return self.members["cluster-1"]


@contextmanager
def linked(nodes: int = 1) -> Iterator[ClusterSet]:
    """Yield two clusters whose nodes reach each other. Raises binaries.Unavailable and MachineError."""
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(
                clusters.running(nodes, {"Multicluster": True}, index=index, settings=SETTINGS)
            )
            for index in (0, 1)
        )
        _link([first, second])
        clusterset = ClusterSet(
            {"cluster-1": first, "cluster-2": second}, first.directory / "clusterset.kubeconfig"
        )
        _write_kubeconfig(clusterset)
        yield clusterset


def join(clusterset: ClusterSet) -> None:
    """Deploy the controllers, make every node a gateway and join both clusters. Raises MachineError."""
    leader = clusterset.leader
    for member in clusterset.members.values():
        also_leader = ["--leader-namespace=antrea-multicluster"] if member is leader else []
        member.antctl("mc", "deploy", "membercluster", "--namespace=kube-system", *also_leader)
    leader.antctl("mc", "init", LEADER_NAMESPACE, "--clusterset=test", "--clusterid=cluster-1")
    for name, member in clusterset.members.items():
        member.kubectl("annotate", "nodes", "--all", "multicluster.antrea.io/gateway=true")
        leader.antctl("mc", "create", "membertoken", name, LEADER_NAMESPACE, f"--cluster-id={name}")
        config = member.directory / "join.yaml"
        config.write_text(
            leader.antctl("mc", "get", "joinconfig", LEADER_NAMESPACE, f"--member-token={name}").stdout
        )
        member.antctl(
            "mc", "join", f"--clusterid={name}", "--namespace=kube-system", f"--config-file={config}"
        )
    for member in clusterset.members.values():
        member.antctl("mc", "status", "--wait=3m")


def _link(pair: Sequence[Cluster]) -> None:
    """Connect the control planes' machines, which route between the node networks."""
    first, second = (str(member.plane.machine.pid) for member in pair)
    veth = ["ip", "link", "add", "wan", "type", "veth", "peer", "name", "wan", "netns", second]
    subprocess.run(["nsenter", "--target", first, "--net", *veth], check=True, timeout=60)
    for own, other in zip(pair, reversed(pair), strict=True):
        own.plane.machine.shell(
            'ip link set wan up; ip route add "$1" via "$2" dev wan onlink src "$3"',
            str(other.plane.network), other.plane.address, own.plane.address,
        )  # fmt: skip


def _write_kubeconfig(clusterset: ClusterSet) -> None:
    entries: dict[str, list[object]] = {"clusters": [], "users": [], "contexts": []}
    for name, member in clusterset.members.items():
        own = yaml.safe_load(member.plane.admin.read_text())
        own["contexts"] = [{"context": {"cluster": name, "user": name}}]
        for key, found in entries.items():
            found.append({**own[key][0], "name": name})
    document = {"apiVersion": "v1", "kind": "Config", "current-context": "cluster-1", **entries}
    clusterset.kubeconfig.write_text(json.dumps(document))
