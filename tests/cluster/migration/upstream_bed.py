"""Three Nodes with real kubelets that run upstream Antrea, with probing Pods and Egresses."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from tests.cluster.cluster import Cluster, bare
from tests.cluster.migration import upstream
from tests.cluster.migration.antctl import get
from tests.cluster.migration.egress_owners import EGRESS, POOL, EgressOwners, is_handover
from tests.cluster.migration.probes import POLICY, Probes
from tests.support.waiting import wait_until

EGRESS_IPS = {f"node-{number}": f"172.30.0.{100 + number}" for number in (1, 2, 3)}
HELM_RELEASE = """
apiVersion: v1
kind: Secret
metadata: {name: sh.helm.release.v1.antrea.v1, namespace: kube-system, labels: {owner: helm, name: antrea}}
"""
OUTSIDE = """
import socket
server = socket.create_server(("", 8080))
while True:
    connection, (client, _) = server.accept()
    with connection:
        connection.sendall(client.encode())
"""
KINDS = (
    "crds,apiservices,clusterroles,clusterrolebindings,roles,rolebindings,serviceaccounts,services,daemonsets,"
    "deployments,mutatingwebhookconfigurations,validatingwebhookconfigurations,validatingadmissionpolicies,"
    "validatingadmissionpolicybindings,externalippools,nodes,configmaps,secrets,leases"
)


@dataclass
class Bed:
    cluster: Cluster
    probes: Probes
    owners: EgressOwners
    original: dict | None = None

    def state(self) -> dict:
        """Describe the Nodes and the cluster's objects, without what changes when upstream restarts."""
        nodes = {node.name: upstream.state(node) for node in self.cluster.nodes}
        return nodes | dict(map(_essence, get(self.cluster, KINDS, "-A")))

    def agents(self) -> dict[str, dict]:
        pods = get(
            self.cluster,
            "pods",
            "-n",
            "kube-system",
            "-l",
            "component in (antrea-agent,antrea-agent-previous)",
        )
        return {pod["spec"]["nodeName"]: pod["metadata"] for pod in pods}

    def wait_for_egresses(self) -> None:
        def source_of(node):
            connection = f"socket.create_connection(('{self.cluster.plane.address}', 8080), 2)"
            script = f"import socket; print({connection}.recv(99).decode())"
            return self.cluster.kubectl(
                "exec", f"app-{node}", "--", "python3", "-c", script, check=False
            ).strip()

        wait_until(lambda: {node: source_of(node) for node in EGRESS_IPS}, equals=EGRESS_IPS)

    @contextmanager
    def guarantees(self, *moving: str, handovers: bool = True) -> Iterator[None]:
        """Check what must hold while these Nodes move. A rollback hands no Egress IP over."""
        began, addresses = time.time(), self.probes.addresses()
        with self.probes.recording() as recording:
            yield
        print(f"longest pause: {recording.of('long').longest_pause():.1f} s")
        assert recording.of("intrusion") == []
        assert recording.of("long").failures() == []
        assert recording.of("pod", "service").without(*moving).failures() == []
        assert self.probes.addresses() == addresses
        assert [pair for pair in self.owners.overlaps(began) if not (handovers and is_handover(*pair))] == []
        self.wait_for_egresses()

    def wait_until_restored(self) -> None:
        wait_until(lambda: _differences(self.original, self.state()), equals={})


def _essence(obj: dict) -> tuple[str, object]:
    metadata = obj["metadata"]
    name = "/".join(filter(None, (obj["kind"], metadata.get("namespace"), metadata["name"])))
    if obj["kind"] in ("Lease", "Secret") or metadata["name"] == "antrea-ca":
        return name, metadata.get("labels", {}).get("owner")
    annotations = {
        k: v for k, v in metadata.get("annotations", {}).items() if not k.endswith(("generation", "revision"))
    }
    content = {key: value for key, value in obj.items() if key not in ("metadata", "status")}
    kept = content | {"labels": metadata.get("labels"), "annotations": annotations}
    return name, json.loads(json.dumps(kept), object_hook=lambda each: each | {"caBundle": None})


def _differences(before, after, path=""):
    if not (isinstance(before, dict) and isinstance(after, dict)):
        return {} if before == after else {path: _without_common_items(before, after)}
    pairs = ((before.get(key, "absent"), after.get(key, "absent"), f"{path}/{key}") for key in before | after)
    return {key: value for pair in pairs for key, value in _differences(*pair).items()}


def _without_common_items(before, after):
    if isinstance(before, list) and isinstance(after, list):
        return [each for each in before if each not in after], [each for each in after if each not in before]
    return before, after


@contextmanager
def running_bed() -> Iterator[Bed]:
    with bare(nodes=3, kube_proxy=True) as cluster:
        upstream.install(cluster, gates={"AntreaIPAM": True})
        cluster.kubectl("apply", "-f", "-", input=HELM_RELEASE)
        release = ("meta.helm.sh/release-name=antrea", "meta.helm.sh/release-namespace=kube-system")
        cluster.kubectl(
            "-n", "kube-system", "annotate", "daemonset/antrea-agent", "cm/antrea-config", *release
        )
        cluster.plane.machine.spawn("outside", sys.executable, "-c", OUTSIDE)
        made = Bed(cluster, Probes(cluster), EgressOwners(cluster))
        egresses = "".join(EGRESS.format(*each) for each in EGRESS_IPS.items())
        cluster.kubectl("apply", "-f", "-", input=f"{POLICY}---{POOL}{egresses}")
        made.wait_for_egresses()
        wait_until(made.probes.intruded, equals=set())
        made.original = made.state()
        yield made
