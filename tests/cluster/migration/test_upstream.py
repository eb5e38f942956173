"""antctl migrate from upstream Antrea and back, on three Nodes with real kubelets. The tests run in order."""

from __future__ import annotations

import pytest

from tests.cluster import images
from tests.cluster.migration.antctl import IMAGE, UNCHECKED, get, killed_after, migrate, stages
from tests.cluster.migration.probes import POLICY
from tests.cluster.migration.upstream_bed import EGRESS_IPS, KINDS, Bed
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]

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
LOOKUPS = """
import os, socket
os.environ["RES_OPTIONS"] = "timeout:20 attempts:1"
for _ in range(200):
    socket.getaddrinfo("kubernetes.default", None)
"""


def test_stand_in_loses_no_dns_lookup_on_any_node(bed: Bed) -> None:
    """The migration tests DNS first. A lookup sends two queries from one port, and CoreDNS may be local."""
    for node in bed.cluster.nodes:
        bed.cluster.kubectl("exec", f"intruder-{node.name}", "--", "python3", "-c", LOOKUPS)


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
    assert "A NetworkPolicy closed their other port on node-" in output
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
