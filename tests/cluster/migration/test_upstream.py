"""antctl migrate from upstream Antrea and back, on three Nodes with real kubelets. The tests run in order."""

from __future__ import annotations

import itertools
import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from apis.antrea.migration import LABEL
from tests.cluster import images
from tests.cluster.cluster import Cluster, bare
from tests.cluster.migration import upstream
from tests.cluster.migration.antctl import (
    IMAGE,
    UNCHECKED,
    get,
    kill_and_roll_back,
    killed_after,
    migrate,
    migrate_with_kills,
    roll_back_with_kills,
    stages,
)
from tests.cluster.migration.egress_owners import EGRESS, POOL, EgressOwners, is_handover
from tests.cluster.migration.probes import POLICY, Probes
from tests.docs.reader import Reader
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(3600)]

EGRESS_IPS = {f"node-{number}": f"172.30.0.{100 + number}" for number in (1, 2, 3)}
POOL_POD = """
apiVersion: crd.antrea.io/v1beta1
kind: IPPool
metadata: {{name: pods}}
spec: {{ipRanges: [{{cidr: 192.0.2.0/28}}], subnetInfo: {{gateway: 192.0.2.1, prefixLength: 24, vlan: 7}}}}
---
apiVersion: v1
kind: Namespace
metadata: {{name: pool, annotations: {{ipam.antrea.io/ippools: pods}}}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{name: own, namespace: pool}}
---
apiVersion: v1
kind: Pod
metadata: {{name: pooled, namespace: pool}}
spec: {{nodeName: {node}, serviceAccountName: own, containers: [{{name: main, image: "{image}"}}]}}
"""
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


@pytest.fixture(scope="module")
def bed() -> Iterator[Bed]:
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


def test_dry_run_prints_the_plan_and_changes_nothing(bed: Bed) -> None:
    plan = migrate(bed.cluster, "--dry-run")
    assert "Found upstream Antrea v2.7.0." in plan
    assert "Pods that are recreated:\n  None." in plan
    assert "Egress (all)" in plan
    assert "stand-in" in plan
    assert bed.state() == bed.original


def test_first_node_moves_while_upstreams_other_agents_keep_running(
    bed: Bed, request: pytest.FixtureRequest
) -> None:
    before, node = bed.agents(), bed.owners.current()[EGRESS_IPS["node-1"]]
    pool_pod = POOL_POD.format(node=node, image=images.PAUSE)
    bed.cluster.kubectl("apply", "-f", "-", input=pool_pod)
    # The deletion is also a check, because the webhook refuses to delete a pool that is in use.
    request.addfinalizer(lambda: bed.cluster.kubectl("delete", "-f", "-", input=pool_pod))
    bed.cluster.kubectl("-n", "pool", "wait", "--for=condition=Ready", "--timeout=300s", "pod/pooled")
    assert f"{node}, restarted in place: pool/pooled\n" in migrate(bed.cluster, "--dry-run")
    with bed.guarantees(node):
        assert killed_after(
            bed.cluster, '"starting"', bed.cluster.directory / "first", IMAGE, f"--nodes={node}"
        )
        assert f"{node}: its agent is starting" in bed.cluster.antctl("status", check=False).stdout
        bed.cluster.kubectl(
            "-n", "pool", "wait", "--for=condition=Ready=false", "--timeout=60s", "pod/pooled"
        )
        output = migrate(bed.cluster, f"--nodes={node}")
    pods = get(bed.cluster, "pods", "-A", f"--field-selector=spec.nodeName={node},spec.hostNetwork=false")
    assert f"{node} reaches its {len(pods)} ready Pod(s)" in output  # CoreDNS may be among them
    assert "and a NetworkPolicy closed their other port on node-" in output
    assert stages(bed.cluster) == {node: "moved"}
    assert [name for name, pod in bed.agents().items() if pod["uid"] != before[name]["uid"]] == [node]
    assert node not in bed.owners.current().values()
    assert not any(each.expires for each in bed.owners.tenures())  # only upstream has assigned addresses
    assert "1/3 Nodes moved" in bed.cluster.antctl("status", "--wait=2m").stdout


@pytest.mark.parametrize("flags", [[], ["--rollback"]], ids=["forward", "back"])
def test_node_keeps_its_agent_if_the_other_could_not_start(bed: Bed, flags: list[str]) -> None:
    cluster, before = bed.cluster, stages(bed.cluster)
    node = next(each for each in cluster.nodes if (each.name in before) == bool(flags))
    node.machine.shell("mount -t tmpfs -o size=1m full /run/antrea")
    output = migrate(cluster, *flags, f"--nodes={node.name}", fails=True)
    node.machine.shell("umount /run/antrea")
    assert f"failed on {node.name}: the run directory needs 4 MiB of free space" in output
    assert stages(cluster) == before


