"""`antctl what-if` on manifests: what opens and closes, the exit status, and what is refused."""

from __future__ import annotations

import io
import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from antctl import main
from apis.kubernetes.enforcement import OPEN_CONNECTIONS
from tests.e2e.policysets import annotated
from tests.support.whatif import antrea_policy, pod

CLUSTER = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 3
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, ports: [{name: http, containerPort: 8080}]}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report, namespace: shop}
spec: {jobTemplate: {spec: {template: {metadata: {labels: {app: report}}, spec: {containers: [{name: r}]}}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: client, namespace: office, labels: {app: client}}
spec: {containers: [{name: c, ports: [{containerPort: 9000, protocol: UDP}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: office}}}]}]
"""
TEXT = "K8sNetworkPolicy:office/closed"
CLOSED = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "closed", "namespace": "office"},
    "spec": {"podSelector": {}},  # kube-apiserver adds policyTypes: [Ingress]
}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "cluster" / "below").mkdir(parents=True)
    (tmp_path / "cluster" / "below" / "all.yaml").write_text(CLUSTER)
    return tmp_path


def asked(folder: Path, capsys: pytest.CaptureFixture[str], *words: str) -> tuple[int, str, str]:
    code = main.run(["antctl", "what-if", "--from", str(folder / "cluster"), *words])
    printed = capsys.readouterr()
    return code, printed.out, printed.err


def manifest(folder: Path, document: dict[str, Any]) -> str:
    path = folder / "change.yaml"
    path.write_text(yaml.safe_dump(document))
    return str(path)


def test_a_new_policy(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = asked(folder, capsys, "-f", manifest(folder, CLOSED), "-o", "json")
    assert code == 2
    closes = {
        "change": "Closes",
        "sources": ["shop/report", "shop/web-0", "shop/web-1"],
        "destinations": ["office/client"],
        "ipFamilies": ["IPv4"],
        "connections": 3,
        "reason": f"office/client is isolated by {TEXT}, and no rule allows it",
    }
    any_port = {"protocol": "TCP", "port": 80, "portRanges": "any port"}
    others = {"scope": "OtherPeers", "sources": ["0.0.0.0/0", "{}/{}"], "connections": 2}
    assert json.loads(out) == {
        "changes": [
            {**closes, "protocol": "UDP", "port": 9000},
            {**closes, **others, **any_port},
            {**closes, "scope": "UndeclaredPorts", **any_port},
        ],
        "pods": 4,
    }


def test_a_policy_that_goes(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = asked(folder, capsys, "--delete", "networkpolicy/shop/web")
    assert code == 2
    assert (
        out
        == """\
opens: shop/report, shop/web-0, shop/web-1 → shop/web-0, shop/web-1, TCP port 8080
opens: 0.0.0.0/0, Pods of unknown Namespaces → shop/web-0, shop/web-1, any port
opens: shop/report, shop/web-0, shop/web-1 → shop/web-0, shop/web-1, any undeclared port
    until now shop/web-0 is isolated by K8sNetworkPolicy:shop/web, and no rule allows it

