"""The parts of ``antctl mc`` that need no cluster. See also tests/kubernetes/test_multicluster.py."""

from __future__ import annotations

from pathlib import Path

import pytest

from antctl import main
from antctl.errors import CommandError
from antctl.multicluster import joinconfig
from antctl.multicluster.files import write_private
from antctl.multicluster.status import _member_problems
from tests.support.smalldisk import small_disk

JOIN = """\
apiVersion: multicluster.antrea.io/v1alpha1
kind: ClusterSetJoinConfig
clusterSetID: prod
clusterID: east
leaderClusterID: hub
leaderNamespace: antrea-multicluster
leaderAPIServer: https://127.0.0.1:6443
---
apiVersion: v1
kind: Secret
metadata: {name: east-token}
data: {token: c2VjcmV0, ca.crt: Y2E=}
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_flags_override_the_join_file(encoding: str, tmp_path: Path) -> None:
    (tmp_path / "join").write_text(JOIN, encoding, newline="\r\n")
    config, secret = joinconfig.load(str(tmp_path / "join"), {"clusterid": "west", "clusterset": ""})
    assert (config.clusterid, config.clusterset, config.namespace) == ("west", "prod", "kube-system")
    assert secret is not None
    assert secret.data == {"token": b"secret", "ca.crt": b"ca"}


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        (JOIN, "", "must contain YAML documents"),
        ("JoinConfig", "", "unknown apiVersion or kind"),
        ("clusterSetID", "clustersetID", "unknown field `clustersetID`"),
        ("ID: east", "ID: East", "invalid cluster ID"),
        ("antrea-multicluster", "../x", "invalid Namespace"),
        ("https", "http", "write https://HOST:PORT"),
        ("6443", "port", "write https://HOST:PORT"),
        ("Secret", "ConfigMap", "exactly one member token Secret"),
        ("Y2E=", "''", "has no ca.crt"),
        ("Y2E=", "A", "Invalid base64"),
        ("Y2E=}", "Y2E=]", "line 12"),
    ],
)
def test_an_invalid_join_file_is_rejected_without_printing_the_token(
    old: str, new: str, error: str, tmp_path: Path
) -> None:
    (tmp_path / "join").write_text(JOIN.replace(old, new))
    with pytest.raises(CommandError, match=error) as caught:
        joinconfig.load(str(tmp_path / "join"), {})
    assert "c2VjcmV0" not in str(caught.value)


@pytest.mark.parametrize(
    ("flags", "status", "text"),
    [
        ("--set podCIDRs=10.1.0.0/16,10.2.0.0/16", 0, "- 10.2.0.0/16\n"),
        ("--set podCIDR=10.1.0.0/16", 1, "one of serviceCIDR, podCIDRs"),
        ("--set endpointIPType=NodeIP", 1, "Invalid enum value"),
        ("--antrea-version v2.7.0", 1, "contains only the manifests of"),
        ("--leader-namespace kube-system", 1, "a second Namespace"),
        ('-n a"b', 1, "not a valid Namespace name"),
    ],
)
def test_a_dry_run_of_deploy_needs_no_cluster(
    flags: str, status: int, text: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("KUBECONFIG", "/nonexistent")
    command = f"antctl mc deploy membercluster -n kube-system --image example --dry-run {flags}"
    assert main.run(command.split()) == status
    assert text in capsys.readouterr()[status]


@pytest.mark.lab  # for root
def test_a_full_disk_keeps_the_previous_token_file(tmp_path):
    with small_disk(tmp_path / "disk") as disk:
        path = disk.path / "token.yaml"
        write_private(str(path), "old")
        disk.fill()
        with pytest.raises(CommandError, match="No space left"):
            write_private(str(path), "new" * 5000)
        assert (path.read_text(), path.stat().st_mode & 0o777) == ("old", 0o600)


def test_status_reports_why_a_connected_member_is_held_back() -> None:
    ready = {"type": "Ready", "status": "True"}
    leader = {"clusterID": "hub", "conditions": [ready]}
    status = {"observedGeneration": 1, "clusterStatuses": [leader], "conditions": [ready]}
    cluster_set = {
        "metadata": {"generation": 1},
        "spec": {"leaders": [{"clusterID": "hub"}]},
        "status": status,
    }
    assert _member_problems(cluster_set) == []
    status["conditions"] = [{"type": "Ready", "status": "False", "message": "the Tier is missing"}]
    assert [each.reason for each in _member_problems(cluster_set)] == ["the Tier is missing"]
