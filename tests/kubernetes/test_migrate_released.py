"""antctl resumes and rolls back the migrations that the last release left halfway. No kubelet runs."""

from __future__ import annotations

import gzip
import json

import msgspec
import pytest

from antctl.install import existing
from antctl.kube.client import AGENT, CONTROLLER, CORE, Kube, name_of
from antctl.main import run
from antctl.status.migration import RECORD, Phase, Record
from client.resources import EXTERNAL_IP_POOLS
from runtime.version import VERSION
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.migration import simulate_kubelets
from tests.support import release

pytestmark = [
    pytest.mark.kubernetes,
    pytest.mark.timeout(600),
    pytest.mark.skipif(bool(release.why_not(release.AFTER_0_2_0)), reason=release.NO_HISTORY),
]

RECORDED = release.CHECKOUT / "tests/data/state-after-0.2.0/migrations"
DAEMON_SETS = "/apis/apps/v1/daemonsets"
METHODS = ("upstream", "flannel", "cut-over")
OLD_IMAGE, NEW_IMAGE = (f"registry.example/antrea-py:{tag}" for tag in ("0.2.0", VERSION))
PARSE_COMMANDS = """
import json, sys, click
click.Command.invoke = lambda *_: None  # parse the arguments, but run nothing
from agent.container import clean_node, inspect_node
from agent.container.migration import command as migrate_node
for program, *arguments in json.loads(sys.argv[1]):
    globals()[program].main(arguments, standalone_mode=False)
"""


@pytest.fixture
def migrate(cluster: Cluster, monkeypatch, capsys, tmp_path):
    """Run antctl migrate, and check that the released image understands the commands that it gets."""
    commands = simulate_kubelets(monkeypatch)
    released = release.Installation(tmp_path, release.source(release.AFTER_0_2_0))

    def call(*flags: str, fails: bool = False) -> str:
        words = ["migrate", "--yes", "--skip-connectivity-check", *flags]
        code = run(["antctl", "-k", str(cluster.kubeconfig), *words])
        output = "".join(capsys.readouterr())
        for_old_image = [each.command for each in commands if each.image == OLD_IMAGE]
        released.run("python", "-Ic", PARSE_COMMANDS, json.dumps(for_old_image))
        assert code == int(fails), output
        return output

    return call


def load(cluster: Cluster, kube: Kube, method: str) -> Record:
    """Create the recorded objects, and check that antctl reads every field of the record."""
    objects = json.loads(gzip.decompress((RECORDED / f"{method}.json.gz").read_bytes()))
    for each in objects:
        del each["metadata"]["uid"], each["metadata"]["resourceVersion"]
        # kubectl would copy the migration's marks into this annotation.
        each["metadata"].get("annotations", {}).pop("kubectl.kubernetes.io/last-applied-configuration", None)
    cluster.kubectl("create", "--validate=false", "-f", "-", input="\n".join(map(json.dumps, objects)))
    record, state = Record.read(kube), json.loads(kube.get(RECORD)["data"]["state.json"])
    assert (msgspec.to_builtins(record) | {"saved": {}}).items() >= state.items()
    return record


def assert_no_marks_are_left(kube: Kube) -> None:
    text = str([kube.items(path) for path in ("/api/v1/nodes", DAEMON_SETS, EXTERNAL_IP_POOLS.path())])
    assert "antrea.io/migration" not in text
    assert "unschedulable" not in text


@pytest.mark.parametrize("method", METHODS)
def test_released_migration_resumes_with_its_own_image(cluster: Cluster, kube: Kube, migrate, method) -> None:
    load(cluster, kube, method)
    assert ("deletes the hosts' own addresses" in migrate()) == (method != "upstream")
    record = Record.read(kube)
    assert (record.phase, record.moved) == (Phase.COMPLETE, ["a", "b", "c"])
    assert set(map(name_of, kube.items(DAEMON_SETS))) <= {"antrea-agent", "antrea-ovs"}
    assert existing.image(existing.read(kube)) == OLD_IMAGE
    assert_no_marks_are_left(kube)


@pytest.mark.parametrize("method", METHODS)
def test_released_migration_rolls_back(cluster: Cluster, kube: Kube, migrate, method) -> None:
    saved = load(cluster, kube, method).saved
    migrate("--rollback")
    assert not kube.get(RECORD)
    for path in {AGENT, CONTROLLER, *saved}:
        assert kube.get(path).get("spec") == saved.get(path, {}).get("spec"), path
    assert "policy.antrea.io" not in cluster.kubectl("get", "netpol", "-o", "json").stdout
    assert_no_marks_are_left(kube)


def test_rollback_deletes_upstreams_unscheduled_pod_for_the_returning_node(
    cluster: Cluster, kube: Kube, migrate
) -> None:
    (moved,) = load(cluster, kube, "upstream").moved
    previous = kube.get(f"{AGENT}-previous")
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": name_of(previous)}
    owner |= {"uid": previous["metadata"]["uid"], "controller": True}
    cluster.kubectl("-n", "kube-system", "create", "serviceaccount", "waiting")
    pods = {"stale": (moved, [owner]), "for-another-node": ("new", [owner]), "without-owner": (moved, [])}
    for name, (node, owners) in pods.items():
        term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        affinity = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
        spec = {"affinity": {"nodeAffinity": affinity}, "serviceAccountName": "waiting"}
        spec["containers"] = [{"name": "a", "image": "a"}]
        labels = previous["spec"]["selector"]["matchLabels"]
        metadata = {"name": name, "labels": labels, "ownerReferences": owners}
        kube.create(f"{CORE}/pods", {"metadata": metadata, "spec": spec})
    migrate("--rollback", f"--nodes={moved}")
    assert pods.keys() - set(map(name_of, kube.items(f"{CORE}/pods"))) == {"stale"}


def test_new_flags_and_an_unfinished_installation_need_this_versions_image(
    cluster: Cluster, kube: Kube, migrate
) -> None:
    record = load(cluster, kube, "cut-over")
    assert "does not support --device" in migrate("--device=tun0", fails=True)
    assert migrate("--set=defaultMTU=1400", fails=True).endswith("or upgrade with --image IMAGE.\n")
    record.installed = False
    record.update(kube)
    assert migrate(fails=True).endswith("Use an image and an antctl of the same version.\n")
    assert "All Nodes run antrea-py" in migrate("--device=tun0", f"--image={NEW_IMAGE}")
    assert existing.image(existing.read(kube)) == NEW_IMAGE