connections between the 4 Pods: 4 open
"""
    )


def test_labels(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = asked(folder, capsys, "--label", "shop/web-0", "app=other,x-")
    assert (code, out.splitlines()[-1]) == (2, "connections between the 4 Pods: 2 open")
    assert asked(folder, capsys, "--label", "office/client", "tier=front") == (
        0,
        "nothing opens or closes between the 4 Pods\n",
        "",
    )


def test_a_tier_of_antrea_is_known_without_a_cluster(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A baseline policy comes after those of Kubernetes."""
    spec = {
        "tier": "baseline",
        "priority": 1,
        "appliedTo": [{"podSelector": {}}],
        "ingress": [{"action": "Drop", "from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}],
    }
    policy = {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": "last"},
    }
    code, out, _ = asked(folder, capsys, "-f", manifest(folder, {**policy, "spec": spec}))
    assert code == 2
    assert out.startswith("closes: office/client → shop/report, any port\n")
    assert out.endswith("1 closes\n")


def test_policies_of_the_whole_cluster(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Kubernetes' and Antrea's kinds of one name are told apart by their groups."""
    spec = {
        "tier": "Admin",
        "priority": 1,
        "subject": {"namespaces": {"matchLabels": {"kubernetes.io/metadata.name": "shop"}}},
        "ingress": [{"name": "none", "action": "Deny", "from": [{"namespaces": {}}]}],
    }
    policy = {"apiVersion": "policy.networking.k8s.io/v1alpha2", "kind": "ClusterNetworkPolicy"}
    change = manifest(folder, {**policy, "metadata": {"name": "strict"}, "spec": spec})
    code, out, _ = asked(folder, capsys, "-f", change)
    assert code == 2
    assert "the rule none of K8sClusterNetworkPolicy:strict drops it" in out


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "what changes? Say -f FILE, --delete KIND/NAME or --label POD KEY=VALUE"),
        (("--delete", "networkpolicy/web"), "there is no NetworkPolicy default/web"),
        (("--delete", "deployment/shop/web"), "'deployment' is no kind that decides about connections"),
        (("--delete", "web"), "say KIND/NAME or KIND/NAMESPACE/NAME"),
        (("--label", "shop/web", "a=b"), "there is no Pod shop/web"),
        (("--label", "shop/web-0", "a=b c"), "--label a=b c: the value 'b c' must have"),
        (("--label", "shop/web-0", "a"), "say KEY=VALUE, or KEY- to take the label away"),
        (("-f", "/nowhere"), "/nowhere does not exist"),
    ],
)
def test_what_is_refused(
    folder: Path, capsys: pytest.CaptureFixture[str], words: tuple[str, ...], message: str
) -> None:
    code, out, err = asked(folder, capsys, *words)
    assert (code, out) == (1, "")
    assert message in err


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"spec": {"podSelector": {}, "ingres": []}}, "has the unknown field spec.ingres: correct it"),
        (
            {"spec": {"podSelector": {}, "ingress": [{"from": [{"pods": {}}]}]}},
            "spec.ingress[0].from[0].pods",
        ),
        ({"spec": {"podSelector": {}, "ingress": 7}}, "Expected `array | null`, got `int`"),
        ({"spec": {"podSelector": {}, "policyTypes": ["In"]}}, "'In' is neither Ingress nor Egress"),
        ({"metadata": {}}, "a NetworkPolicy has no metadata.name"),
        ({"apiVersion": "policy.example.com/v1"}, "of policy.example.com/v1 is not understood here"),
    ],
)
def test_policies_that_say_nothing_useful(
    folder: Path, capsys: pytest.CaptureFixture[str], change: dict[str, Any], message: str
) -> None:
    code, _, err = asked(folder, capsys, "-f", manifest(folder, {**CLOSED, **change}))
    assert (code, message in err) == (1, True), err


def test_a_staged_policy_changes_nothing_until_it_is_enforced(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    enforced = asked(folder, capsys, "-f", manifest(folder, CLOSED))
    change = manifest(folder, annotated(CLOSED, "audit"))
    code, _, note = asked(folder, capsys, "-f", change)
    assert (code, note) == (0, "(NetworkPolicy closed is staged and decides nothing: see --enforce)\n")
    for which in ("all", "netpol/office/closed"):
        assert asked(folder, capsys, "-f", change, "--enforce", which) == enforced
    for words, complaint in (
        (("--enforce", "netpol/shop/web"), "it is no staged policy"),
        (("-f", manifest(folder, annotated(CLOSED, "Audit"))), "is 'Audit': set it to 'audit'"),
    ):
        code, _, said = asked(folder, capsys, *words)
        assert (code, complaint in said) == (1, True)


def test_an_invalid_open_connections_annotation_is_an_error(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, _, said = asked(folder, capsys, "-f", manifest(folder, annotated(CLOSED, "End", OPEN_CONNECTIONS)))
    assert code == 1
    assert "is 'End': set it to 'end'" in said


def test_manifests_from_several_places_and_from_stdin(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(json.dumps(CLOSED).encode())))
    code, out, _ = asked(folder, capsys, "--from", "-", "--delete", "netpol/office/closed")
    assert (code, out.splitlines()[-1]) == (2, "connections between the 4 Pods: 3 open")


def test_pods_only_accepts_other_changes_and_counts_them(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    spec = {
        "priority": 1,
        "appliedTo": [{"podSelector": {"matchLabels": {"fqdn": "label"}}}, {"podSelector": {}}],
        "ingress": [{"action": "Allow", "from": [{"nodeSelector": {}}], "l7Protocols": [{"http": {}}]}],
    }
    path = manifest(folder, {**CLOSED, "apiVersion": "crd.antrea.io/v1beta1", "spec": spec})
    for words in (("-f", path), ("--from", path, "--delete", "annp/office/closed")):
        assert asked(folder, capsys, *words, "--pods-only")[::2] == (
            0,
            "(--pods-only leaves out 2 of 2 changes)\n",
        )
        code, out, _ = asked(folder, capsys, *words)
        assert code == 2
        peers = "other Nodes → office/client, Pods with fqdn=label in Namespace office"
        assert f"{peers}, TCP, if the request does not match HTTP" in out
    assert asked(folder, capsys, "--from", path, "-f", path)[2] == ""


def test_an_error_cannot_control_the_terminal(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, _, err = asked(folder, capsys, "-f", manifest(folder, {**CLOSED, "metadata": {"name": "a\x1b[2J"}}))
    assert (code, "\x1b" in err, "a\\x1b[2J" in err) == (1, False, True)


@pytest.mark.parametrize(
    "traffic, expected",
    [
        ("ports: [{port: 80, endPort: 90}]", [("shop/a shop/b", "TCP", 82)]),
        ("ports: [{port: 80, endPort: 81}]", [("shop/a", "TCP", 81), ("shop/b", "TCP", 80)]),
        ("ports: [{protocol: UDP}]", [("shop/a shop/b", "UDP", 1)]),
        ("protocols: [{icmp: {icmpType: 8}}]", [("shop/a shop/b", "ICMP", 0)]),
    ],
)
def test_entry_for_undeclared_ports_has_an_example_that_no_destination_declares(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], traffic: str, expected: list[tuple[str, str, int]]
) -> None:
    (tmp_path / "cluster").write_text(pod("a", "", 80) + pod("b", "", 81))
    (change := tmp_path / "drop.yaml").write_text(
        antrea_policy("p", f"ingress: [{{action: Drop, {traffic}}}]")
    )
    _, out, _ = asked(tmp_path, capsys, "-f", str(change), "-o", "yaml")
    entries = [each for each in yaml.safe_load(out)["changes"] if each.get("scope") == "UndeclaredPorts"]
    assert (
        sorted((" ".join(each["destinations"]), each["protocol"], each["port"]) for each in entries)
        == expected
    )