def test_completion_leaves_an_ordinary_installation(bed: Bed) -> None:
    [first] = stages(bed.cluster)
    agent = bed.agents()[first]["uid"]
    with bed.guarantees(*EGRESS_IPS):
        assert "All Nodes run antrea-py" in migrate(bed.cluster, UNCHECKED)
    for node in bed.cluster.nodes:
        assert "ANTREA" not in node.machine.shell("iptables-save; ip6tables-save; ipset list -name")
    names = bed.cluster.kubectl("get", KINDS, "-A", "-o", "name")
    assert "previous" not in names
    assert "antrea-agent-own-node" in names
    assert get(bed.cluster, "secrets", "-A", "-l", "owner=helm") == []
    assert get(bed.cluster, "externalippools")[0]["spec"]["nodeSelector"] == {}
    bed.cluster.antctl("install", "--skip-node-checks", "--no-wait")
    bed.cluster.antctl("status", "--wait=2m")
    assert bed.agents()[first]["uid"] == agent


def test_leftovers_of_a_migration_by_hand_are_reported_and_removed(bed: Bed) -> None:
    node = bed.cluster.nodes[0]
    node.machine.shell("iptables -t nat -N ANTREA-NODE-PORT-LOCAL; ipset create ANTREA-POD-IP hash:net")
    bed.cluster.kubectl("-n", "kube-system", "delete", "pod", bed.agents()[node.name]["name"])
    wait_until(
        lambda: "IP sets ANTREA-POD-IP" in bed.cluster.antctl("status", check=False).stdout, interval=1
    )
    assert "They are removed" in migrate(bed.cluster)
    bed.cluster.antctl("status", "--wait=2m")


def test_rollback_refuses_to_enforce_a_staged_policy(bed: Bed) -> None:
    staged = POLICY.replace("name: apps", "name: staged, annotations: {policy.antrea.io/enforcement: audit}")
    bed.cluster.kubectl("apply", "-f", "-", input=staged)
    assert "would enforce these staged policies: default/staged" in migrate(
        bed.cluster, "--rollback", fails=True
    )
    bed.cluster.kubectl("delete", "networkpolicy/staged")


def test_rollback_leaves_nothing_of_antrea_py(bed: Bed) -> None:
    with bed.guarantees(*EGRESS_IPS, handovers=False):
        migrate(bed.cluster, "--rollback", UNCHECKED)
    bed.wait_until_restored()


def test_commands_of_the_manual(bed: Bed) -> None:
    cluster = bed.cluster
    reader = Reader(cluster.directory / "reader", cluster.plane.admin, [], cluster.plane.machine.run)
    for heading in ("Migrate", "Go back"):
        with bed.guarantees(*EGRESS_IPS, handovers=heading == "Migrate"):
            reader.follow("get-started/migrate.md", only=[heading])
    bed.wait_until_restored()


def test_it_recovers_from_deleted_and_stopped_parts(bed: Bed) -> None:
    cluster, moved = bed.cluster, "node-1"
    migrate(cluster, IMAGE, UNCHECKED, f"--nodes={moved}")
    cluster.kubectl("-n", "kube-system", "scale", "deployment/antrea-controller", "--replicas=0")
    assert "Error: antrea-controller" in migrate(cluster, "--wait=5s", fails=True)
    assert stages(cluster) == {moved: "moved"}
    cluster.kubectl("-n", "kube-system", "delete", "daemonset/antrea-agent", "--cascade=foreground")
    cluster.kubectl("-n", "kube-system", "scale", "deployment/antrea-controller", "--replicas=1")
    assert "The DaemonSet antrea-agent is missing" in migrate(cluster, "--rollback", fails=True)
    migrate(cluster, f"--nodes={moved}")
    cluster.antctl("status", "--wait=2m")
    cluster.kubectl("label", "node", moved, f"{LABEL}-")
    assert f"antctl migrate --nodes {moved}" in migrate(cluster, "--rollback", fails=True)
    migrate(cluster, f"--nodes={moved}")
    migrate(cluster, "--rollback", UNCHECKED)
    bed.wait_until_restored()


def test_killed_at_each_step_it_resumes_in_both_directions(bed: Bed) -> None:
    with bed.guarantees(*EGRESS_IPS):
        migrate_with_kills(bed.cluster, IMAGE, UNCHECKED)
    with bed.guarantees(*EGRESS_IPS, handovers=False):
        roll_back_with_kills(bed.cluster)
    bed.wait_until_restored()


@pytest.mark.timeout(14400)
def test_killed_at_each_step_it_rolls_back(bed: Bed) -> None:
    for count in itertools.count(1):
        with bed.guarantees(*EGRESS_IPS):
            is_killed = kill_and_roll_back(bed.cluster, count, IMAGE, UNCHECKED)
        bed.wait_until_restored()
        if not is_killed:
            break
